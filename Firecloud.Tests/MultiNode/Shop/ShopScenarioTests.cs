using System.Runtime.CompilerServices;
using Akka.Actor;
using Akka.Cluster;
using Akka.Cluster.Sharding;
using Akka.Hosting;
using Akka.Persistence.Query;
using Akka.Streams;
using Akka.Streams.Dsl;
using Firecloud.Common.Settings;
using Firecloud.Host.Backup;
using Firecloud.Hosting;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport.Management;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode.Shop;

/// <summary>Runs a sharded, event-sourced service under faults, as described in docs/internals/testing.md.</summary>
public sealed class ShopScenarioTests(ITestOutputHelper output) : MultiNodeTestKit(output), IAsyncLifetime
{
    // The application node indexes, oldest node first. The oldest live node runs the shard coordinator and the projection.
    private const int Killed = 0;
    private const int Isolated = 1;
    private const int Leader = 2;
    private const int Replacement = 3;

    private static readonly string[] Carts = ["cart-1", "cart-10", "cart-100", "cart-2", "cart-3", "cart-4"];
    private static readonly TimeSpan AskTimeout = TimeSpan.FromMilliseconds(500);

    private readonly Dictionary<int, ShopNode> _nodes = [];
    private readonly List<Task> _callers = [];
    private readonly WorkDirectory _directory = new();
    private CancellationTokenSource _load = new();
    private EventHistory _history = new();
    private int[]? _embeddedPorts;
    private int[] _ports = [];
    private bool _leasesShards;
    private int _lastCommand;

    private ActorSystem Reader => _nodes[Leader].System;

