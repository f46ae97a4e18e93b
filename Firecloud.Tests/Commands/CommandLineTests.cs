using System.CommandLine;
using System.CommandLine.Help;
using Firecloud.Host.Commands;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Xunit;

namespace Firecloud.Tests.Commands;

[Collection(nameof(CommandTree))] // All command trees share their options, which are not thread-safe.
public sealed class CommandLineTests
{
    [Theory]
    [InlineData("/h")]
    [InlineData("/?")]
    [InlineData("/h:x")]
    [InlineData("@/etc/hostname")]
    [InlineData("[suggest]")]
    [InlineData("[suggest:3]")]
    [InlineData("-5")]
    [InlineData("-")]
    [InlineData("true")]
    [InlineData("put")]
    [InlineData("get")]
    public void Parse_does_not_interpret_special_characters_or_command_names_in_keys_and_values(string word)
    {
        var parsed = Parse("put", "--old", word, word);
        Assert.Equal((word, word), (parsed.GetValue<string>("KEY"), parsed.GetValue<string>("VALUE")));
        Assert.Equal(word, Parse("scan", "--values", word).GetValue<string>("PREFIX"));
    }

    [Theory]
    [InlineData("-h")]
    [InlineData("-?")]
    [InlineData("-hello")]
    [InlineData("--help")]
    [InlineData("--help=x")]
    [InlineData("--version")]
    [InlineData("--json=x")]
    [InlineData("--json:x")]
    [InlineData("--")]
    public void Parse_accepts_an_option_like_value_only_after_a_double_dash_or_as_an_option_argument(string word)
    {
        Assert.Contains("To pass it as a key or value", GetParseError("put", "key", word), StringComparison.Ordinal);
        Assert.Equal(word, Parse("put", "key", "--", word).GetValue<string>("VALUE"));
        Assert.Equal(word, Parse("cas", "key", "value", "--expected", word).GetValue<string>("--expected"));
        Assert.Equal(["echo", word], Parse("lock", "key", "--", "echo", word).GetValue<string[]>("COMMAND")!);
    }

    [Fact]
    public void Parse_accepts_the_empty_string_as_a_value()
    {
        var parsed = Parse("cas", "key", "--expected=", "");
        Assert.Equal(("", ""), (parsed.GetValue<string>("--expected"), parsed.GetValue<string>("VALUE")));
    }

    [Fact]
    public void Parse_accepts_the_salvage_command_of_the_runbook() =>
        Assert.Equal("KEY", Parse("export", "--salvage", "KEY", "FILE").GetValue<string>("--salvage"));

    [Theory]
    [InlineData("redis://:p@ss@host:6379", "'redis://:***@host:6379'")]
    [InlineData("--from=rediss://user:pass@host", "rediss://user:***@host'")]
    [InlineData("REDIS://:two words@host", "'REDIS://:***@host'")]
    [InlineData("host,Password=it's secret", "'host,Password=***'")]
    [InlineData("--redis-password=secret", "'--redis-password=***'. To pass")]
    [InlineData("redis://user@host:6379", "'redis://user@host:6379'")]
    public void Error_message_hides_the_password_of_a_misplaced_URL(string argument, string expected) =>
        Assert.Contains(expected, Printer.HidePasswords(GetParseError("import", "file", argument)), StringComparison.Ordinal);

