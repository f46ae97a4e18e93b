using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests that keyspace events, DBSIZE and INFO exclude internal keys.</summary>
public sealed class KeyspaceTests
{
    [Fact]
    public async Task DBSIZE_and_INFO_exclude_internal_keys_and_reflect_each_write_immediately()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1, 1, 1);
        await using var client = await cluster.ConnectAsync(0);
        await using var other = await cluster.ConnectAsync(2);
        await client.ExecuteAsync("DEL", "absent", "missing");
        Assert.DoesNotMatch("^-", await client.ExecuteAsync("FIRECLOUD.LOCK", "job", "me", "60000"));
        for (var round = 0; round < 5; round++)
        {
            Assert.Equal(":0", await other.ExecuteAsync("DBSIZE"));
            Assert.DoesNotContain("db0", await other.ExecuteAsync("INFO", "keyspace"), StringComparison.Ordinal);
            var responses = await client.PipelineAsync(["MSET", "a", "1", "b", "2"], ["DBSIZE"], ["SETEX", "c", "600", "3"]);
            Assert.Equal(":2", responses[1]);
            Assert.Contains("db0:keys=3,expires=1", await other.ExecuteAsync("INFO", "keyspace"), StringComparison.Ordinal);
            await client.ExecuteAsync("DEL", "a", "b", "c");
        }
    }

    [Theory]
    [InlineData(1, 1)]
    [InlineData(4096, 4097)]
    public async Task DBSIZE_lists_few_keys_but_uses_the_highest_count_of_many_if_the_replicas_disagree(int kept, int expected)
    {
        const string NoRepair = "firecloud.advanced.anti-entropy-interval = 1 h";
        await using var cluster = await InProcessCluster.StartWithRespAsync("", NoRepair, [1, 1]);
        await using var client = await cluster.ConnectAsync(0);
        await client.PipelineAsync([.. Enumerable.Range(0, kept).Select(string[] (i) => ["SET", $"kept{i}", "v"])]);
        await client.ExecuteAsync("SET", "deleted", "v");
        var (key, tombstone) = (new Key("deleted"), Make.BlindWriteRecord(Make.Version(Ballot.MaxRound / 4, 1, node: 1), null));
        var shard = key.Shard(cluster.Node(1).Configuration.Shards);
        var delete = new ReplicaItem(ReplicaOperation.Accept, 1, shard, tombstone.Version.Ballot, key, tombstone);
        // Take over the commit log before sending the delete, as a real coordinator would.
        var takeover = new ReplicaItem(ReplicaOperation.Confirm, 2, LogSlots.Shard, delete.Ballot, default, null);
        var request = new ReplicaRequest(1, Epochs.First, 1, [takeover, delete]);
        cluster.System(1).ActorSelection("/user/firecloud/replica").Tell(request);
        await cluster.UntilAsync(1, status => status.Counters["tombstones"] > 0);

        Assert.Equal($":{expected}", await client.ExecuteAsync("DBSIZE"));
        Assert.Equal("nil", await client.ExecuteAsync("GET", "deleted"));
        Assert.Equal($":{kept}", await client.ExecuteAsync("DBSIZE"));
    }

    [Fact]
    public async Task Keyspace_events_omit_the_keys_that_did_not_change()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1, 1, 1);
        await using var client = await cluster.ConnectAsync(0);
        await using var subscriber = await cluster.ConnectAsync(1);
        await client.ExecuteAsync("SET", "kept", "v");
        await client.ExecuteAsync("SET", "deleted", "v");
        await client.ExecuteAsync("DEL", "deleted");
        await subscriber.ExecuteAsync("PSUBSCRIBE", "__keyspace@0__:*");

        const string Commands = "DEL a;DEL b c deleted;MULTI;DEL d;SETNX kept w;GETDEL deleted;SINTERSTORE e f;EXEC";
        for (var round = 0; round < 5; round++)
        {
            await client.PipelineAsync([.. Commands.Split(';').Select(command => command.Split(' '))]);
            await client.ExecuteAsync("MGET", "a", "b", "c", "d", "e", "kept", "deleted");
            await client.ExecuteAsync("SET", $"marker{round}", "v");
            Assert.EndsWith($":marker{round}\", \"set\"]", await subscriber.ReadAsync(), StringComparison.Ordinal);
        }
        await client.ExecuteAsync("DEL", "a", "kept");
        Assert.EndsWith(":kept\", \"del\"]", await subscriber.ReadAsync(), StringComparison.Ordinal);
    }
}
