// Tests concurrent MULTI/EXEC transactions on a single key, and the size limits of transactions. The responses to individual
// commands are tested in scenario.txt.
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class TransactionTests
{
    [Fact]
    public async Task Of_transactions_of_many_clients_at_all_nodes_none_is_lost_and_none_is_seen_in_part()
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
                        var answers = await client.PipelineAsync(
                            ["MULTI"],
                            ["HINCRBY", "h", "up", "1"],
                            ["HINCRBY", "h", "down", "-1"],
                            ["EXEC"],
                            ["HMGET", "h", "up", "down"]
                        );
                        var moved = answers[3].Trim('[', ']').Replace(":", "", StringComparison.Ordinal).Split(", ");
                        Assert.Equal(moved[0], moved[1].TrimStart('-'));
                        var seen = answers[4].Trim('[', ']').Replace("\"", "", StringComparison.Ordinal).Split(", ");
                        Assert.Equal(seen[0], seen[1].TrimStart('-'));
                    }
                })
        );
        await using var last = await cluster.ConnectAsync();
        Assert.Equal($"\"{clients * rounds}\"", await last.AskAsync("HGET", "h", "up"));
    }

    [Fact]
    public async Task What_is_watched_by_many_is_changed_by_one_at_a_time()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        await using (var first = await cluster.ConnectAsync())
            await first.AskAsync("SET", "n", "0");
        var done = await Task.WhenAll(
            Enumerable
                .Range(0, 6)
                .Select(async i =>
                {
                    await using var client = await cluster.ConnectAsync(i % 2);
                    var count = 0;
                    for (var round = 0; round < 20; round++)
                    {
                        await client.AskAsync("WATCH", "n");
                        var next = int.Parse((await client.AskAsync("GET", "n")).Trim('"'), null) + 1;
                        var answers = await client.PipelineAsync(["MULTI"], ["SET", "n", $"{next}"], ["EXEC"]);
                        Assert.Contains(answers[2], new[] { "[+OK]", "nil" });
                        count += answers[2] == "nil" ? 0 : 1;
                    }
                    return count;
                })
        );
        await using var last = await cluster.ConnectAsync();
        Assert.Equal($"\"{done.Sum()}\"", await last.AskAsync("GET", "n"));
    }

    [Fact]
    public async Task What_waits_for_EXEC_is_bounded_and_none_of_it_is_done()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "max-pipeline = 8\nmax-query-buffer = 1MiB\nmax-output = 1MiB",
            2,
            1
        );
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+OK", await client.AskAsync("MULTI"));
        for (var i = 0; i < 8; i++)
            Assert.Equal("+QUEUED", await client.AskAsync("SET", "k", "v"));
        Assert.Equal(
            "-ERR A transaction can contain at most 8 commands (firecloud.resp.max-pipeline).",
            await client.AskAsync("SET", "k", "v")
        );
        Assert.StartsWith("-EXECABORT ", await client.AskAsync("EXEC"), StringComparison.Ordinal);

        var large = new string('x', 600_000);
        Assert.Equal("+OK", await client.AskAsync("MULTI"));
        Assert.Equal("+QUEUED", await client.AskAsync("SET", "k", large));
        Assert.Equal(
            "-ERR A transaction can contain at most 1048576 bytes (firecloud.resp.max-query-buffer).",
            await client.AskAsync("SET", "k", large)
        );
        Assert.StartsWith("-EXECABORT ", await client.AskAsync("EXEC"), StringComparison.Ordinal);
        Assert.Equal("nil", await client.AskAsync("GET", "k"));

        // A transaction whose responses would exceed the output limit of the client is rejected before anything is written.
        Assert.Equal("+OK", await client.AskAsync("SET", "k", large));
        var answers = await client.PipelineAsync(["MULTI"], ["GET", "k"], ["GET", "k"], ["GET", "k"], ["DEL", "k"], ["EXEC"]);
        Assert.Matches("^-ERR EXEC would return 1800000 bytes of values, .* The transaction was not applied\\.$", answers[^1]);
        Assert.Equal(":600000", await client.AskAsync("STRLEN", "k"));
    }
}
