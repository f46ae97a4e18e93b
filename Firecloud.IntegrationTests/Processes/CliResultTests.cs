using System.Text;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Checks that the output and exit code of a CLI command reflect its outcome. The tests also cover binary data and failures to
/// write the output.
/// </summary>
[Trait("Category", "Extended")]
public sealed class CliResultTests(InProcessNode node) : IClassFixture<InProcessNode>
{
    [Fact]
    public async Task Locks_command_lists_every_lock_when_the_results_span_several_pages()
    {
        // Create enough locks for two pages of results. A page holds at most 1,024 entries.
        var names = Enumerable.Range(1000, 1100).Select(number => $"paged:{number}").ToList();
        foreach (var batch in names.Chunk(100))
            await Task.WhenAll(batch.Select(name => node.Client.PutAsync(StoreKey.ForLock(name), "me", TimeSpan.FromHours(1))));
        var run = await node.RunAsync("locks", "paged:");
        Assert.Equal((0, string.Concat(names.Select(name => $"{name}\tme\n"))), (run.ExitCode, run.Output));
    }

    [Fact]
    public async Task Cas_with_ttl_stores_the_value_and_its_expiration()
    {
        var run = await node.RunAsync("cas", "expiring", "value", "--absent", "--ttl", "3600");
        Assert.True(run.ExitCode == 0, $"{run}");
        var entry = (await node.Client.GetAsync("expiring"))!;
        Assert.Equal("value", entry.Text);
        Assert.InRange((entry.ExpiresAt!.Value - DateTimeOffset.UtcNow).TotalMinutes, 55, 61);
    }

    [Fact]
    public async Task Command_exits_with_code_6_when_its_result_cannot_be_written_to_standard_output()
    {
        await node.Client.PutAsync("there", new string('x', 200_000));
        await AssertOutputFailureAsync("get there > /dev/full");
        await AssertOutputFailureAsync("incr counted > /dev/full");
        Assert.Equal("1", (await node.Client.GetAsync("counted"))!.Text);
        await AssertOutputFailureAsync("export - | head -c 1000 > /dev/null; exit ${PIPESTATUS[0]}");
        // A refused command exits with code 3 even if it cannot write its output. Code 3 indicates to the caller that nothing was
        // changed.
        var refused = await RunInShellAsync("get there --node 127.0.0.1:1 --timeout 100 --json > /dev/full");
        Assert.True(refused.ExitCode == 3, $"{refused}");
    }

