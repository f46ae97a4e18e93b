using System.CommandLine;
using Firecloud.Host.Commands;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Xunit;

namespace Firecloud.Tests.Commands;

[Collection(nameof(CommandTree))] // All command trees share their options, which are not thread-safe.
public sealed class CommandLineTests
{
    // Each new tree adds parents to the shared options, which makes the next tree slower to create.
    private static readonly RootCommand Root = CommandTree.Create();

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
    [InlineData("use --add-prefix", "import", "file", "--prefix", "p")]
    [InlineData("Omit --other-cluster", "restore", "file", "--other-cluster")]
    [InlineData("and --overwrite", "restore", "file", "--cell", "1", "--overwrite")]
    [InlineData("--salvage applies only to a file", "export", "redis://host", "--salvage", "k")]
    [InlineData("looks like an address", "export", "host:6379")]
    [InlineData("looks like an address", "export", "host,password=x")]
    [InlineData("looks like an address", "export", ":password@host")]
    [InlineData("looks like an address", "import", "host:6379,password=x")]
    [InlineData("Unexpected argument 'restic'. To pass the backup to a program", "backup", "-", "restic", "backup")]
    [InlineData("must follow --", "lock", "key")]
    [InlineData("must follow --", "lock", "key", "make", "--wait", "5")]
    [InlineData("must follow --", "lock", "key", "git", "log", "--", "file")]
    [InlineData("Did you mean '--timeout'?", "get", "key", "--timout", "1s")]
    [InlineData("--version is not an option", "--version", "1", "cas", "key", "2")]
    [InlineData("Unknown option '--value'", "scan", "--value")]
    [InlineData("Specify at least 1", "scan", "--limit", "0")]
    [InlineData("Specify 1ms to 1000000000s", "put", "k", "v", "--ttl", "0")]
    [InlineData("Specify 1ms to 1000000000s", "put", "k", "v", "--ttl", "NaN")]
    [InlineData("Specify 1ms to 1000000000s", "put", "k", "v", "--ttl", "99999999999999999")]
    [InlineData("cannot be combined", "cas", "k", "--absent", "--delete", "--ttl", "1")]
    [InlineData("the unit ms, s, min, h or d, such as --ttl 30s", "put", "k", "v", "--ttl", "3weeks")]
    [InlineData("Specify 30s or 30ms", "get", "k", "--timeout=30")]
    [InlineData("'z' is not valid for --keep. Specify a whole number", "backup", "/backups", "--keep", "z")]
    [InlineData("'1m30s' is not valid for --timeout. Specify 10ms to 10m", "get", "k", "--timeout=1m30s")]
    [InlineData("'5sm' is not valid for --timeout", "get", "k", "--timeout=5sm")]
    [InlineData("'s' is not valid for --timeout", "get", "k", "--timeout=s")]
    [InlineData("--timeout 11m is out of range. Specify 10ms to 10m", "get", "k", "--timeout=11m")]
    [InlineData("A number without a unit is in milliseconds", "get", "k", "--timeout=5")]
    [InlineData("--wait -1s is out of range. Specify 0 to 1d", "lock", "k", "--wait", "-1s", "--", "true")]
    [InlineData("'1.5' is not valid for DELTA", "incr", "k", "1.5")]
    [InlineData("--limit 2147483648 is out of range", "scan", "--limit", "2147483648")]
    [InlineData("many", "scan", "--limit", "many")]
    [InlineData("either PREFIX or the bounds", "scan", "a", "--to", "b")]
    [InlineData("cannot be combined", "scan", "--count", "--values")]
    [InlineData("would delete every key", "delete-prefix", "")]
    [InlineData("--ttl is not an option of 'firecloud member list'", "--ttl", "1s", "member", "list")]
    [InlineData("--node is not an option of 'firecloud serve', which is the default command", "--node", "a:1")]
    [InlineData("Unknown option '--nod'", "--nod", "a:1", "get", "key")]
    [InlineData("'firecloud member' requires a subcommand. Specify one of: list, ", "--json", "member")]
    [InlineData("Unknown command 'frobnicate' for 'firecloud cell'. Specify one of: list, ", "cell", "frobnicate")]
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
    [InlineData("help", "member", "add")]
    [InlineData("--json", "status", "--help")]
    public void Parse_shows_help_when_no_argument_can_be_a_key_or_value(params string[] arguments) =>
        Assert.IsType<GroupedHelpAction>(Parse(arguments).Action);

