using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Tests the commands that read text from a terminal, or from a file as an editor has saved it.</summary>
[Trait("Category", "Extended")]
public sealed class TypedInputTests : IDisposable
{
    private const string Password = "grüne-wiese-42";

    private readonly WorkDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    [Theory, InlineData("utf-8"), InlineData("utf-16")]
    public async Task Hash_password_and_txn_honor_a_byte_order_mark(string encoding)
    {
        var hashed = await RunAsync(Password, Encoding.GetEncoding(encoding), "hash-password");
        AssertIsHashOfPassword(hashed.Output);

        await using var cluster = await InProcessCluster.StartAsync([1]);
        const string Transaction = """{"then":[{"op":"put","key":"k","value":"grün"}]}""";
        var run = await RunAsync(Transaction, Encoding.GetEncoding(encoding), $"txn --node {cluster.GetEndpoint(0)}");
        Assert.True(run.ExitCode == 0, $"{run}");
        Assert.Equal("grün", (await FirecloudClient.For(cluster.System(0)).GetAsync("k"))?.Text);
    }

    [Theory, InlineData("hash-password"), InlineData("txn --node 127.0.0.1:1")]
    public async Task Command_refuses_text_in_a_legacy_encoding(string command)
    {
        var run = await RunAsync(Password, Encoding.Latin1, command);
        Assert.True(run.ExitCode == 2 && run.Errors.Contains("not valid UTF-8", StringComparison.Ordinal), $"{run}");
    }

    [ConditionalFact(Needs.Script)]
    public async Task Hash_password_prompts_on_a_terminal_and_does_not_echo()
    {
        const string Script = $$"""
            touch screen
            { until grep -q Password screen; do sleep 0.05; done; printf '{{Password}}x\177\r'; until [ -s hash ]; do sleep 0.05; done; } |
                LC_ALL=C.UTF-8 script -qefc "dotnet '$0' hash-password > hash" /dev/null > screen
            """;
        var run = await Command.RunAsync(Command.Program("env", "-C", _directory.Path, "bash", "-ec", Script, Command.HostDll));

        Assert.True(run.ExitCode == 0, $"{run}");
        Assert.DoesNotContain("wiese", await File.ReadAllTextAsync($"{_directory.Path}/screen"), StringComparison.Ordinal);
        AssertIsHashOfPassword(await File.ReadAllTextAsync($"{_directory.Path}/hash"));
    }

    private static void AssertIsHashOfPassword(string output)
    {
        Assert.True(PasswordHash.TryParse(output.TrimEnd('\n'), out var hash), output);
        Assert.True(hash!.Matches(Encoding.UTF8.GetBytes(Password)));
    }

    private async Task<ProcessResult> RunAsync(string line, Encoding encoding, string command)
    {
        var file = Path.Combine(_directory.Path, "input");
        await File.WriteAllTextAsync(file, $"{line}\r\n", encoding);
        return await Command.RunAsync(Command.Program("bash", "-c", $"dotnet \"$0\" {command} < \"$1\"", Command.HostDll, file));
    }
}
