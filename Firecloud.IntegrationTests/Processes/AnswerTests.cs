using System.Text;
using Firecloud.Client;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Checks that the output and exit code of a CLI command reflect its outcome, including with binary data and when the output
/// cannot be written.
/// </summary>
public sealed class AnswerTests(InProcessNode node) : IClassFixture<InProcessNode>
{
    [Fact]
    public async Task An_answer_that_can_t_be_written_has_a_code_of_its_own()
    {
        Assert.True((await node.Client.PutAsync("there", new string('x', 200_000))).IsDone);
        await AssertNotPrintedAsync("get there > /dev/full");
        await AssertNotPrintedAsync("incr counted > /dev/full");
        Assert.Equal("1", (await node.Client.GetAsync("counted")).Result!.Text);
        await AssertNotPrintedAsync("export - | head -c 1000 > /dev/null; exit ${PIPESTATUS[0]}");
        // A refused command keeps exit code 3 even if its output fails, because that code already means that nothing was changed.
        var refused = await ShellAsync("get there --node 127.0.0.1:1 --timeout 100 --json > /dev/full");
        Assert.True(refused.ExitCode == 3, $"{refused}");
    }

    [Fact]
    public async Task Bytes_that_are_no_text_go_in_and_come_out_as_they_are()
    {
        const string Bytes = "printf '\\xff\\x00\\n\\xfe'";
        var done = await ShellAsync($"put binary --stdin < <({Bytes}) && cmp <({Bytes}) <(dotnet $HOST get binary --raw)");
        Assert.True(done.ExitCode == 0, $"{done}");
        Assert.Contains(
            "\"valueBase64\":\"/wAK/g==\"",
            (await node.RunAsync("get", "binary", "--json")).Output,
            StringComparison.Ordinal
        );
        Assert.Equal("done\n", (await node.RunAsync("put", "/w==", "value", "--key-base64")).Output);
        Assert.Equal("value", (await node.Client.GetAsync(new byte[] { 0xFF })).Result!.Text);
        var lost = await ShellAsync("put broken $'\\xff'");
        Assert.True(
            lost.ExitCode == 2
                && lost.Errors.Contains("is not valid UTF-8. Use --stdin for a binary value", StringComparison.Ordinal),
            $"{lost}"
        );
        Assert.Null((await node.Client.GetAsync("broken")).Result);
    }

    [Theory]
    [InlineData("@/etc/hostname")]
    [InlineData("--help", "--")]
    [InlineData("[suggest]")]
    [InlineData("")]
    public async Task A_value_is_never_taken_for_something_else(string value, params string[] before)
    {
        var put = await node.RunAsync(["put", .. before, "as it is", value]);
        Assert.True(put.ExitCode == 0, $"{put}");
        Assert.Equal(value, (await node.Client.GetAsync("as it is")).Result!.Text);
    }

    [Fact]
    public async Task Keys_are_listed_and_their_time_is_told()
    {
        var client = node.Client;
        await client.PutAsync("list 1", "one", Expiry.After(TimeSpan.FromHours(1)));
        await client.PutAsync("list 2", "two");
        Assert.Equal(["list 1\tone", "list 2\ttwo"], Lines(await node.RunAsync("scan", "list", "--values")));
        Assert.Equal(["list 1", "list 2"], Lines(await node.RunAsync("scan", "list")));
        Assert.Matches("^3[45]\\d\\d(\\.\\d+)?\n$", (await node.RunAsync("ttl", "list 1")).Output);
        Assert.Equal("never\n", (await node.RunAsync("ttl", "list 2")).Output);
        Assert.Equal(1, (await node.RunAsync("ttl", "list 3")).ExitCode);
    }

    [Fact]
    public async Task A_load_test_tells_how_fast_the_cluster_is()
    {
        var ran = await node.RunAsync("load", "--seconds", "1", "--callers", "4");
        Assert.True(ran.ExitCode == 0, $"{ran}");
        Assert.Matches(@"^put  [\d,]+ requests/s  p50 [\d.]+ ms, p99 .*\nget  [\d,]+ requests/s", ran.Output);
        var wrong = await node.RunAsync("load", "--seconds", "0");
        Assert.Equal(
            (2, "--seconds 0 is out of range. Specify 1 to 3600."),
            (wrong.ExitCode, wrong.Errors.Split('\n')[0].Replace("firecloud: ", ""))
        );
    }

    private static IEnumerable<string> Lines(Finished finished) =>
        finished.Output.Split('\n', StringSplitOptions.RemoveEmptyEntries).Order();

    private async Task AssertNotPrintedAsync(string command)
    {
        var finished = await ShellAsync(command);
        Assert.True(finished.ExitCode == 6, $"{command}: {finished}");
        Assert.Contains("Failed to write the complete result to standard output", finished.Errors, StringComparison.Ordinal);
    }

    private Task<Finished> ShellAsync(string command)
    {
        var info = Command.Program("bash", "-c", $"dotnet $HOST {command}");
        info.StandardOutputEncoding = Encoding.UTF8;
        info.Environment["HOST"] = Command.HostDll;
        info.Environment["FIRECLOUD_NODES"] = node.Address;
        return Command.RunAsync(info);
    }
}
