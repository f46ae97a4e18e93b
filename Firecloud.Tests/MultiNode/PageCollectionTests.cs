using System.Diagnostics;
using System.Globalization;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Tests the garbage collection of B-tree pages, which store large collections, in a running cluster.</summary>
public sealed class PageCollectionTests(ITestOutputHelper output)
    : MultiNodeTestKit(output, """firecloud.resp { listen = "127.0.0.1:0", allow-flushall = on }""")
{
    private const string SmallPages = $"{TestCells.FastMoves}\n{FastAntiEntropy}\nfirecloud.limits.value = 512 B";

    [Fact]
    public async Task BTree_pages_are_deleted_once_their_collection_is_gone_and_a_crashed_backup_has_lost_its_lease()
    {
        await StartClusterAsync(SmallPages, onDisk: true);
        await using var redis = await ConnectAsync(1);
        string[][] replacements =
        [
            ["DEL", "a"],
            ["SET", "b", "v"],
            ["PEXPIRE", "c", "1"],
            ["FLUSHALL"],
        ];
        await redis.PipelineAsync([.. "abcd".Select(key => Push($"{key}", 100))]);
        var backups = TransactionKeys.ForBackupList(
            new Key("a").Shard(Cluster.Node(0).Configuration.Shards),
            Cluster.Node(0).Configuration.Shards
        );
        var registration = new Phase([(backups, Put("crashed").WithExpiryOf(0, leaseMs: 1))], TimeoutMs);
        await LocalClient(1).Transactions.RunAsync([registration], null, CancellationToken.None);
        await AwaitAllStatusesAsync(status => status.Counters["storedKeys"] is >= 4 and < 100);

        await redis.PipelineAsync(replacements);

        await CollectUntilAsync(counters => counters.Records == counters.Keys);
        await EventuallyAsync(() => Assert.InRange(Sum(counters => counters.PagesDeleted), 400, long.MaxValue));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task BTree_and_its_garbage_pages_survive_a_recovery_and_a_move_to_another_cell()
    {
        await StartClusterAsync(SmallPages, spares: 4);
        await Cluster.AddCellAsync(1);
        await using var redis = await ConnectAsync(1);
        await redis.ExecuteAsync(Push("q", 200));
        Assert.Equal("+OK", await redis.ExecuteAsync("LTRIM", "q", "50", "-1"));
        var elements = await redis.ExecuteAsync("LRANGE", "q", "0", "-1");
        await CrashAsync(3);
        Start(3);
        await AwaitStatusAsync(3, status => status.State == "voting" && Cluster.Node(3).Counters.Records > 150);

        await Cluster.StartMoveAsync(new(0, 1, [new Key("q").Shard(Cluster.Node(0).Configuration.Shards)]));
        await Cluster.UntilMovesFinishedAsync();
        await EventuallyAsync(() => Assert.Equal(Cluster.Node(3).Counters.Keys, Cluster.Node(3).Counters.Records));

        var live = await CountLivePagesAsync("q");
        await CollectUntilAsync(counters => counters.Records == counters.Keys || counters.Records == counters.Keys + live);
        await using var uncached = await ConnectAsync(2);
        Assert.Equal(elements, await uncached.ExecuteAsync("LRANGE", "q", "0", "-1"));
    }

    [Fact]
    public async Task Deleting_a_large_collection_frees_space_when_the_stores_are_full()
    {
        await StartClusterAsync($"{FastAntiEntropy}\nfirecloud.storage.memory-limit = 1 MiB");
        await using var redis = await ConnectAsync(0);
        Assert.Equal(":3000", await redis.ExecuteAsync(Push("q", 3000)));
        await PutAsync(0, "filler", new string('v', 850_000));
        await AwaitAllStatusesAsync(status => status.Members.All(member => member.Full));

        Assert.Equal(":1", await redis.ExecuteAsync("DEL", "q"));

        await CollectUntilAsync(counters => !counters.Store!.Full);
    }

    [Fact, Trait("Category", "Soak")]
    public async Task List_pushes_and_pops_leak_no_BTree_pages_and_do_not_make_later_pops_more_expensive()
    {
        var seconds = int.Parse(
            Environment.GetEnvironmentVariable("FIRECLOUD_QUEUE_SECONDS") ?? "600",
            CultureInfo.InvariantCulture
        );
        await StartClusterAsync(onDisk: true);
        await using var redis = await ConnectAsync(1);
        for (var i = 0; i < 100; i++)
            await redis.ExecuteAsync(Push("q", 1000));
        var before = await MeasurePopsAsync(redis);

        var (clock, peak) = (Stopwatch.StartNew(), 0L);
        var traffic = Task.WhenAll(
            Enumerable.Range(0, 32).Select(_ => PushAndPopAsync(() => clock.Elapsed.TotalSeconds < seconds))
        );
        while (!await traffic.EndsWithinAsync(TimeSpan.FromMilliseconds(100)))
            peak = Math.Max(peak, Cluster.Node(0).Counters.GarbagePages);
        var (pops, live) = ((await traffic).Sum(), await CountLivePagesAsync("q"));
        clock.Restart();
        await AwaitAssertAsync(() => Assert.Equal(4 * live, Sum(c => c.Records - c.Keys)), TimeSpan.FromMinutes(2));

        Output.WriteLine(
            $"{pops} pops, {Sum(c => c.PagesDeleted)} deleted pages, {live} live pages, at most {peak} garbage pages."
        );
        Output.WriteLine($"The last tombstone of a page was purged after {clock.Elapsed.TotalSeconds:F0} s.");
        Assert.InRange(peak, 1, 50_000);
        Assert.InRange(await MeasurePopsAsync(redis), 1, 1.1 * before);
    }

    private static string[] Push(string key, int count) =>
        ["RPUSH", key, .. Enumerable.Range(0, count).Select(i => $"{i}".PadRight(100, '.'))];

    private async Task<RespTestClient> ConnectAsync(int node)
    {
        await Cluster.StartRespServerAsync(node);
        return await Cluster.ConnectAsync(node);
    }

    private long Sum(Func<NodeCounters, long> select) => LiveNodes.Sum(node => select(Cluster.Node(node).Counters));

    private async Task<long> CountLivePagesAsync(string key) =>
        TreeRoot.Decode(ValueKind.List, (await ExpectDoneAsync(1, key, Operation.Get)).Value!).PageCount;

    private Task CollectUntilAsync(Predicate<NodeCounters> condition) =>
        EventuallyAsync(() =>
        {
            Array.ForEach(LiveNodes, node => NodeActor(node, ActorNames.PageCollector).Tell(Tick.Instance));
            Assert.All(LiveNodes, node => Assert.True(condition(Cluster.Node(node).Counters)));
        });

    private async Task<long> PushAndPopAsync(Func<bool> continues)
    {
        await using var redis = await Cluster.ConnectAsync(1);
        var pops = 0L;
        for (; continues(); pops += 10)
            Assert.DoesNotContain(await redis.PipelineAsync(Push("q", 10), ["LPOP", "q", "10"]), reply => reply[0] == '-');
        return pops;
    }

    // Returns the number of requests per pop. Node 1 owns no shard, so it sends no requests for garbage collection.
    private async Task<double> MeasurePopsAsync(RespTestClient redis)
    {
        const int Pops = 1000;
        var (clock, before) = (Stopwatch.StartNew(), Cluster.Node(1).Counters.RequestsSubmitted);
        for (var i = 0; i < Pops; i++)
            Assert.EndsWith(".\"", await redis.ExecuteAsync("LPOP", "q"), StringComparison.Ordinal);
        var requests = (double)(Cluster.Node(1).Counters.RequestsSubmitted - before) / Pops;
        Output.WriteLine($"A pop takes {requests:F2} requests and {clock.Elapsed.TotalMilliseconds / Pops:F2} ms.");
        return requests;
    }
}
