using Akka.Actor;
using Akka.Configuration;
using Akka.Coordination;
using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Hosting;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests which commands a cluster accepts while its storage is full.</summary>
public sealed class FullStorageTests
{
    private const string Settings = "firecloud.storage.memory-limit = 1 MiB\nfirecloud.limits.value = 8 MiB";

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

    [Theory, InlineData(1), InlineData(4)]
    public async Task Removals_and_named_locks_work_after_the_budget_for_growth_is_spent(int nodes)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, nodes == 1 ? [1] : []);
        await using var client = await cluster.ConnectAsync(nodes - 1);
        await client.PipelineAsync([.. Enumerable.Range(1, 400).Select(i => $"XADD s {i} n {i:D40}".Split(' '))]);
        const string Setup =
            "XGROUP CREATE s g 0;XREADGROUP GROUP g a COUNT 9 STREAMS s >;RPUSH list a b c d;HSET hash a 1 b 2 c 3;ZADD z 1 a 2 b 3 c";
        await client.PipelineAsync([.. Setup.Split(';').Select(command => command.Split(' '))]);
        await SpendGrowthBudgetAsync(cluster);

        const string Refused =
            "XREADGROUP GROUP g a STREAMS s >;XCLAIM s g b 0 1;XGROUP CREATECONSUMER s g c;RPOPLPUSH list taken;EXPIRE hash 600;"
            + "EVAL redis.call('ZADD','z',1,redis.call('LPOP','list')..':attempt') 0";
        const string Accepted =
            "XACK s g 1;XACK s g 1;XDEL s 2;XDEL s 2;XAUTOCLAIM s g a 999999 0;XTRIM s MAXLEN 300;XTRIM s MAXLEN 300;LPOP list;"
            + "LTRIM list 0 9;LREM list 0 absent;HDEL hash a;ZREM z a;ZREMRANGEBYSCORE z 2 2;"
            + "EVAL redis.call('HDEL','hash',redis.call('LPOP','list')) 0;XGROUP DELCONSUMER s g a;XTRIM s MAXLEN 0;"
            + "XGROUP DESTROY s g;DEL s z;FIRECLOUD.LOCK leader a 60000;FIRECLOUD.RENEW leader a 60000;FIRECLOUD.UNLOCK leader a";
        foreach (var command in Refused.Split(';'))
            Assert.Matches("^-DISKFULL ", await client.ExecuteAsync(command.Split(' ')));
        foreach (var command in Accepted.Split(';'))
            Assert.DoesNotMatch("^-", $"{await client.ExecuteAsync(command.Split(' '))} for {command}");
    }

    [Fact]
    public async Task Refused_deliveries_store_no_pages()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1]);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("EVAL", "for i = 1, 500 do redis.call('XADD', 's', i, 'n', i) end", "0");
        await client.ExecuteAsync("XGROUP", "CREATE", "s", "g", "0");
        await SpendGrowthBudgetAsync(cluster);
        var sizeBytes = await GetSizeAsync();

        var reply = await client.ExecuteAsync("XREADGROUP", "GROUP", "g", new string('c', 200), "STREAMS", "s", ">");

        Assert.Matches("^-DISKFULL ", reply);
        Assert.InRange(await GetSizeAsync(), 0, sizeBytes + 10_000);

        // Waits for a fresh size. The node replaces its store status after each space check.
        async Task<long> GetSizeAsync()
        {
            var previous = cluster.Node(0).Counters.Store;
            await Polling.UntilAsync(() => !ReferenceEquals(previous, cluster.Node(0).Counters.Store));
            return cluster.Node(0).Counters.Store!.SizeBytes;
        }
    }

    [Fact]
    public async Task Owner_refuses_a_growing_commit_of_a_client_that_does_not_know_the_budget()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        await client.HashSetAsync("hash", "field", new string('v', 100));
        await SpendGrowthBudgetAsync(cluster);

        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() => MoveAsync(bytes: 1000));
        Assert.Equal(RefusalReason.DiskFull, refusal.Reason);
        await MoveAsync(bytes: 10);

        Task MoveAsync(int bytes) =>
            client.TransactAsync(transaction =>
            {
                transaction.Delete("hash");
                transaction.Put("copy", new string('v', bytes));
                return Task.CompletedTask;
            });
    }

    [Fact]
    public async Task Removal_works_after_one_large_value_has_taken_the_store_far_beyond_its_limit()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1]);
        await using var client = await cluster.ConnectAsync();
        await client.ExecuteAsync("RPUSH", "list", "a", "b");

        await FillAsync(cluster, bytes: 8 << 20);

        Assert.DoesNotMatch("^-", await client.ExecuteAsync("LPOP", "list"));
    }

    [Fact]
    public async Task Application_elects_a_leader_and_invalidates_its_cache_after_the_budget_for_growth_is_spent()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Settings, [1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        var services = new ServiceCollection().AddSingleton<IFirecloudClient>(client);
        services.AddFirecloudHybridCache("cache:");
        services.AddHybridCache();
        await using var provider = services.BuildServiceProvider();
        var cache = provider.GetRequiredService<HybridCache>();
        var distributed = new FirecloudCache(client, "cache:", TimeProvider.System);
        await cache.SetAsync("stored", "old");
        await distributed.SetStringAsync("plain", "old");
        await SpendGrowthBudgetAsync(cluster);

        await using var leadership = await client.LockAsync("leader");
        var timeouts = new TimeoutSettings(TimeSpan.FromSeconds(5), TimeSpan.FromSeconds(60), TimeSpan.FromSeconds(20));
        using var lease = new FirecloudLease(
            new("lease", "owner", timeouts, Config.Empty),
            (ExtendedActorSystem)cluster.System(0)
        );
        await cache.RemoveAsync("stored");
        await cache.RemoveAsync("absent");
        await cache.RemoveByTagAsync("tag");
        await distributed.RemoveAsync("plain");

        Assert.True(await lease.Acquire());
        Assert.Null(await distributed.GetAsync("stored"));
        Assert.Null(await distributed.GetAsync("plain"));
        Assert.NotNull(await distributed.GetAsync(HybridCacheStorage.TagKeyPrefix + "tag"));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => distributed.SetStringAsync("new", "v"));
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

    // The stores exceed their limit by almost 2 MiB, which is half of the budget for values.
    private static async Task SpendGrowthBudgetAsync(InProcessCluster cluster)
    {
        await cluster.PutAsync(0, "ballast", new string('v', 850 << 10));
        await FillAsync(cluster, bytes: 2 << 20);
        await Polling.UntilAsync(() => cluster.RunningNodes.All(node => cluster.Node(node).CellSpace.GrowthBudgetBytes == 0));
    }

    private static async Task FillAsync(InProcessCluster cluster, int bytes = 1 << 20)
    {
        await cluster.PutAsync(0, "filler", new string('v', bytes));
        await cluster.UntilAsync(0, status => status.Members.All(member => member.Full || !member.Reachable));
    }
}
