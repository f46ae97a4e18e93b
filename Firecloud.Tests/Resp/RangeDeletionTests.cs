using Firecloud.Client;
using Firecloud.Client.Ranges;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests the deletion of ranges that are large enough to be deleted at once.</summary>
public sealed class RangeDeletionTests
{
    private const int Keys = PrefixDeletion.MinRangeKeys;
    private const string Listener = "firecloud.resp.listen = \"127.0.0.1:0\"";

    [Fact]
    public async Task FLUSHDB_of_a_large_database_writes_no_tombstones_and_spares_other_databases_and_locks()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], Listener, onDisk: true);
        await cluster.StartRespServerAsync(1);
        await using var client = await cluster.ConnectAsync(1);
        await client.PipelineAsync(["SET", "k:1", "kept"], ["SELECT", "1"], ["FIRECLOUD.LOCK", "k:1", "me", "600000"]);
        await FillAsync(client);

        Assert.Equal("+OK", await client.ExecuteAsync("FLUSHDB"));

        Assert.Equal("nil", await client.ExecuteAsync("GET", "k:1"));
        Assert.Equal(":1", await client.ExecuteAsync("APPEND", "k:2", "x"));
        var info = await client.ExecuteAsync("INFO", "keyspace");
        Assert.All(["db0:keys=1,", "db1:keys=1,"], line => Assert.Contains(line, info, StringComparison.Ordinal));
        Assert.Equal(":1", await client.ExecuteAsync("DBSIZE"));
        Assert.Equal("[\"k:2\"]", await client.ExecuteAsync("KEYS", "*"));
        Assert.Equal("nil", await client.ExecuteAsync("FIRECLOUD.LOCK", "k:1", "other", "600000"));
        Assert.Equal("\"kept\"", (await client.PipelineAsync(["SELECT", "0"], ["GET", "k:1"]))[1]);
        Assert.Equal(Epochs.First + 1, cluster.Node(1).Configuration.Epoch);
        await cluster.UntilAsync(0, status => status.Counters["storedKeys"] < 100 && status.Counters["tombstones"] == 0);
    }

    // The next cluster would start with lower fencing tokens.
    [Fact, Trait("Category", "Extended")]
    public async Task Cluster_in_memory_stays_in_the_first_epoch()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var client = await cluster.ConnectAsync();
        await FillAsync(client);

        Assert.Equal("+OK", await client.ExecuteAsync("FLUSHDB"));

        Assert.Equal(":0", await client.ExecuteAsync("DBSIZE"));
        Assert.Equal(Epochs.First, cluster.Node(0).Configuration.Epoch);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Member_that_was_down_erases_a_deleted_prefix_and_the_configuration_then_forgets_it()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], onDisk: true);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        await client.PutManyAsync([.. Enumerable.Range(0, Keys).Select(i => KeyValuePair.Create($"k:{i}", "v"))]);
        await client.PutAsync("kept", "v");
        await cluster.UntilAsync(2, status => status.Counters["storedKeys"] > Keys);
        await cluster.CrashAsync(2);
        await using var watch = client.WatchKeyAsync("k:5").GetAsyncEnumerator();
        Assert.True(await watch.MoveNextAsync());

        Assert.Equal(Keys, await client.DeletePrefixAsync("k:"));

        await client.PutAsync("k:7", "new");
        do
        {
            Assert.True(await watch.MoveNextAsync().AsTask().WaitAsync(Polling.Timeout));
        } while (watch.Current.Kind != WatchEventKind.Gap);
        Assert.False(cluster.Node(0).Configuration.DeletedRanges.IsEmpty);
        cluster.StartNode(2);
        await Polling.UntilAsync(
            () =>
                cluster.RunningNodes.All(node =>
                    cluster.Node(node).Configuration is { Epoch: Epochs.First + 1, DeletedRanges.IsEmpty: true }
                ),
            "every member forgets the range"
        );
        await cluster.UntilAsync(2, status => status.Counters["storedKeys"] < 100);
        await cluster.CrashAsync(1);
        Assert.Equal(["k:7", "kept"], await client.KeysAsync().Select(key => key.ToString()).ToListAsync());
    }

    private static async Task FillAsync(RespTestClient client)
    {
        foreach (var numbers in Enumerable.Range(0, Keys).Chunk(1000))
            Assert.Equal("+OK", await client.ExecuteAsync(["MSET", .. numbers.SelectMany(i => new[] { $"k:{i}", "v" })]));
    }
}
