using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Cells;

/// <summary>Tests that an operation depends only on the cells of its keys.</summary>
public sealed class CellOutageTests
{
    private static readonly string[] Keys = [.. Enumerable.Range(0, 500).Select(i => $"k{i}")];

    [Theory, InlineData(0), InlineData(1)]
    [Trait("Category", "Extended")]
    public async Task Keys_of_a_healthy_cell_stay_usable_when_the_other_cell_is_down(int down)
    {
        var settings = $"{TestCells.FastMoves}\nfirecloud.resp.listen = \"127.0.0.1:0\"";
        await using var cluster = await InProcessCluster.StartAsync(settings: settings, spares: 4);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        // These transactions fill the client's pool of commit slots, the reserved keys that record transaction outcomes. Half of
        // those keys then move to the new cell.
        await Task.WhenAll(Keys[..16].Select(key => WriteAsync(client, key, $"{{{key}}}other")));
        await cluster.AddCellAsync(1);
        await cluster.BalanceAsync();
        var (map, node) = (cluster.GetMap(), TestCells.GetNodes(1 - down)[1]);
        var (healthy, lost) = (Array.FindAll(Keys, key => !IsLost(key)), Array.FindAll(Keys, IsLost));
        await cluster.StartRespServerAsync(node);
        await using var redis = await cluster.ConnectAsync(node);
        Assert.DoesNotContain(await RunPipelineAsync(redis), reply => reply[0] == '-');
        // A transaction across cells unlocks its keys after it has responded, and a lock that outlives the cell of its commit
        // slot blocks its key.
        await cluster.UntilSettledAsync(client);
        // The gets make the client discover cell 1.
        await Task.WhenAll(Keys.Select(key => client.GetAsync(key)));

        using var stop = new CancellationTokenSource();
        var writers = Task.WhenAll(healthy[..8].Chunk(2).Select(WriteUntilStoppedAsync));
        await Task.WhenAll(TestCells.GetNodes(down).Select(cluster.CrashAsync));
        await stop.CancelAsync();
        await writers;

        foreach (var (key, reply) in Keys.Zip(await RunPipelineAsync(redis)))
            Assert.True(IsLost(key) ? reply.Contains($"cell {down}", StringComparison.Ordinal) : reply[0] != '-', reply);
        foreach (var pair in healthy[..24].Chunk(2))
        {
            Assert.Equal("+OK", await redis.ExecuteAsync("MSET", pair[0], "1", pair[1], "1"));
            Assert.Equal(
                "+OK",
                await redis.ExecuteAsync("EVAL", "return redis.call('SET', '{'..KEYS[1]..'}x', 1)", "1", pair[0])
            );
            await WriteAsync(client, pair);
            await using var held = await client.LockAsync($"{{{pair[0]}}}lock");
        }
        var refusal = await redis.ExecuteAsync("MSET", healthy[0], "1", lost[0], "1");
        Assert.Contains($"No quorum in cell {down}", refusal, StringComparison.Ordinal);

        var id = new TransactionId(Rules.Protocol.Transactions.GetSlotName(new Key(lost[0]), 1), 1);
        await cluster.RunAsync(node, healthy[^1], TransactionStep.CreateLock(new(id, default, Priority: 1, TimeoutMs: 1), 1));
        Assert.Matches($"^-NOQUORUM .* locked .* cell {down}", await redis.ExecuteAsync("GET", healthy[^1]));

        bool IsLost(string key) => map.Locate(new Key(key)).Cell == down;

        async Task WriteUntilStoppedAsync(string[] pair)
        {
            await using var connection = await cluster.ConnectAsync(node);
            do
            {
                var reply = await connection.ExecuteAsync("MSET", pair[0], "2", pair[1], "2");
                Assert.True(reply == "+OK", reply);
            } while (!stop.IsCancellationRequested);
        }
    }

    private static Task WriteAsync(FirecloudClient client, params string[] keys) =>
        client.TransactAsync(transaction =>
        {
            Array.ForEach(keys, key => transaction.Put(key, "v"));
            return Task.CompletedTask;
        });

    private static Task<string[]> RunPipelineAsync(RespTestClient redis) =>
        redis.PipelineAsync([.. Keys.Select((key, i) => i % 2 == 0 ? new[] { "GET", key } : ["SET", key, "1"])]);
}