    [Theory]
    [InlineData("")]
    [InlineData("--config node.conf --memory")]
    [InlineData("0 a:1 b:2 --data directory")]
    [InlineData("--data status 0 a:1 b:2")]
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
    public void Help_lists_every_command_in_a_group_with_the_common_commands_first()
    {
        using var output = new StringWriter();
        Parse("--help").Invoke(new InvocationConfiguration { Output = output });
        var lines = output.ToString().Split(Environment.NewLine);
        var names = lines.Where(line => line is [' ', ' ', not ' ', ..]).Select(line => line.Trim().Split(' ')[0]).ToList();
        Assert.Equal(["serve", "dev", "init", "config", "get", "put", "delete"], names.Take(7));
        Assert.Equal(Root.Subcommands.Select(command => command.Name), names);
        var getLine = Assert.Single(lines, line => line.StartsWith("  get ", StringComparison.Ordinal));
        var getSummary = getLine.Split(' ', 2, StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries)[1];
        Assert.StartsWith(getSummary, Root.Subcommands.Single(c => c.Name == "get").Description, StringComparison.Ordinal);
        Assert.EndsWith(":", lines[Array.IndexOf(lines, getLine) - 1], StringComparison.Ordinal);
        Assert.All(lines, line => Assert.InRange(line.Length, 0, 80));
        Assert.DoesNotContain("--data", output.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void Help_of_a_command_prints_a_default_duration_with_its_unit()
    {
        using var output = new StringWriter();
        Assert.Equal(0, Parse("get", "--help").Invoke(new InvocationConfiguration { Output = output }));
        Assert.Matches(@"\[default:\s+5s\]", output.ToString());
    }

    [Theory]
    [InlineData("get k", "--timeout", 5000)]
    [InlineData("get k --timeout 300", "--timeout", 300)]
    [InlineData("get k --timeout 500ms", "--timeout", 500)]
    [InlineData("status --timeout=1s", "--timeout", 1000)]
    [InlineData("put k v --ttl 0.001", "--ttl", 1)]
    [InlineData("put k v --ttl 2d", "--ttl", 172_800_000)]
    [InlineData("lock k --wait 0 -- true", "--wait", 0)]
    [InlineData("lock k --lease 3 -- true", "--lease", 3000)]
    [InlineData("lock k --grace 1.5s -- true", "--grace", 1500)]
    [InlineData("put k v --ttl 10min", "--ttl", 600_000)]
    [InlineData("load --seconds 2m", "--seconds", 120_000)]
    [InlineData("member abort --wait 1h", "--wait", 3_600_000)]
    public void Parse_accepts_a_duration_with_or_without_a_unit(string text, string option, int milliseconds) =>
        Assert.Equal(TimeSpan.FromMilliseconds(milliseconds), Parse(text.Split(' ')).GetValue<Duration>(option).Value);

    [Theory]
    [InlineData("--node a:1 --timeout 1s get k", "get k --node a:1 --timeout 1s")]
    [InlineData("--node=a:1 get k --node b:2", "get k --node a:1 --node b:2")]
    [InlineData("--json member --cell 1 list", "member list --json --cell 1")]
    [InlineData("--json backup verify file", "backup verify file --json")]
    [InlineData("--config node.conf serve", "serve --config node.conf")]
    [InlineData("--expected get cas put status", "cas put status --expected get")]
    [InlineData("--wait 1s lock k -- ls --json", "lock k --wait 1s -- ls --json")]
    public void Parse_accepts_options_before_the_command(string text, string equivalent) =>
        Assert.Equal(
            Parse(equivalent.Split(' ')).Tokens.Select(t => t.Value),
            Parse(text.Split(' ')).Tokens.Select(t => t.Value)
        );

    [Fact]
    public void Options_with_the_same_name_have_the_same_syntax_so_that_they_can_precede_the_command()
    {
        var namesakes = GetOptions(Root).GroupBy(option => option.Name);
        Assert.All(namesakes, options => Assert.Single(options.Select(GetSyntax).Distinct()));

        static IEnumerable<Option> GetOptions(Command command) =>
            command.Options.Concat(command.Subcommands.SelectMany(GetOptions));

        static Type GetSyntax(Option option) => option.ValueType.GetElementType() ?? option.ValueType;
    }

    [Theory]
    [InlineData("stauts", "Unknown command 'stauts' for 'firecloud'. Did you mean 'status'?")]
    [InlineData("--node a:1 gte k --raw", "Did you mean 'get'?")]
    [InlineData("GET k", "Did you mean 'get'?")]
    [InlineData("members --help", "Did you mean 'member'?")]
    [InlineData("del k", "Did you mean 'delete' or 'delete-prefix'?")]
    [InlineData("set k v", "Did you mean 'put'?")]
    [InlineData("version", "Did you mean '--version'?")]
    [InlineData("member lsit --json", "for 'firecloud member'. Did you mean 'list'?")]
    [InlineData("backup verfy file", "Did you mean 'verify'?")]
    [InlineData("frobnicate", "Unknown command 'frobnicate' for 'firecloud'.")]
    public void Parse_suggests_only_similar_commands_for_an_unknown_command(string text, string expected) =>
        Assert.EndsWith(expected, GetParseError(text.Split(' ')), StringComparison.Ordinal);

    [Theory]
    [InlineData("backup - restic", "-- COMMAND")]
    [InlineData("backup directory -- restic", "-- COMMAND")]
    [InlineData("backup - --partial -- restic", "partial backup")]
    public void Parse_rejects_a_backup_program_in_the_wrong_position_or_for_a_partial_backup(string text, string expected) =>
        Assert.Contains(expected, GetParseError(text.Split(' ')), StringComparison.Ordinal);

    [Fact]
    public void Parse_accepts_a_backup_directory_that_resembles_a_subcommand() =>
        Assert.Equal("verif", Parse("backup", "verif").GetValue<string>("DIR|FILE"));

    [Fact]
    public async Task Parse_supports_shell_completion()
    {
        using var output = new StringWriter();
        await Parse("[suggest:8]", "scan --v").InvokeAsync(new InvocationConfiguration { Output = output });
        Assert.Contains("--values", output.ToString(), StringComparison.Ordinal);
    }

    private static string GetParseError(params string[] arguments) =>
        Assert.Throws<BadInputException>(() => Parse(arguments)).Message;

    private static ParseResult Parse(params string[] arguments) => CommandLine.Parse(Root, arguments);
}
