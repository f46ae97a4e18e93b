// Verifies which collection commands are committed together as a command group, and that grouped commands never have an unknown
// outcome.
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class CollectionRoutingTests
{
    private const string SmallPages = "firecloud { limits.value = 512 B, request-timeout = 30 s }";

    private static readonly Key Tree = new("tree");

    [Theory]
    [InlineData("write")]
    [InlineData("write/unordered")]
    public async Task Command_that_unexpectedly_finds_a_large_collection_runs_once_and_before_later_commands(string rights)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"users = [\"default {ScriptServerFixture.Hash} {rights}\"]",
            SmallPages,
            [1]
        );
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("AUTH", ScriptServerFixture.Password);
        await FillAsync(client, "HSET", "tree", 200);

        Assert.Equal(":8", await RunWithoutHintAsync("HINCRBY tree 7 1"));
        Assert.Equal(":1 :9 :1", await RunWithoutHintAsync("INCR a;HINCRBY tree 7 1;INCR b"));
        Assert.Equal(":2 :10", await RunWithoutHintAsync("INCR a;HINCRBY tree 7 1"));
        Assert.Equal("\"10\"", await RunWithoutHintAsync("HGET tree 7"));
        Assert.Equal(":200 :2 :1", await RunWithoutHintAsync("HLEN tree;INCR b;HDEL tree 8"));
        Assert.Equal(":11 :3 :1", await RunWithoutHintAsync("HINCRBY tree 7 1;INCR a;DEL tree"));

        async Task<string> RunWithoutHintAsync(string lines)
        {
            Assert.True(cluster.Node(0).LargeValues.Trees.Contains(Tree));
            await client.ExecuteAsync("TYPE", "tree"); // Waits until the store has applied the last commit.
            cluster.Node(0).LargeValues.Trees.Set(Tree, ValueKind.String);
            return string.Join(' ', await client.PipelineAsync([.. lines.Split(';').Select(line => line.Split(' '))]));
        }
    }

    [Fact]
    public async Task Scripts_EXEC_and_WATCH_work_on_a_large_collection_whose_BTree_pages_are_not_cached()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", SmallPages, [1, 1, 1]);
        await using var writer = await cluster.ConnectAsync();
        await using var client = await cluster.ConnectAsync(node: 1);
        await FillAsync(writer, "HSET", "tree", 500);
        string[][] exec =
        [
            ["MULTI"],
            ["HINCRBY", "tree", "1", "1"],
            ["HDEL", "tree", "2"],
            ["EXEC"],
        ];

        Assert.Equal(":8", await client.EvalAsync("return redis.call('HINCRBY', 'tree', 7, 1)"));
        await client.ExecuteAsync("WATCH", "tree");
        await writer.ExecuteAsync("HSET", "tree", "3", "4");
        Assert.Equal("nil", (await client.PipelineAsync(exec))[^1]);
        await client.ExecuteAsync("WATCH", "tree");
        Assert.Equal("[:2, :1]", (await client.PipelineAsync(exec))[^1]);
        Assert.Matches("^-WRONGTYPE", await client.ExecuteAsync("SADD", "tree", "x"));
    }

    [Fact]
    public async Task Large_read_executes_in_command_order_within_a_pipeline_a_transaction_and_a_script()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("scripts.max-time = 60 s", 1);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync(["RPUSH", "tree", .. Enumerable.Repeat("x", 20_000)]);
        string[][] commands =
        [
            ["RPUSH", "tree", "y"],
            ["LRANGE", "tree", "0", "-1"],
            ["RPOP", "tree"],
        ];
        var expected = $":20001, [{string.Concat(Enumerable.Repeat("\"x\", ", 20_000))}\"y\"], \"y\"";
        var commits = cluster.Node(0).Counters.Transactions!.Commits;

        Assert.Equal(expected, string.Join(", ", await client.PipelineAsync(commands)));
        Assert.InRange(cluster.Node(0).Counters.Transactions!.Commits - commits, 2, long.MaxValue); // LRANGE split the batch.
        Assert.Equal(
            $"[{expected}]",
            (
                await client.PipelineAsync([
                    ["MULTI"],
                    .. commands,
                    ["EXEC"],
                ])
            )[^1]
        );
        Assert.Equal(":20000", await client.EvalAsync("return #redis.call('LRANGE', KEYS[1], 0, -1)", "tree"));
    }

    [Fact]
    public async Task Tracking_client_is_notified_when_another_client_edits_a_large_collection()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", SmallPages, [1]);
        await using var writer = await cluster.ConnectAsync();
        await using var client = await cluster.ConnectAsync(protocol: 3);
        await client.ExecuteAsync("CLIENT", "TRACKING", "ON", "BCAST");
        await FillAsync(writer, "HSET", "tree", 200);
        Assert.Matches("invalidate.*tree", await client.ReadAsync());
        await writer.ExecuteAsync("HDEL", "tree", "7");
        Assert.Matches("invalidate.*tree", await client.ReadAsync());
    }

    [Fact]
    public async Task Edits_of_hot_collections_take_effect_exactly_once_when_the_master_crashes()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", SmallPages, []);
        await using var admin = await cluster.ConnectAsync(node: 1);
        await FillAsync(admin, "ZADD", "tree", 200);
        var (flat, isHot, groupedClients, hasCrashed) = (new Key("flat"), false, 0, false);
        var clients = Task.WhenAll(Enumerable.Range(0, 24).Select(i => RunClientAsync(1 + (i % 2), i < 16 ? "flat" : "tree")));
        foreach (var hot in new[] { cluster.Resp(1).Context.HotCollections, cluster.Resp(2).Context.HotCollections })
        {
            await Polling.UntilAsync(() => hot.Contains(flat), "the key is hot");
            // Begin edits that never end, so that the key counts as contended regardless of how the clients are scheduled.
            for (var i = 0; i < 4; i++)
                hot.BeginEdit(flat);
        }
        Volatile.Write(ref isHot, true);
        await Polling.UntilAsync(() => Volatile.Read(ref groupedClients) == 24, "no direct edit is in flight");

        await cluster.CrashAsync(0);
        Volatile.Write(ref hasCrashed, true);

        var counts = await clients;
        Assert.Equal($"\"{counts[..16].Sum()}\"", await admin.ExecuteAsync("ZINCRBY", "flat", "0", "n"));
        Assert.Equal($"\"{counts[16..].Sum()}\"", await admin.ExecuteAsync("ZINCRBY", "tree", "0", "n"));

        async Task<int> RunClientAsync(int node, string key)
        {
            await using var client = await cluster.ConnectAsync(node);
            var count = 0;
            while (!Volatile.Read(ref isHot))
                await IncrementAsync();
            Interlocked.Increment(ref groupedClients);
            while (!Volatile.Read(ref hasCrashed))
                await IncrementAsync();
            return count;

            async Task IncrementAsync()
            {
                var response = await client.ExecuteAsync("ZINCRBY", key, "1", "n");
                Assert.DoesNotMatch("^-UNKNOWN", response);
                count += response.StartsWith('-') ? 0 : 1;
            }
        }
    }

    [Fact]
    public void Collection_counts_as_hot_only_while_it_is_being_edited_concurrently()
    {
        var hot = new HotCollections();
        List<int?> edits = [hot.BeginEdit(Tree), hot.BeginEdit(Tree), hot.BeginEdit(Tree)];
        Assert.False(hot.Contains(Tree));
        edits.Add(hot.BeginEdit(Tree));
        edits.ForEach(hot.EndEdit);
        Assert.True(hot.Contains(Tree));
        hot.EndEdit(hot.BeginEdit(Tree));
        Assert.False(hot.Contains(Tree));
    }

    private static async Task FillAsync(RespTestClient client, string command, string key, int count) =>
        Assert.Equal(
            $":{count}",
            await client.ExecuteAsync([command, key, .. Enumerable.Range(0, 2 * count).Select(i => $"{i / 2}")])
        );
}
