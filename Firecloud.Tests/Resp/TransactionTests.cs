// Tests concurrent MULTI/EXEC transactions on a single key, and the size limits of transactions. The responses to individual
// commands are tested in scenario.txt.
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class TransactionTests
{
    [Fact]
    public async Task Concurrent_transactions_on_all_nodes_are_atomic_and_lose_no_updates()
    {
        const int clients = 12;
        const int rounds = 25;
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await Task.WhenAll(
            Enumerable
                .Range(0, clients)
                .Select(async i =>
                {
                    await using var client = await cluster.ConnectAsync(i % 4);
                    for (var round = 0; round < rounds; round++)
                    {
                        var responses = await client.PipelineAsync(
                            ["MULTI"],
                            ["HINCRBY", "h", "up", "1"],
                            ["HINCRBY", "h", "down", "-1"],
                            ["EXEC"],
                            ["HMGET", "h", "up", "down"]
                        );
                        var transactionResults = responses[3]
                            .Trim('[', ']')
                            .Replace(":", "", StringComparison.Ordinal)
                            .Split(", ");
                        Assert.Equal(transactionResults[0], transactionResults[1].TrimStart('-'));
                        var readValues = responses[4].Trim('[', ']').Replace("\"", "", StringComparison.Ordinal).Split(", ");
                        Assert.Equal(readValues[0], readValues[1].TrimStart('-'));
                    }
                })
        );
        await using var last = await cluster.ConnectAsync();
        Assert.Equal($"\"{clients * rounds}\"", await last.ExecuteAsync("HGET", "h", "up"));
    }

    [Fact]
    public async Task WATCH_prevents_lost_updates_among_concurrent_clients()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        await using (var first = await cluster.ConnectAsync())
            await first.ExecuteAsync("SET", "n", "0");
        var commitCounts = await Task.WhenAll(
            Enumerable
                .Range(0, 6)
                .Select(async i =>
                {
                    await using var client = await cluster.ConnectAsync(i % 2);
                    var count = 0;
                    for (var round = 0; round < 20; round++)
                    {
                        await client.ExecuteAsync("WATCH", "n");
                        var next = int.Parse((await client.ExecuteAsync("GET", "n")).Trim('"'), null) + 1;
                        var responses = await client.PipelineAsync(["MULTI"], ["SET", "n", $"{next}"], ["EXEC"]);
                        Assert.Contains(responses[2], new[] { "[+OK]", "nil" });
                        count += responses[2] == "nil" ? 0 : 1;
                    }
                    return count;
                })
        );
        await using var last = await cluster.ConnectAsync();
        Assert.Equal($"\"{commitCounts.Sum()}\"", await last.ExecuteAsync("GET", "n"));
    }

    [Fact]
    public async Task Transaction_is_rejected_when_it_has_too_many_commands()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        var responses = await client.PipelineAsync([
            ["MULTI"],
            .. Enumerable.Repeat<string[]>(["PING"], 32_769),
            ["EXEC"],
        ]);
        Assert.Matches("^\\+QUEUED -ERR .* at most 32768 commands.* -EXECABORT ", string.Join(' ', responses[^3..]));
    }

    [Fact]
    public async Task Transaction_that_exceeds_a_size_limit_is_rejected_and_not_applied()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("max-query-buffer = 1MiB\nmax-output = 1MiB", 2, 1);
        await using var client = await cluster.ConnectAsync();
        var large = new string('x', 600_000);
        Assert.Equal("+OK", await client.ExecuteAsync("MULTI"));
        Assert.Equal("+QUEUED", await client.ExecuteAsync("SET", "k", large));
        Assert.Equal(
            "-ERR A transaction can contain at most 1048576 bytes (firecloud.advanced.resp.max-query-buffer).",
            await client.ExecuteAsync("SET", "k", large)
        );
        Assert.StartsWith("-EXECABORT ", await client.ExecuteAsync("EXEC"), StringComparison.Ordinal);
        Assert.Equal("nil", await client.ExecuteAsync("GET", "k"));

        // A transaction whose responses would exceed the output limit of the client is rejected before anything is written.
        Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", large));
        var responses = await client.PipelineAsync(["MULTI"], ["GET", "k"], ["GET", "k"], ["GET", "k"], ["DEL", "k"], ["EXEC"]);
        Assert.Matches(
            "^-EXECABORT .* The command would return at least 1[28]00\\d{3} bytes of values, .* Nothing was written\\.",
            responses[^1]
        );
        Assert.Equal(":600000", await client.ExecuteAsync("STRLEN", "k"));

        // Intermediate values do not count toward the limit if the responses are short.
        responses = await client.PipelineAsync(
            ["MULTI"],
            ["STRLEN", "k"],
            ["APPEND", "k", "y"],
            ["HLEN", "k"],
            ["STRLEN", "k"],
            ["EXEC"]
        );
        Assert.Matches("^\\[:600000, :600001, -WRONGTYPE .*, :600001]$", responses[^1]);
    }
}