    [Theory]
    [InlineData("Omit --prefix", "export", "file", "--salvage", "k", "--prefix", "p")]
    [InlineData("--salvage applies only to a file", "export", "redis://host", "--salvage", "k")]
    [InlineData("looks like an address", "export", "host:6379")]
    [InlineData("looks like an address", "export", "host,password=x")]
    [InlineData("looks like an address", "export", ":password@host")]
    [InlineData("looks like an address", "import", "host:6379,password=x")]
    [InlineData("must follow --", "lock", "key", "make", "--wait", "5")]
    [InlineData("must follow --", "lock", "key", "git", "log", "--", "file")]
    [InlineData("Unknown option '--value'", "scan", "--value")]
    [InlineData("Specify at least 1", "scan", "--limit", "0")]
    [InlineData("seconds from 0.001", "put", "k", "v", "--ttl", "0")]
    [InlineData("seconds from 0.001", "put", "k", "v", "--ttl", "NaN")]
    [InlineData("seconds from 0.001", "put", "k", "v", "--ttl", "99999999999999999")]
    [InlineData("cannot be combined", "cas", "k", "--absent", "--delete", "--ttl", "1")]
    [InlineData("without a unit, such as --ttl 30", "put", "k", "v", "--ttl", "30s")]
    [InlineData("'z' is not valid for --keep. Specify a whole number", "backup", "/backups", "--keep", "z")]
    [InlineData("'5s' is not valid for --timeout", "get", "k", "--timeout=5s")]
    [InlineData("'1.5' is not valid for DELTA", "incr", "k", "1.5")]
    [InlineData("--limit 2147483648 is out of range", "scan", "--limit", "2147483648")]
    [InlineData("many", "scan", "--limit", "many")]
    [InlineData("either PREFIX or the bounds", "scan", "a", "--to", "b")]
    [InlineData("cannot be combined", "scan", "--count", "--values")]
    [InlineData("would delete every key", "delete-prefix", "")]
    [InlineData("Options must follow the command", "--config", "node.conf", "serve")]
    [InlineData("Options must follow the command", "--secret-file", "secret", "get", "key")]
    [InlineData("requires a value", "get", "key", "--node")]
    [InlineData("NAME must not be empty", "lock", "", "--", "true")]
    [InlineData("FILE|URL must not be empty", "export", "")]
    [InlineData("--secret-file must not be empty", "get", "key", "--secret-file", "")]
    [InlineData("many", "member", "add", "a:1", "--votes", "many")]
    [InlineData("'stop' is not a valid MODE. Specify run, dry-run or pause.", "cell", "balancer", "stop")]
    [InlineData("'csh' is not a valid SHELL", "completion", "csh")]
    [InlineData("'x' is not a valid cell number", "cell", "remove", "x")]
    [InlineData("'-1' is not a valid cell number", "cell", "remove", "-1")]
    [InlineData("Required argument", "get", "--key-base64")]
    public void Parse_rejects_invalid_arguments_with_a_reason(string reason, params string[] arguments) =>
        Assert.Contains(reason, GetParseError(arguments), StringComparison.Ordinal);

    [Theory]
    [InlineData("--help")]
    [InlineData("put", "-h")]
    [InlineData("serve", "--help")]
    [InlineData("member", "add", "--help")]
    public void Parse_shows_help_when_the_help_option_is_the_only_argument_of_a_command(params string[] arguments) =>
        Assert.IsType<HelpAction>(Parse(arguments).Action);

    [Theory]
    [InlineData("")]
    [InlineData("--config node.conf --memory")]
    [InlineData("0 a:1 b:2 --data directory")]
    public void CommandLine_defaults_to_the_serve_command_when_no_command_is_given(string text)
    {
        var arguments = text.Split(' ', StringSplitOptions.RemoveEmptyEntries);
        var (bare, named) = (Parse(arguments), Parse(["serve", .. arguments]));
        Assert.Equal(("serve", "serve"), (bare.CommandResult.Command.Name, named.CommandResult.Command.Name));
        Assert.Equal(named.Tokens.Select(t => t.Value), bare.Tokens.Select(t => t.Value));
        Assert.Equal(arguments.Contains("--config") ? "node.conf" : null, bare.GetValue<string?>("--config"));
    }

    [Fact]
    public void Version_option_prints_the_version_instead_of_running_a_node()
    {
        using var output = new StringWriter();
        Assert.Equal(0, Parse("--version").Invoke(new InvocationConfiguration { Output = output }));
        Assert.Matches(@"^\d+\.\d+", output.ToString());
    }

    [Fact]
    public void Help_lists_the_common_commands_first()
    {
        using var output = new StringWriter();
        Parse("--help").Invoke(new InvocationConfiguration { Output = output });
        var lines = output.ToString().Split('\n').SkipWhile(line => !line.StartsWith("Commands:", StringComparison.Ordinal));
        var names = lines.Where(line => line is [' ', ' ', not ' ', ..]).Select(line => line.Trim().Split(' ')[0]);
        Assert.Equal(["serve", "dev", "get", "put", "delete", "status"], names.Take(6));
        Assert.DoesNotContain("--data", output.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Parse_supports_shell_completion()
    {
        using var output = new StringWriter();
        await Parse("[suggest:8]", "scan --v").InvokeAsync(new InvocationConfiguration { Output = output });
        Assert.Contains("--values", output.ToString(), StringComparison.Ordinal);
    }

    private static string GetParseError(params string[] arguments) =>
        Assert.Throws<BadInputException>(() => Parse(arguments)).Message;

    private static ParseResult Parse(params string[] arguments) => CommandLine.Parse(CommandTree.Create(), arguments);
}
