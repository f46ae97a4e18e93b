using System.Text.RegularExpressions;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using static Firecloud.TestSupport.Clusters.Polling;

namespace Firecloud.Tests.Resp;

/// <summary>Tests the Redis Cluster listener. The key "bar" has the hash slot 5061, and "foo" has 12182.</summary>
public sealed class ClusterListenerTests
{
    private const string Listener = "firecloud.resp { cluster.listen = \"127.0.0.1:0\", allow-flushall = on }";

    [Fact]
    public async Task Only_the_cluster_listener_presents_a_cluster_under_its_advertised_address()
    {
        var settings = $"{Listener}\nfirecloud.resp.cluster.advertise = \"db1:7000\"";
        await using var cluster = await InProcessCluster.StartWithRespAsync("", settings, [1]);
        await using RespTestClient client = await ConnectAsync(cluster, 0),
            standalone = await cluster.ConnectAsync();
        var id = (await client.ExecuteAsync("CLUSTER", "MYID")).Trim('"');

        Assert.Matches("^[0-9a-f]{40}$", id);
        Assert.Equal($"[[:0, :16383, [\"db1\", :7000, \"{id}\", []]]]", await client.ExecuteAsync("CLUSTER", "SLOTS"));
        Assert.Matches($"{id} db1:7000@0 myself,master - 0 0 0 connected 0-16383", await client.ExecuteAsync("CLUSTER", "NODES"));
        Assert.Matches(":0, :16383.*:7000.*master.*online", await client.ExecuteAsync("CLUSTER", "SHARDS"));
        Assert.Matches("cluster_state:ok.*cluster_size:1", await client.ExecuteAsync("CLUSTER", "INFO"));
        Assert.Equal(":12182", await client.ExecuteAsync("CLUSTER", "KEYSLOT", "a{foo}"));
        Assert.Matches("\"mode\", \"cluster\"", await client.ExecuteAsync("HELLO"));
        Assert.Matches("redis_mode:cluster.*cluster_enabled:1", await client.ExecuteAsync("INFO"));
        Assert.Matches("pubsub.*:1, :1, :1", await client.ExecuteAsync("COMMAND", "INFO", "SPUBLISH"));
        Assert.Equal(["+OK", "+OK"], await client.PipelineAsync(["ASKING"], ["MSET", "foo", "1", "bar", "2"]));
        Assert.Matches("^-ERR .*resp.cluster.listen", await standalone.ExecuteAsync("CLUSTER", "NODES"));
        Assert.Matches("redis_mode:standalone.*cluster_enabled:0", await standalone.ExecuteAsync("INFO"));
    }

