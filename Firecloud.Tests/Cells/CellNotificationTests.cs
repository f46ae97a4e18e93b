using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Cells;

/// <summary>Tests the Redis and HTTP notifications of a node in cell 0 during a shard move that never finishes.</summary>
public sealed class CellNotificationTests
{
    private const string Settings = """
        firecloud { resp.listen = "127.0.0.1:0", http.listen = "127.0.0.1:0", advanced.coordinator.tombstone-purge-delay = 5 m }
        """;

    [Fact, Trait("Category", "Extended")]
    public async Task Notifications_continue_during_a_move_and_while_the_other_cell_is_unreachable()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings, spares: 4);
        await cluster.AddCellAsync(1);
        await cluster.StartRespServerAsync(1);
        var move = ShardBalance.Plan(cluster.GetMap(), _ => true)[0];
        var byCell = Enumerable
            .Range(0, 1000)
            .Select(i => $"k{i}")
            .ToLookup(key => move.Shards.Contains(new Key(key).Shard(256)));

        var queue = Enumerable.Range(0, 1000).Select(i => $"q{i}").First(key => move.Shards.Contains(new Key(key).Shard(256)));
        await using var worker = await cluster.ConnectAsync(1);
        var popped = worker.ExecuteAsync("BLPOP", queue, "0");

        await AssertExpirationsAsync(cluster, move, byCell[false].First(), [.. byCell[true]]);
        await RespClient.ExecuteOnceAsync((await cluster.StartRespServerAsync(5)).Address.Port, "RPUSH", queue, "job");
        Assert.Equal($"[\"{queue}\", \"job\"]", await popped);
        await AssertOutageAsync(cluster, byCell[false].First(), byCell[true].First());
    }

    // Checks expiration events while the source cell of the move holds more expired records than one scan returns.
    private static async Task AssertExpirationsAsync(InProcessCluster cluster, ShardMove move, string staying, string[] moving)
    {
        await using var writer = await cluster.ConnectAsync(1);
        var expiresAt = $"{DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() + 1000}";
        await writer.PipelineAsync([.. moving.Select(key => new[] { "SET", key, "v", "PXAT", expiresAt })]);
        await cluster.StartMoveAsync(move);
        await cluster.UntilAsync(1, status => status.ScaleOut!.Cells[1].Shards > 0);

        await Task.WhenAll(ExpireAsync(staying), ExpireAsync(moving[0]));

        async Task ExpireAsync(string key)
        {
            await using RespTestClient subscriber = await OpenAsync(cluster, "SUBSCRIBE", $"__keyspace@0__:{key}"),
                client = await OpenAsync(cluster, "SET", key, "v", "PX", "1000");
            await UntilAsync(subscriber, "\"expired\"");
        }
    }

    private static async Task AssertOutageAsync(InProcessCluster cluster, string staying, string moving)
    {
        using var http = new HttpClient { BaseAddress = new Uri($"http://{(await cluster.StartWebServerAsync(1)).Address}") };
        using var events = new StreamReader(await http.GetStreamAsync("/api/v1/watch?prefix=k"));
        await UntilAsync(events.ReadLineAsync, "event: caughtup");
        await using RespTestClient pattern = await OpenAsync(cluster, "PSUBSCRIBE", "__keyspace@0__:k*"),
            tracking = await OpenAsync(cluster, "CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "k");

        await cluster.PartitionAsync([1], TestCells.GetNodes(1));
        await cluster.PutAsync(5, moving, "delayed", 20_000);
        await using RespTestClient newKey = await OpenAsync(cluster, "SUBSCRIBE", $"__keyspace@0__:{staying}"),
            newPrefix = await OpenAsync(cluster, "FIRECLOUD.WATCH");
        await UntilAsync(tracking, "[\"invalidate\", nil]");
        await UntilAsync(events.ReadLineAsync, "event: stalled");
        await cluster.PutAsync(0, staying, "delivered", 20_000);

        await UntilAsync(events.ReadLineAsync, "delivered");
        foreach (var client in new[] { pattern, tracking, newKey, newPrefix })
            await UntilAsync(client, $"{staying}\"");
        await cluster.PartitionAsync([1], TestCells.GetNodes(1), heal: true);
        await UntilAsync(events.ReadLineAsync, "delayed");
    }

    private static async Task<RespTestClient> OpenAsync(InProcessCluster cluster, params string[] command)
    {
        var client = await cluster.ConnectAsync(1);
        await client.ExecuteAsync("HELLO", "3");
        Assert.DoesNotMatch("^-", await client.ExecuteAsync(command));
        return client;
    }

    private static Task UntilAsync(RespTestClient client, string text) => UntilAsync(async () => await client.ReadAsync(), text);

    private static async Task UntilAsync(Func<Task<string?>> read, string text)
    {
        using var deadline = new CancellationTokenSource(TimeSpan.FromSeconds(25));
        while (await read().WaitAsync(deadline.Token) is { } next)
        {
            if (next.Contains(text, StringComparison.Ordinal))
                return;
        }
        Assert.Fail($"The stream ended before it delivered {text}.");
    }
}
