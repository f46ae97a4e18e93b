using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Protocol.Watch;
using Firecloud.Protocol.Wire;
using Firecloud.Server.Kv739;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport;
using Xunit;
using Xunit.Abstractions;
using Operation = Firecloud.TestSupport.Checker.Operation;

namespace Firecloud.Tests.Cells;

/// <summary>
/// Uses every client protocol while cells are added, fail and are removed. Each test covers several steps, because starting two
/// cells takes most of its time.
/// </summary>
public sealed class CellClientTests(ITestOutputHelper output)
{
    private const int Shards = 256;
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(20);
    private static readonly WatchOptions OnlyChanges = new() { OnlyChanges = true };

    // The shards that the tests move. They exclude the shard of the configuration key, which cannot move.
    private static readonly int[] MovedShards =
    [
        .. Enumerable.Range(0, Shards / 2).Where(shard => shard != ConfigurationRecord.Key.Shard(Shards)),
    ];

    [Fact]
    public async Task Watches_locks_and_servers_continue_when_a_cluster_gets_its_second_cell()
    {
        const string Servers = "firecloud { resp.listen = \"127.0.0.1:0\", http.listen = \"127.0.0.1:0\" }";
        await using var cluster = await InProcessCluster.StartAsync(settings: $"{TestCells.FastMoves}\n{Servers}", spares: 4);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        await using var embedded = FirecloudClient.For(cluster.System(2));
        var (staying, moving, recorder) = (FindKey("k", isMoved: false), FindKey("k", isMoved: true), new HistoryRecorder());
        await Task.WhenAll(Enumerable.Range(0, 50).Select(i => client.PutAsync($"idle {i}", "v")));
        await using RecordedWatch remote = new(client.WatchAsync("w"), recorder),
            local = new(embedded.WatchAsync("w"), recorder),
            idle = new(client.WatchAsync("idle", OnlyChanges)),
            stayingKey = new(client.WatchKeyAsync(staying)),
            movingKey = new(client.WatchKeyAsync(moving));
        await Task.WhenAll(new[] { remote, local, idle, stayingKey, movingKey }.Select(watch => watch.UntilCaughtUpAsync()));
        var lockName = FindName("lock", name => IsMoved(GetLockKey(name)));
        await using var held = await client.LockAsync(lockName, new LockOptions { Lease = TimeSpan.FromMinutes(5) });

        var values = await WriteDuringAsync(client, recorder, async () =>
        {
            await cluster.AddCellAsync(1);
            await MoveAsync(cluster, source: 0, target: 1);
        });

        foreach (var watch in new[] { remote, local })
        {
            // The end of the move can cause another gap, so the check uses the events that have ended the wait.
            WatchObservation[] observed = [];
            await watch.UntilAsync(
                () => !WatchChecker.FindMissedChanges(observed = watch.Observations, values).Any(),
                "all changes"
            );
            Assert.Empty(WatchChecker.Check(recorder.ToHistory(), observed, values));
        }
        await client.PutAsync(staying, "stayed");
        await client.PutAsync(moving, "moved");
        await Task.WhenAll(stayingKey.UntilValueAsync("stayed"), movingKey.UntilValueAsync("moved"));
        Assert.Equal([WatchEventKind.CaughtUp, WatchEventKind.Set], stayingKey.Events.Select(e => e.Kind));
        Assert.Contains(idle.Events, e => e.Kind == WatchEventKind.Gap);
        Assert.DoesNotContain(idle.Events, e => e.Kind is WatchEventKind.Set or WatchEventKind.Deleted);
        await AssertResumeAsync(client, staying, moving);
        await AssertServersAsync(cluster, staying, moving);

        // No lease renewal is due during the test, so the holder can detect the deletion of its lock only by watching the key.
        Assert.True(held.IsHeld);
        Assert.Null(await embedded.TryLockAsync(lockName));
        var deletion = Firecloud.Protocol.Model.Operation.Delete();
        await embedded.RunAsync(new StoreKey(GetLockKey(lockName).Bytes) { IsInternal = true }, deletion, Timeout, default);
        await Polling.UntilAsync(() => held.Lost.IsCancellationRequested, "the holder is notified", Timeout.TotalSeconds);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Client_uses_other_cells_when_the_cell_of_its_seed_is_empty_unreachable_or_replaced()
    {
        const string Secrets = $"""
            firecloud.security.secrets = ["{TestSecrets.Members}"]
            firecloud.security.client-secrets = ["{TestSecrets.Clients}"]
            """;
        await using var cluster = await InProcessCluster.StartAsync(
            settings: $"{TestCells.FastMoves}\n{Secrets}",
            host: "localhost",
            spares: 4
        );
        await cluster.AddCellAsync(1);
        var options = new FirecloudClientOptions { Secret = TestSecrets.Clients, OperationTimeout = Timeout };
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(5)], options);
        var (staying, moving) = (FindKey("k", isMoved: false), FindKey("k", isMoved: true));
        await client.PutAsync(moving, "listed");
        await using var watch = new RecordedWatch(client.WatchAsync("k"));
        await watch.UntilValueAsync("listed");
        await MoveAsync(cluster, source: 0, target: 1);
        await AssertServedAsync("two cells", moving);

