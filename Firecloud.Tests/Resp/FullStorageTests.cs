using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests which commands a cluster accepts while its storage is full.</summary>
public sealed class FullStorageTests
{
    private const string Settings = "firecloud.storage.memory-limit = 1 MiB";

    [Fact]
    public async Task Full_cluster_accepts_the_commands_that_shrink_a_collection_and_refuses_the_others()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1]);
        await using var client = await cluster.ConnectAsync();
        string[] names = [.. Enumerable.Range(0, 2000).Select(i => $"{i:D20}")];
        await client.ExecuteAsync(["RPUSH", "list", .. names]);
        await client.ExecuteAsync(["SADD", "large", .. names]);
        await client.ExecuteAsync("SADD", "small", "a", "b", "c", "d");
        await client.ExecuteAsync("HSET", "hash", "a", "1", "b", "2");
        await FillAsync(cluster);

        const string Removals =
            "LPOP list;LREM list 1 00000000000000001000;LTRIM list 0 1500;BRPOP list 1;RPOPLPUSH list taken;SPOP large;"
            + "SREM large 00000000000000000007;SPOP small;HDEL hash a;EXPIRE hash 600;EXPIRE list 600;"
            + "EVAL redis.call('SPOP',KEYS[1]) 1 small";
        foreach (var command in Removals.Split(';'))
            Assert.DoesNotMatch("^-", await client.ExecuteAsync(command.Split(' ')));
        foreach (
            var command in "RPUSH list x;LSET list 0 00000000000000000000x;SADD large x;SADD small x;HSET hash c 3".Split(';')
        )
            Assert.Matches("^-DISKFULL ", await client.ExecuteAsync(command.Split(' ')));
        var mixed = await client.PipelineAsync(["LPOP", "list"], ["RPUSH", "list", new string('x', 100)]);
        Assert.Equal([false, true], mixed.Select(reply => reply.StartsWith("-DISKFULL", StringComparison.Ordinal)));
        Assert.Equal(":1498", await client.ExecuteAsync("LLEN", "list"));
    }

    [Fact]
    public async Task Full_queue_drains_although_its_fetch_script_stores_more_than_it_removes()
    {
        const string Fetch = "return redis.call('ZADD', KEYS[2], 1, redis.call('LPOP', KEYS[1]) .. ':attempt-1')";
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1]);
        await using var client = await cluster.ConnectAsync();
        string[] jobs = [.. Enumerable.Range(0, 20).Select(i => $"{i:D500}")];
        await client.ExecuteAsync(["RPUSH", "queue", "first", .. jobs]);
        await FillAsync(cluster);

        var mixed = await client.PipelineAsync(["LPOP", "queue"], ["SET", "other", jobs[0]]);
        Assert.Matches("^-DISKFULL ", mixed[1]);
        foreach (var job in jobs)
        {
            Assert.Equal(":1", await client.ExecuteAsync("EVAL", Fetch, "2", "queue", "reserved"));
            Assert.Equal(":1", await client.ExecuteAsync("ZREM", "reserved", $"{job}:attempt-1"));
        }
    }

    [Fact]
    public async Task Full_cluster_lets_consumers_drain_a_stream_but_refuses_new_entries()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1]);
        await using var client = await cluster.ConnectAsync();
        await client.PipelineAsync([.. Enumerable.Range(1, 400).Select(i => $"XADD s {i} n {i:D40}".Split(' '))]);
        await client.ExecuteAsync("RPUSH", "wait", "1", "2");
        await FillAsync(cluster);

        const string Accepted =
            "XGROUP CREATE s g 0;XREADGROUP GROUP g a STREAMS s >;XCLAIM s g other 0 1;XAUTOCLAIM s g third 0 0 COUNT 5;"
            + "XACK s g 1;XDEL s 1;XTRIM s MAXLEN 10;"
            + "EVAL redis.call('XADD','events','*','id',redis.call('RPOPLPUSH','wait','active')) 0;"
            + "EVAL redis.call('XADD','events','*','done',redis.call('XACK','s','g','2')) 0";
        var refused =
            $"XADD s * a b;XADD s MAXLEN 10 * a {1:D100};XGROUP CREATE new g 0 MKSTREAM;"
            + "EVAL redis.call('XADD','s','*','a','b')redis.call('XGROUP','CREATE','s','h','0') 0;"
            + "EVAL redis.call('SET','k',redis.call('XGROUP','CREATECONSUMER','s','g','c')) 0";
        foreach (var command in Accepted.Split(';'))
            Assert.DoesNotMatch("^-", await client.ExecuteAsync(command.Split(' ')));
        foreach (var command in refused.Split(';'))
            Assert.Matches("^-DISKFULL ", await client.ExecuteAsync(command.Split(' ')));
    }

    [Fact, Trait("Category", "Soak")]
    public async Task Full_cluster_refuses_new_consumers_when_they_have_spent_the_budget()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1]);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("XGROUP", "CREATE", "s", "g", "0", "MKSTREAM");
        await FillAsync(cluster);

        const string AddConsumers = "for i = 1, 200 do redis.call('XGROUP', 'CREATECONSUMER', KEYS[1], 'g', i .. ARGV[1]) end";
        var reply = "";
        for (var i = 0; i < 200 && !reply.StartsWith("-DISKFULL", StringComparison.Ordinal); i++)
            reply = await client.ExecuteAsync("EVAL", AddConsumers, "1", "s", $"{i}".PadLeft(500));

        Assert.Matches("^-DISKFULL ", reply);
        Assert.Equal(":1", await client.ExecuteAsync("DEL", "s"));
    }

    [Fact]
    public async Task Refusal_names_an_absent_member_and_the_command_that_frees_the_space()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1, 1, 1]);
        await using var client = await cluster.ConnectAsync();
        await cluster.CrashAsync(2);
        await cluster.UntilUnreachableAsync(2);
        await FillAsync(cluster);

        var refusal = await client.ExecuteAsync("SET", "k", "v");

        Assert.Contains($"'firecloud member remove {cluster.GetEndpoint(2)}'", refusal, StringComparison.Ordinal);
    }

    private static async Task FillAsync(InProcessCluster cluster)
    {
        await cluster.PutAsync(0, "filler", new string('v', 1 << 20));
        await cluster.UntilAsync(0, status => status.Members.All(member => member.Full || !member.Reachable));
    }
}