    [Fact, Trait("Category", "Extended")]
    public async Task Service_with_remote_nodes_keeps_every_event_through_crashes_and_a_partition()
    {
        await StartClusterAsync(onDisk: true);
        await StartServiceAsync();
        await RunFaultsAsync();
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Service_with_embedded_nodes_keeps_every_event_through_crashes_and_a_partition()
    {
        _embeddedPorts = FreePorts.Udp(3);
        await StartServiceAsync();
        await RunFaultsAsync();
    }

    [Fact, Trait("Category", "Soak")]
    public async Task Service_with_shard_leases_keeps_every_event_through_crashes_and_a_partition()
    {
        _leasesShards = true;
        await StartClusterAsync(onDisk: true);
        await StartServiceAsync();
        await RunFaultsAsync();
    }

    [Fact, Trait("Category", "Soak")]
    public async Task Service_continues_on_a_new_cluster_from_a_backup_taken_under_load()
    {
        await StartClusterAsync(onDisk: true);
        await StartServiceAsync();
        await StartLoadAsync();
        var (file, required) = await BackUpUnderLoadAsync();
        await AwaitProgressAsync(Killed, Isolated, Leader);
        var original = await StopLoadAndCheckAsync();
        await StopServiceAsync();
        await Cluster.DisposeAsync();

        await StartClusterAsync(onDisk: true);
        await FirecloudBackup.RestoreAsync(RemoteClient(LiveNodes), file);
        await RemoteClient(LiveNodes).DeletePrefixAsync("akka/discovery/");
        (_history, _load) = (new EventHistory(), new CancellationTokenSource());
        await StartServiceAsync();
        var restored = await ReplayAsync();
        Assert.Empty(required.Except(restored));
        Assert.Empty(restored.Except(original));
        foreach (var e in restored)
            _history.Acknowledged.Enqueue((Leader, e));
        await RunFaultsAsync();
    }

    async Task IAsyncLifetime.DisposeAsync()
    {
        await StopServiceAsync();
        await DisposeAsync();
        _directory.Dispose();
    }

    private async Task RunFaultsAsync()
    {
        await StartLoadAsync();

        Step("Killing Firecloud's master and the oldest application node");
        await Task.WhenAll(
            _nodes[Killed].KillAsync().WaitAsync(Timeout),
            _embeddedPorts is null ? CrashAsync(0) : Task.CompletedTask
        );
        await RemoveAsync(Killed, Isolated, Leader);
        await AwaitProgressAsync(Isolated, Leader);

        Step("Restarting the master and replacing the application node");
        if (_embeddedPorts is null)
            Start(0);
        _nodes[Replacement] = await StartNodeAsync(Replacement);
        await AwaitRegionsAsync(Isolated, Leader, Replacement);
        StartCallers(Replacement);

        Step("Partitioning the application");
        var isolated = _nodes[Isolated];
        await isolated.IsolateAsync();
        await RemoveAsync(Isolated, Leader, Replacement);
        if (!_leasesShards)
            await AwaitCompetingIncarnationsAsync();

        Step("Partitioning the isolated node from Firecloud");
        var storePorts = _embeddedPorts is [var first, _, var last] ? [first, last] : Cluster.Ports;
        await isolated.SetStoreFaultAsync(storePorts, LinkFault.Partition);
        await AwaitProgressAsync(Leader, Replacement);

        Step("Reconnecting the isolated node to Firecloud, which denies it the resolver's lease");
        await isolated.SetStoreFaultAsync(storePorts, null);
        isolated.Suspect(_nodes[Leader]);
        isolated.Suspect(_nodes[Replacement]);
        await isolated.System.WhenTerminated.WaitAsync(2 * Timeout);
        await AwaitProgressAsync(Leader, Replacement);
        await StopLoadAndCheckAsync();
    }

    private async Task StartServiceAsync()
    {
        Step("Starting the service");
        _ports = [.. FreePorts.Tcp(8).Order()];
        // An embedded Firecloud cluster cannot bootstrap until all three nodes run. The future Akka leader therefore starts with
        // the other two nodes, but joins the Akka cluster after them.
        var formed = FormClusterAsync();
        _nodes[Leader] = await StartNodeAsync(Leader, joinAfter: formed);
        await AwaitRegionsAsync(Killed, Isolated, Leader);
    }

    private async Task FormClusterAsync()
    {
        var nodes = await Task.WhenAll(StartNodeAsync(Killed), StartNodeAsync(Isolated));
        (_nodes[Killed], _nodes[Isolated]) = (nodes[0], nodes[1]);
        await AwaitMembersAsync(Killed, Isolated);
    }

    private async Task<ShopNode> StartNodeAsync(int index, Task? joinAfter = null)
    {
        var (history, loadStopped) = (_history, _load.Token);
        var node = await ShopNode.StartAsync(
            _ports[(index + 4 - Leader) % 4],
            _ports[4 + index],
            akka => AddStore(akka, index == Replacement ? Killed : index).WithActors((_, _) => joinAfter ?? Task.CompletedTask),
            id => Props.Create(() => new Cart(id, index, history, loadStopped)),
            _leasesShards
        );
        InitializeLogger(node.System, $"[shop {index}] ");
        return node;
    }

    private AkkaConfigurationBuilder AddStore(AkkaConfigurationBuilder akka, int member) =>
        _embeddedPorts is null
            ? akka.WithFirecloud(string.Join(',', LiveNodes.Select(Cluster.GetEndpoint)))
            : akka.WithFirecloudNode(
                $$"""
                firecloud {
                  members = [{{string.Join(", ", _embeddedPorts.Select(port => $"\"127.0.0.1:{port}\""))}}]
                  votes = [1, 1, 1]
                  node = {{member}}
                  storage { kind = disk, data-dir = {{Hocon.Quote($"{_directory.Path}/node-{member}")}}, block-cache = 4 MiB }
                  advanced { control.enabled = off, storage { write-buffer = 4 MiB, reserve = 12 MiB } }
                }
                """
            );

    private async Task StopServiceAsync()
    {
        if (!_load.IsCancellationRequested)
            await _load.CancelAsync();
        await Task.WhenAll(_nodes.Values.Select(node => node.StopAsync())).WaitAsync(Timeout);
        _nodes.Clear();
        _load.Dispose();
    }

    private async Task StartLoadAsync()
    {
        Step("Starting the load");
        foreach (var node in _nodes.Keys)
            StartCallers(node);
        await AwaitProgressAsync(Killed, Isolated, Leader);
    }

    private void StartCallers(int node)
    {
        var (shop, stopped) = (_nodes[node], _load.Token);
        _callers.AddRange(
            Carts.Select(cart =>
                Task.Run(async () =>
                {
                    while (!stopped.IsCancellationRequested && !shop.System.WhenTerminated.IsCompleted)
                    {
                        // No command is sent twice, so only the journal can cause a duplicate.
                        var add = new Cart.AddItems(Interlocked.Increment(ref _lastCommand), Random.Shared.Next(1, 5));
                        await Record.ExceptionAsync(() => shop.Carts.Ask(new ShardingEnvelope(cart, add), AskTimeout));
                        await Task.Delay(Random.Shared.Next(200));
                    }
                })
            )
        );
    }

    // Takes a backup while writes continue. Returns the backup file and the events acknowledged before the backup began.
    private async Task<(string File, JournalEvent[] Required)> BackUpUnderLoadAsync()
    {
        var client = RemoteClient(LiveNodes);
        for (var attempt = 1; ; attempt++)
        {
            var required = _history.Acknowledged.Select(a => a.Event).ToArray();
            var backup = await FirecloudBackup.BackupAsync(client, _directory.CreateUniqueSubdirectory("backup"));
            if (_history.Acknowledged.Count >= required.Length + 10)
                return (backup.File, required);
            Assert.True(attempt < 1000, "No backup overlapped with writes.");
        }
    }

    private Task RemoveAsync(int node, params int[] survivors)
    {
        foreach (var survivor in survivors)
            _nodes[survivor].Suspect(_nodes[node]);
        return AwaitMembersAsync(survivors);
    }

    private Task AwaitMembersAsync(params int[] nodes)
    {
        var expected = nodes.Select(node => (_nodes[node].Cluster.SelfAddress, MemberStatus.Up)).ToHashSet();
        return UntilAsync(() =>
            nodes.All(node => expected.SetEquals(_nodes[node].Cluster.State.Members.Select(m => (m.Address, m.Status))))
        );
    }

    private async Task AwaitRegionsAsync(params int[] nodes)
    {
        await AwaitMembersAsync(nodes);
        var expected = nodes.Select(node => _nodes[node].Cluster.SelfAddress).ToHashSet();
        await EventuallyAsync(async () =>
        {
            var current = await _nodes[Leader].Carts.Ask<CurrentRegions>(GetCurrentRegions.Instance, 4 * AskTimeout);
            Assert.Equal(expected, current.Regions.ToHashSet());
        });
    }

    // Waits until every cart has acknowledged new events on one of the given nodes, and the projection has stored one of them.
    private async Task AwaitProgressAsync(params int[] nodes)
    {
        var start = _history.Acknowledged.Count;
        var recent = _history.Acknowledged.Skip(start).Where(a => nodes.Contains(a.Node)).Select(a => a.Event);
        await UntilAsync(() => recent.CountBy(e => e.Entity).Count(cart => cart.Value >= 20) == Carts.Length);
        await AwaitProjectionAsync(projected => Assert.NotEmpty(projected.Select(tagged => tagged.Event).Intersect(recent)));
    }

    // Waits until the writes of one cart have alternated between the two sides of the partition.
    private Task AwaitCompetingIncarnationsAsync()
    {
        var sides = _history.Acknowledged.Skip(_history.Acknowledged.Count).GroupBy(a => a.Event.Entity, a => a.Node == Isolated);
        return UntilAsync(() => sides.Any(cart => cart.Zip(cart.Skip(1)).Count(pair => pair.First != pair.Second) >= 4));
    }

    private async Task<JournalEvent[]> StopLoadAndCheckAsync()
    {
        Step("Checking");
        await _load.CancelAsync();
        await Task.WhenAll(_callers).WaitAsync(Timeout);
        // Unload twice: the first call waits for pending writes, and the second makes each cart recover its complete history.
        await UnloadCartsAsync();
        await UnloadCartsAsync();
        var journal = await ReplayAsync();
        AssertNone(_history.CheckJournal(journal));
        Assert.Contains(_history.Recoveries, recovery => recovery.UsedSnapshot);
        await AwaitProjectionAsync(projected => AssertNone(EventHistory.CheckTag(journal, projected)));
        var firsts = await QueryAsync(CartProjection.Queries(Reader).CurrentEventsByTag(CartTagger.First, Offset.NoOffset()));
        AssertNone(EventHistory.CheckTag([.. journal.Where(e => e.Item.Part == 1)], firsts));
        Step($"Checked {journal.Length} events and {_history.Recoveries.Count} recoveries");
        return journal;
    }

    private Task UnloadCartsAsync() =>
        Task.WhenAll(
            Carts.Select(cart =>
                EventuallyAsync(() => _nodes[Leader].Carts.Ask(new ShardingEnvelope(cart, new Cart.Unload()), 4 * AskTimeout))
            )
        );

    private async Task<JournalEvent[]> ReplayAsync()
    {
        var queries = CartProjection.Queries(Reader);
        var events = Source.From(Carts).ConcatMany(cart => queries.CurrentEventsByPersistenceId(cart, 0, long.MaxValue));
        return [.. (await QueryAsync(events)).Select(tagged => tagged.Event)];
    }

    // A query that fails is repeated, because a busy machine can cause a refusal.
    private async Task<TaggedEvent[]> QueryAsync(Source<EventEnvelope, Akka.NotUsed> query)
    {
        IEnumerable<EventEnvelope> result = [];
        await EventuallyAsync(async () =>
            result = await query.RunWith(Sink.Seq<EventEnvelope>(), Reader.Materializer()).WaitAsync(Timeout)
        );
        return [.. result.Select(CartProjection.Convert)];
    }

    private Task AwaitProjectionAsync(Action<TaggedEvent[]> assertion) =>
        AwaitAssertAsync(async () => assertion((await CartProjection.ReadAsync(Reader)).Events), Timeout, AskTimeout / 2);

    private Task UntilAsync(Func<bool> condition, [CallerMemberName] string caller = "") =>
        AwaitConditionAsync(() => Task.FromResult(condition()), Timeout, AskTimeout / 10, $"{caller} timed out.");

    private void Step(string text) =>
        Output.WriteLine($"== {Sys.Uptime.TotalSeconds:0.0} s, {_history.Acknowledged.Count} acknowledged: {text}");

    private static void AssertNone(IEnumerable<string> violations)
    {
        if (string.Join('\n', violations) is { Length: > 0 } text)
            Assert.Fail(text);
    }
}