        await AssertPublishedAsync(cluster, publisher: 2, subscriber: 7);
        await AssertMasterIsSuspectedAsync(cluster);
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Drain) { Cell = 1 });
        await MoveAsync(cluster, source: 1, target: 0);
        await cluster.UntilAsync(0, status => status.ScaleOut!.Cells.Count == 1);
        await Task.WhenAll(TestCells.GetNodes(1).Select(cluster.CrashAsync));
        await AssertServedAsync("removed", moving);

        // Cell 2 reuses the addresses of cell 1.
        var members = string.Join(", ", TestCells.GetNodes(1).Select(node => $"\"{cluster.GetEndpoint(node)}\""));
        foreach (var node in TestCells.GetNodes(1))
            cluster.StartNode(node, $"firecloud {{ advanced.cell = 2, node = {node % 4}, members = [{members}] }}");
        Member[] addresses = [.. TestCells.GetNodes(1).Select(node => cluster.Node(node).Address)];
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Add) { Members = addresses });
        await MoveAsync(cluster, source: 0, target: 2);
        await AssertServedAsync("reused", moving);
        await AssertPublishedAsync(cluster, publisher: 6, subscriber: 3);
        Assert.Equal(1, (await client.StatusAsync(cluster.GetEndpoint(5), Timeout)).Node);

        await using var stranded = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(5)], options);
        await stranded.GetAsync(staying);
        await UntilWatchIsSettledAsync(watch, client, "k", moving);
        await Task.WhenAll(TestCells.GetNodes(1).Select(cluster.CrashAsync));
        await client.PutAsync(staying, "one cell is down");
        await watch.UntilValueAsync("one cell is down");
        await using var keyWatch = new RecordedWatch(stranded.WatchKeyAsync(staying));
        await keyWatch.UntilValueAsync("one cell is down");
        await Polling.UntilAsync(() => stranded.Nodes.Membership.Cells!.Placement.Cell == 0, "the contacts belong to cell 0");

        async Task AssertServedAsync(string value, string key)
        {
            await client.PutAsync(key, value);
            await watch.UntilValueAsync(value);
            Assert.Equal(value, Assert.Single((await client.GetPageAsync(KeyRange.Prefix(key), limit: 1)).Entries).Value.Text);
            var counted = CountRequests(cluster);
            await client.GetAsync(key);
            await Polling.UntilAsync(() => CountRequests(cluster) > counted, "a node has received the client's report");
        }
    }

    private static long CountRequests(InProcessCluster cluster) =>
        cluster.RunningNodes.Sum(node => cluster.Node(node).Counters.ClientRequests);

    private static bool IsMoved(Key key) => MovedShards.Contains(key.Shard(Shards));

    private static Key GetLockKey(string name) => new(LockNames.ToKey(Make.Bytes(name)));

    private static string FindName(string prefix, Func<string, bool> predicate) =>
        Enumerable.Range(10, 90).Select(i => $"{prefix}{i}").First(predicate);

    private static string FindKey(string prefix, bool isMoved) => FindName(prefix, name => IsMoved(new Key(name)) == isMoved);

    private static async Task MoveAsync(InProcessCluster cluster, int source, int target)
    {
        await cluster.StartMoveAsync(new ShardMove(source, target, MovedShards));
        await cluster.UntilMovesFinishedAsync();
    }

    // Waits until the watch has processed the end of the last shard move, that is, until a resume token matches the final cluster
    // map.
    private static async Task UntilWatchIsSettledAsync(RecordedWatch watch, FirecloudClient client, string prefix, string key)
    {
        await Polling.UntilAsync(() => !client.Nodes.Map!.IsMoving(0), "the client knows that the move has ended");
        var expected = WatchedShards.GetFingerprints(client.Nodes.Map, new Key(key)).Keys.Single();
        var fingerprint = WatchedShards.GetFingerprint(client.Nodes.Map, expected, null);
        var request = new WatchRequest(Make.Bytes(prefix), 0, 0, null);
        await watch.UntilAsync(
            () => watch.Events.Any(e => WatchTokens.Parse(request, e.ResumeToken).Any(part => part.Fingerprint == fingerprint)),
            "the listing after the move"
        );
    }

    // Writes each key only twice, because a later write would hide a missed change. Returns the final values.
    private static async Task<Dictionary<string, string>> WriteDuringAsync(
        FirecloudClient client,
        HistoryRecorder recorder,
        Func<Task> action
    )
    {
        var (values, running) = (new Dictionary<string, string>(), action());
        for (var i = 0; !running.IsCompleted; i++)
        {
            var (key, value) = ($"w{i / 2}", $"{i}");
            var call = recorder.Call(Operation.Put(0, key, value));
            recorder.Return(call, Response.Written((await client.PutAsync(key, values[key] = value)).ToHistoryVersion()));
            await Task.Delay(2);
        }
        await running;
        return values;
    }

    private static async Task AssertResumeAsync(FirecloudClient client, string staying, string moving)
    {
        await Polling.UntilAsync(() => !client.Nodes.Map!.IsMoving(0), "the client knows that the move has ended");
        var caughtUp = await client.WatchAsync("k", OnlyChanges).FirstAsync().AsTask().WaitAsync(Timeout);
        await client.PutAsync(staying, "missed in cell 0");
        await client.PutAsync(moving, "missed in cell 1");
        await using var resumed = new RecordedWatch(client.WatchAsync("k", new() { ResumeAfter = caughtUp.ResumeToken }));
        await Task.WhenAll(resumed.UntilValueAsync("missed in cell 0"), resumed.UntilValueAsync("missed in cell 1"));
        await resumed.UntilCaughtUpAsync();
        var missed = resumed.Events.TakeWhile(e => e.Kind != WatchEventKind.CaughtUp).Select(e => e.Entry?.Text);
        Assert.Superset(new HashSet<string?> { "missed in cell 0", "missed in cell 1" }, missed.ToHashSet());
        Assert.All(resumed.Events, e => Assert.True(e.Kind is WatchEventKind.Set or WatchEventKind.CaughtUp, $"{e}"));
    }

    private static async Task AssertServersAsync(InProcessCluster cluster, string staying, string moving)
    {
        await cluster.StartRespServerAsync(1);
        await cluster.StartRespServerAsync(5);
        await using RespTestClient home = await cluster.ConnectAsync(1),
            other = await cluster.ConnectAsync(5),
            subscriber = await cluster.ConnectAsync(1);
        await subscriber.ExecuteAsync("SUBSCRIBE", "news");
        Assert.Matches("^:[01]$", await other.ExecuteAsync("PUBLISH", "news", "from cell 1"));
        Assert.Equal("[\"message\", \"news\", \"from cell 1\"]", await subscriber.ReadAsync());

        await subscriber.ExecuteAsync("SUBSCRIBE", $"__keyspace@0__:{moving}");
        var replies = await other.PipelineAsync(["MULTI"], ["SET", staying, "1"], ["SET", moving, "2"], ["EXEC"]);
        Assert.Equal("[+OK, +OK]", replies[^1]);
        Assert.EndsWith("\"set\"]", await subscriber.ReadAsync(), StringComparison.Ordinal);
        const string Script = "return redis.call('INCRBY', KEYS[2], redis.call('INCR', KEYS[1]))";
        Assert.Equal(":4", await home.ExecuteAsync("EVAL", Script, "2", staying, moving));

        var web = await cluster.StartWebServerAsync(6);
        using var http = new HttpClient { BaseAddress = new Uri($"http://{web.Address}") };
        Assert.Contains("2", await http.GetStringAsync($"/api/v1/keys/{staying}"), StringComparison.Ordinal);
        await using var server = await Kv739Server.StartAsync(cluster.System(3), cluster.Node(3));
        using var text = new TextProtocolClient();
        Assert.Equal("OK [1] [4]", await text.RequestAsync(cluster.Ports[3], $"PUT [{moving}] [5] [1]"));
    }

    private static async Task AssertPublishedAsync(InProcessCluster cluster, int publisher, int subscriber)
    {
        var delivered = new TaskCompletionSource<string>();
        cluster.Node(subscriber).SetSubscribers(DeliverAsync);
        cluster.Node(publisher).Publish(new Publication($"user {publisher}", [new ChannelMessage([1], [2])]));
        Assert.Equal($"user {publisher}", await delivered.Task.WaitAsync(Timeout));

        Task<int[]> DeliverAsync(string user, IReadOnlyList<ChannelMessage> messages, bool followsLoss)
        {
            delivered.TrySetResult(user);
            return Task.FromResult(new int[messages.Count]);
        }
    }

    // A partition looks like a paused process, because it causes no port-unreachable errors.
    private async Task AssertMasterIsSuspectedAsync(InProcessCluster cluster)
    {
        var (master, before) = (cluster.Node(4).Address, (await UdpTransport.GetStatisticsAsync(cluster.System(1)))!.Suspicions);
        await Polling.UntilAsync(IsMasterUsed, "the master is responsive");
        await cluster.PartitionAsync([1], [4]);
        var clock = Stopwatch.StartNew();
        await Polling.UntilAsync(() => !IsMasterUsed(), "the master is avoided");
        output.WriteLine($"The master of the other cell was avoided after {clock.ElapsedMilliseconds} ms.");
        Assert.True((await UdpTransport.GetStatisticsAsync(cluster.System(1)))!.Suspicions > before);
        await cluster.PartitionAsync([1], [4], heal: true);

        bool IsMasterUsed() => cluster.Node(1).Cells!.Responsive[1].Any(master.HasSameAddress);
    }
}