    [Fact]
    public async Task PUBSUB_reports_only_the_local_subscriptions_so_that_the_sum_over_the_nodes_is_correct()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Listener, [2, 1]);
        await using RespTestClient subscriber = await ConnectAsync(cluster, 0),
            local = await ConnectAsync(cluster, 0),
            remote = await ConnectAsync(cluster, 1);
        await subscriber.PipelineAsync(["SUBSCRIBE", "c"], ["SSUBSCRIBE", "c"], ["PSUBSCRIBE", "p*"]);
        string[][] queries =
        [
            .. "NUMSUB c;SHARDNUMSUB c;NUMPAT;CHANNELS;SHARDCHANNELS".Split(';').Select(query => $"PUBSUB {query}".Split(' ')),
        ];

        Assert.Equal(["[\"c\", :1]", "[\"c\", :1]", ":1", "[\"c\"]", "[\"c\"]"], await local.PipelineAsync(queries));
        Assert.Equal(["[\"c\", :0]", "[\"c\", :0]", ":0", "[]", "[]"], await remote.PipelineAsync(queries));
    }

    [Fact]
    public async Task Stopped_member_is_listed_as_failed_until_it_is_removed()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Listener, []);
        await using var client = await ConnectAsync(cluster, 0);
        var port = GetPort(cluster, 3);
        await UntilAsync(async () => Regex.Count(await ListAsync("NODES"), " connected") == 4, () => "A member is missing.");

        await cluster.CrashAsync(3);
        await UntilAsync(async () => Regex.IsMatch(await ListAsync("NODES"), "fail"), () => "No member has failed.");
        Assert.Matches($":{port}@0 slave,fail [0-9a-f]{{40}} 0 0 0 disconnected", await ListAsync("NODES"));
        Assert.Matches($":{port},[^]]*\"replica\"[^]]*\"fail\"", await ListAsync("SHARDS"));
        Assert.Matches("cluster_known_nodes:4", await ListAsync("INFO"));
        Assert.DoesNotMatch($":{port},", await ListAsync("SLOTS"));

        await cluster.ChangeMembersAsync(0, new MemberRequest(MembershipCommand.Remove, cluster.GetEndpoint(3), "", 0));
        await UntilAsync(async () => !Regex.IsMatch(await ListAsync("NODES"), $":{port}@"), () => "The member is still listed.");

        Task<string> ListAsync(string subcommand) => client.ExecuteAsync("CLUSTER", subcommand);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Each_cell_lists_its_own_keys_and_redirects_to_the_primary_of_the_other()
    {
        var settings = $"{TestCells.FastMoves}\n{Listener}\nfirecloud.resp.listen = \"127.0.0.1:0\"";
        await using var cluster = await InProcessCluster.StartAsync(settings: settings, spares: 4);
        await cluster.AddCellAsync(1);
        foreach (var node in cluster.RunningNodes)
            await cluster.StartRespServerAsync(node);
        await using RespTestClient first = await ConnectAsync(cluster, 0),
            second = await ConnectAsync(cluster, 4),
            standalone = await cluster.ConnectAsync();
        string[] keys = [.. Enumerable.Range(10, 60).Select(i => $"k{i}")];
        await standalone.PipelineAsync([.. keys.Select(key => new[] { "SET", key, "v" })]);
        await UntilRedirectedAsync(second, "foo", cluster, 0);
        await AssertListsAsync(second, []);

        await cluster.StartMoveAsync(new ShardMove(0, 1, [.. Enumerable.Range(128, 64)]));
        await cluster.UntilMovesFinishedAsync();
        await UntilRedirectedAsync(first, "foo", cluster, 4);

        var slots = await first.ExecuteAsync("CLUSTER", "SLOTS");
        Assert.Matches($":0, :8191, .*:8192, :12287, .\"127.0.0.1\", :{GetPort(cluster, 4)},.*:12288, :16383", slots);
        Assert.Equal(slots, await second.ExecuteAsync("CLUSTER", "SLOTS"));
        var aborted = await first.PipelineAsync(["MULTI"], ["SET", "bar", "v"], ["SET", "foo", "v"], ["EXEC"], ["GET", "bar"]);
        Assert.Matches("QUEUED -MOVED 12182 .* -EXECABORT .* nil$", string.Join(' ', aborted));
        Assert.Equal("[nil]", (await first.PipelineAsync(["WATCH", "foo"], ["MULTI"], ["GET", "bar"], ["EXEC"]))[^1]);
        var moved = Array.FindAll(keys, key => new Key(key).Shard(256) is >= 128 and < 192);
        await AssertListsAsync(first, [.. keys.Except(moved)]);
        await AssertListsAsync(second, moved);
        Assert.Equal(
            ["-ERR SELECT is not allowed in cluster mode", "+OK"],
            await first.PipelineAsync(["SELECT", "1"], ["SELECT", "0"])
        );
        Assert.Equal("+OK", await first.ExecuteAsync("FLUSHDB"));
        await AssertListsAsync(standalone, moved);

        var stoppedPort = GetPort(cluster, 4);
        await cluster.CrashAsync(4);
        await UntilRedirectedAsync(first, "foo", cluster, 5);
        // The primary changes when the node is suspected, but the node has failed only when it is unreachable.
        await UntilAsync(
            async () => Regex.IsMatch(await first.ExecuteAsync("CLUSTER", "NODES"), $":{stoppedPort}@0 slave,fail "),
            () => "The stopped node is not listed as failed."
        );
    }

    [Fact]
    public async Task Shard_channels_are_separate_from_channels_and_limited_to_the_prefixes_of_the_user()
    {
        var hash = ScriptServerFixture.Hash;
        var users = $"firecloud.security.users = [\"app {hash} write app:\", \"all {hash} read\"]";
        await using var cluster = await InProcessCluster.StartWithRespAsync("", users, [1]);
        await using RespTestClient publisher = await cluster.ConnectAsync(),
            sharded = await cluster.ConnectAsync(),
            other = await cluster.ConnectAsync();
        foreach (var (client, user) in new[] { (publisher, "app"), (sharded, "app"), (other, "all") })
            await client.ExecuteAsync("AUTH", user, ScriptServerFixture.Password);
        await sharded.ExecuteAsync("SSUBSCRIBE", "app:c");
        Assert.Equal("[]", await other.ExecuteAsync("PUBSUB", "CHANNELS"));
        await other.ExecuteAsync("PSUBSCRIBE", "*");

        Assert.Equal(":1", await publisher.ExecuteAsync("SPUBLISH", "app:c", "1"));
        Assert.Equal(":0", await publisher.ExecuteAsync("PUBLISH", "app:c", "2"));
        Assert.Equal(":1", await publisher.ExecuteAsync("EVAL", "return redis.call('spublish', 'app:c', '3')", "0"));

        Assert.Equal("[\"smessage\", \"app:c\", \"1\"]", await sharded.ReadAsync());
        Assert.Equal("[\"smessage\", \"app:c\", \"3\"]", await sharded.ReadAsync());
        Assert.Equal("[\"pmessage\", \"*\", \"app:c\", \"2\"]", await other.ReadAsync());
        Assert.Equal("[\"app:c\"]", await publisher.ExecuteAsync("PUBSUB", "SHARDCHANNELS", "app:*"));
        Assert.Equal("[\"app:c\", :1]", await publisher.ExecuteAsync("PUBSUB", "SHARDNUMSUB", "app:c"));
        Assert.Matches("^-NOPERM", await publisher.ExecuteAsync("SPUBLISH", "c", "m"));
        Assert.Matches("^-NOPERM", await sharded.ExecuteAsync("SSUBSCRIBE", "c"));
    }

    private static int GetPort(InProcessCluster cluster, int node) => cluster.Resp(node).ClusterAddress!.Port;

    private static Task<RespTestClient> ConnectAsync(InProcessCluster cluster, int node) =>
        RespTestClient.ConnectAsync(GetPort(cluster, node));

    private static Task UntilRedirectedAsync(RespTestClient client, string key, InProcessCluster cluster, int node) =>
        UntilAsync(
            async () =>
                await client.ExecuteAsync("GET", key) == $"-MOVED {new Key(key).HashSlot} 127.0.0.1:{GetPort(cluster, node)}",
            () => $"The client was not redirected to node {node}."
        );

    private static async Task AssertListsAsync(RespTestClient client, string[] keys)
    {
        Assert.Equal(keys, FindKeys(await client.ExecuteAsync("KEYS", "*")));
        Assert.Equal($":{keys.Length}", await client.ExecuteAsync("DBSIZE"));
        Assert.Contains((await client.ExecuteAsync("RANDOMKEY")).Trim('"'), keys.DefaultIfEmpty("nil"));
        foreach (var pattern in (string[])["*", "k*"])
        {
            List<string> found = [];
            var cursor = "0";
            do
            {
                var page = await client.ExecuteAsync("SCAN", cursor, "MATCH", pattern);
                cursor = page.Split('"')[1];
                found.AddRange(FindKeys(page));
            } while (cursor != "0");
            Assert.Equal(keys, found.Order(StringComparer.Ordinal));
        }

        static IEnumerable<string> FindKeys(string response) => Regex.Matches(response, "k[0-9]+").Select(match => match.Value);
    }
}