    [Fact]
    public async Task Get_command_prints_a_hash_as_fields()
    {
        await node.Client.HashSetAsync("hash", "a", "1");
        var runs = await Task.WhenAll(node.RunAsync("get", "hash"), node.RunAsync("get", "hash", "--json"));
        Assert.Equal("{\"a\":\"1\"}\n", runs[0].Output);
        Assert.Contains("\"type\":\"hash\",\"fields\":{\"a\":\"1\"}", runs[1].Output, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Get_command_prints_all_chunks_of_a_large_hash()
    {
        var fields = Enumerable.Range(0, 5000).ToDictionary(i => $"field{i}", i => $"{i}");
        await node.Client.HashSetAsync("tree", fields);
        var runs = await Task.WhenAll(node.RunAsync("get", "tree"), node.RunAsync("get", "tree", "--json"));
        Assert.Equal(fields, JsonNode.Parse(runs[0].Output)!.AsObject().ToDictionary(f => f.Key, f => $"{f.Value}"));
        var chunks = runs[1].Output.TrimEnd().Split('\n').SelectMany(line => JsonNode.Parse(line)!["fields"]!.AsObject());
        Assert.Equal(fields, chunks.ToDictionary(f => f.Key, f => $"{f.Value}"));
    }

    [Fact]
    public async Task Txn_command_reports_the_branch_and_the_results_in_its_output_and_exit_code()
    {
        const string Txn = """
            '{"if":[{"check":"absent","key":"t:a"}],
              "then":[{"op":"put","key":"t:a","value":"x\ny"},{"op":"increment","key":"t:n","delta":5},{"op":"get","key":"t:a"}],
              "else":[{"op":"delete","key":"t:b"}]}'
            """;
        var done = await RunInShellAsync($"txn <<< {Txn}");
        Assert.Equal((0, "succeeded\ndone\n5\nx\\ny\n"), (done.ExitCode, done.Output));
        var runs = new[]
        {
            await RunInShellAsync($"txn --json <(printf %s {Txn})"),
            await RunInShellAsync("""txn - <<< '{"iff":[]}'"""),
            await RunInShellAsync("txn missing.json"),
            await RunInShellAsync("""txn <<< '{"then":[{"op":"increment","key":"t:a"}]}'"""),
        };
        Assert.Equal([1, 2, 2, 3], runs.Select(run => run.ExitCode));
        Assert.Equal("""{"status":"done","succeeded":false,"results":[{"found":false}]}""" + "\n", runs[0].Output);
        Assert.Contains("$.iff", runs[1].Errors, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Put_command_accepts_binary_data_only_from_stdin_or_as_base64()
    {
        const string Bytes = "printf '\\xff\\x00\\n\\xfe'";
        var done = await RunInShellAsync(
            $"put binary --stdin < <({Bytes}) && [[ $({Bytes} | base64) == $(dotnet $HOST get binary --raw | base64) ]]"
        );
        Assert.True(done.ExitCode == 0, $"{done}");
        Assert.Contains(
            "\"valueBase64\":\"/wAK/g==\"",
            (await node.RunAsync("get", "binary", "--json")).Output,
            StringComparison.Ordinal
        );
        Assert.Equal("done\n", (await node.RunAsync("put", "/w==", "value", "--key-base64")).Output);
        Assert.Equal("value", (await node.Client.GetAsync(new byte[] { 0xFF }))!.Text);
        var invalidUtf8 = await RunInShellAsync("put broken $'\\xff'");
        Assert.True(
            invalidUtf8.ExitCode == 2
                && invalidUtf8.Errors.Contains("is not valid UTF-8. Use --stdin for a binary value", StringComparison.Ordinal),
            $"{invalidUtf8}"
        );
        Assert.Null(await node.Client.GetAsync("broken"));
    }

    [Theory]
    [InlineData("@/etc/hostname")]
    [InlineData("--help", "--")]
    [InlineData("[suggest]")]
    [InlineData("")]
    public async Task Put_stores_a_value_literally_even_if_it_looks_like_an_option_or_directive(
        string value,
        params string[] leadingArguments
    )
    {
        var put = await node.RunAsync(["put", .. leadingArguments, "as it is", value]);
        Assert.True(put.ExitCode == 0, $"{put}");
        Assert.Equal(value, (await node.Client.GetAsync("as it is"))!.Text);
    }

    [Fact]
    public async Task Scan_lists_keys_and_ttl_prints_the_remaining_time()
    {
        var client = node.Client;
        await client.PutAsync("list 1", "one", Expiry.After(TimeSpan.FromHours(1)));
        await client.PutAsync("list 2", "two");
        Assert.Equal(["list 1\tone", "list 2\ttwo"], SortedLines(await node.RunAsync("scan", "list", "--values")));
        Assert.Equal(["list 1", "list 2"], SortedLines(await node.RunAsync("scan", "list")));
        Assert.Matches("^3[45]\\d\\d(\\.\\d+)?\n$", (await node.RunAsync("ttl", "list 1")).Output);
        Assert.Equal("never\n", (await node.RunAsync("ttl", "list 2")).Output);
        Assert.Equal(1, (await node.RunAsync("ttl", "list 3")).ExitCode);
    }

    [Fact]
    public async Task Range_commands_page_count_export_and_delete_only_the_selected_keys()
    {
        await node.Client.PutManyAsync([new("r:1", "a"), new("r:2", "b"), new("r:3", "c"), new("r;", "d")]);
        var first = await node.RunAsync("scan", "r:", "--reverse", "--limit", "2");
        Assert.Equal("r:3\nr:2\n", first.Output);
        var cursor = first.Errors.Trim()["cursor: ".Length..];
        var runs = new[]
        {
            await node.RunAsync("scan", "r:", "--reverse", "--values", "--cursor", cursor),
            await node.RunAsync("scan", "r:", "--cursor", cursor),
            await node.RunAsync("scan", "--from", "r:2", "--to", "r;", "--count"),
            await node.RunAsync("export", "-", "--prefix", "r:"),
        };
        Assert.Equal(("r:1\ta\n", ""), (runs[0].Output, runs[0].Errors));
        Assert.Equal((2, ""), (runs[1].ExitCode, runs[1].Output));
        Assert.Equal("2\n", runs[2].Output);
        Assert.Matches("""^\{"export":"begin"}\n(\{"key":"r:\d","value":"[abc]",.*\n){3}\{"export":"end"}\n$""", runs[3].Output);
        Assert.Equal("Deleted 3 keys\n", (await node.RunAsync("delete-prefix", "r:")).Output);
        Assert.Equal([null, "d"], (await node.Client.GetManyAsync(["r:3", "r;"])).Select(entry => entry?.Text));
    }

    [Fact]
    public async Task Load_prints_throughput_and_latency_and_rejects_a_zero_duration()
    {
        var run = await node.RunAsync("load", "--seconds", "1", "--callers", "4");
        Assert.True(run.ExitCode == 0, $"{run}");
        Assert.Matches(@"^put  [\d,]+ requests/s  p50 [\d.]+ ms, p99 .*\nget  [\d,]+ requests/s", run.Output);
        var invalid = await node.RunAsync("load", "--seconds", "0");
        Assert.Equal(
            (2, "--seconds 0 is out of range. Specify 1s to 1h. A number without a unit is in seconds."),
            (invalid.ExitCode, invalid.Errors.Split('\n')[0].Replace("firecloud: ", ""))
        );
    }

    private static IEnumerable<string> SortedLines(ProcessResult finished) =>
        finished.Output.Split('\n', StringSplitOptions.RemoveEmptyEntries).Order();

    private async Task AssertOutputFailureAsync(string command)
    {
        var finished = await RunInShellAsync(command);
        Assert.True(finished.ExitCode == 6, $"{command}: {finished}");
        Assert.Contains("Failed to write the complete result to standard output", finished.Errors, StringComparison.Ordinal);
    }

    private Task<ProcessResult> RunInShellAsync(string command)
    {
        var info = Command.Program("bash", "-c", $"dotnet $HOST {command}");
        info.StandardOutputEncoding = Encoding.UTF8;
        info.Environment["HOST"] = Command.HostDll;
        info.Environment["FIRECLOUD_NODES"] = node.Address;
        return Command.RunAsync(info);
    }
}
