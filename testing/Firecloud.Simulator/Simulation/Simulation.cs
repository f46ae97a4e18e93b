// A deterministic simulation of a cluster, its clients and its network in virtual time.
//
// The simulation runs the production protocol classes and batching. SimNetwork loses, duplicates, delays and reorders messages.
// FaultInjector adds crashes, pauses, state loss, lost unsynced writes and failure-detector errors. Workload adds clients that
// time out and retry. At the end of a run, the faults stop and a healthy quorum must complete all pending operations.
//
// Each run checks linearizability, all invariants and liveness.
//
// All randomness comes from SimRandom and all time comes from the event queue, so a seed always produces the same run. Compare
// TraceHash to verify that two runs were identical.
using System.Collections.Concurrent;
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal sealed partial class Simulation
{
    public const int MaxPlaces = Votes.MaxMembers + Spares + 2;

    /// <summary>The number of spare nodes that an operator can add in runs with membership changes.</summary>
    private const int Spares = 2;

    /// <summary>
    /// The time, in virtual milliseconds, within which all operations must complete after the cluster has healed.
    /// </summary>
    private const int PatienceMs = 30_000;

    /// <summary>
    /// The number of events after which a run is considered to be in an infinite loop. A normal run has a few thousand events.
    /// </summary>
    private const int MostEvents = 3_000_000;

    private static readonly ConcurrentDictionary<string, Configuration> Configurations = [];
    private static readonly Key[] AllKeys = [new("a"), new("b"), new("c"), new("d"), new("e"), new("f"), new("g"), new("h")];

    private readonly PriorityQueue<SimEvent, ulong> _queue = new();
    private readonly Workload _workload;
    private readonly FaultInjector _faults;
    private ulong _order;
    private long _healedAtMs = -1;

    /// <summary>Creates a simulation run whose configuration is generated from a seed.</summary>
    /// <param name="seed">The seed that determines all random choices of the run.</param>
    /// <param name="swarm">The swarm (family of run configurations) to use, or null to select it from the seed.</param>
    /// <param name="rules">The protocol rules to use, or null for the unmodified protocol.</param>
    public Simulation(ulong seed, Swarm? swarm = null, Rules? rules = null)
        : this(seed, new SimRandom(seed), null, swarm ?? Swarm.Of(seed), rules) { }

    /// <summary>Creates a simulation run with an explicit configuration.</summary>
    public Simulation(ulong seed, SimOptions options, Rules? rules = null)
        : this(seed, new SimRandom(seed), options, Swarm.Broad, rules) { }

    private Simulation(ulong seed, SimRandom random, SimOptions? options, Swarm swarm, Rules? rules)
    {
        Seed = seed;
        (Random, Swarm) = (random, swarm);
        Options = options
            ?? swarm.Of(
                SimOptions
                    .Draw(Random)
                    .WithExpiry(seed)
                    .WithBatchWindows(seed)
                    .WithSuspicions(seed)
                    .WithLargeValues(seed)
                    .WithLittleMemory(seed)
                    .WithHedges(seed)
                    .WithReclaims(seed),
                seed
            );
        Rules = rules ?? Rules.Protocol;
        Configuration = Configurations.GetOrAdd($"{string.Join(',', Options.Votes)}/{Options.Shards}", _ => Configure(Options));
        Limits = new CoordinatorLimits(Options.Gateway, Options.Proposer, Options.MaxGateways, Options.FrameSize);
        Group = new SimGroup(this, Configuration);
        Invariants = new StateInvariants(Group.Of) { IsLeaseRunning = id => Workload.IsLeaseRunning(id) };
        Network = new SimNetwork(this, Options, Members + Options.Clients);
        Keys = AllKeys.AsMemory(0, Options.Keys).ToArray();
        Nodes = [.. Enumerable.Range(0, Members).Select(i => new SimNode(this, i))];
        Places = new ISimPlace[Members + Options.Clients];
        for (var i = 0; i < Places.Length; i++)
            Places[i] = i < Members ? Nodes[i] : new SimClient(this, i);
        _workload = new Workload(this);
        _faults = new FaultInjector(this);
        Watcher = Options.Watches ? new SimWatcher(this) : null;
        foreach (var node in Nodes)
            node.Start();
        foreach (var place in Places)
        {
            if (place.IsUp)
                place.SetView(Configuration.Votes.AllMembers);
        }
    }

    public ulong Seed { get; }
    public SimRandom Random { get; }
    public Swarm Swarm { get; }
    public SimOptions Options { get; }
    public Rules Rules { get; }

    /// <summary>Gets the initial cluster configuration.</summary>
    public Configuration Configuration { get; }

    /// <summary>Gets the current and past membership of the cluster.</summary>
    public SimGroup Group { get; }

    /// <summary>
    /// Gets the number of nodes, including spare nodes. Nodes have the lowest endpoint indexes, followed by clients.
    /// </summary>
    public int Members => Options.Votes.Length + (Options.Changes ? Spares : 0);

    public CoordinatorLimits Limits { get; }
    public SimNetwork Network { get; }

    /// <summary>
    /// Gets the checker for cluster-wide state invariants, or null if a test checks only the results that clients observe.
    /// </summary>
    public StateInvariants? Invariants { get; init; }
    public Key[] Keys { get; }
    public SimNode[] Nodes { get; }
    public ISimPlace[] Places { get; }
    public Workload Workload => _workload;

    /// <summary>Gets the simulated watcher, or null if the run has none.</summary>
    public SimWatcher? Watcher { get; }

    /// <summary>
    /// Gets a value indicating whether the fault phase has ended, after which the healthy quorum must complete all operations.
    /// </summary>
    public bool IsHealed => _healedAtMs >= 0;

    public long NowMs { get; private set; }

    /// <summary>
    /// Gets the exact wall-clock time, in milliseconds. Each node's wall clock differs from it by up to
    /// <see cref="SimOptions.ClockSkew"/>.
    /// </summary>
    public long WallMs => WallAtStart + NowMs;

    public const long WallAtStart = 1_000_000_000;
    public long Events { get; private set; }

    /// <summary>
    /// Gets the virtual time, in milliseconds, of the first violation of <see cref="Invariants"/>, or -1 if there was none.
    /// </summary>
    public long BrokenAtMs { get; private set; } = -1;
    public ulong TraceHash { get; private set; } = 14695981039346656037UL;

    /// <summary>Gets the list that receives one line per event, or null to disable logging.</summary>
    public List<string>? Log { get; init; }

    public SimResult Run()
    {
        string? broken = null;
        try
        {
            _workload.Begin();
            _faults.Begin();
            Watcher?.Begin();
            while (!IsOver() && Step()) { }
        }
        catch (Exception e) when (e is InvariantViolationException or InvalidOperationException)
        {
            broken = e.ToString();
        }
        return SimResult.Of(this, broken, _healedAtMs >= 0);
    }

    public void After(long delay, in SimEvent what)
    {
        // Events with the same timestamp run in random order, unless the network is healthy or guarantees FIFO delivery.
        var tie = Options.Fifo || Network.IsHealthy ? ++_order : Random.NextUInt64();
        _queue.Enqueue(what, (ulong)(NowMs + delay) << 24 | tie & 0xFFFFFF);
    }

    /// <param name="delay">The time until delivery, in virtual milliseconds.</param>
    /// <param name="packet">The packet to deliver.</param>
    /// <param name="life">
    /// The incarnation of the receiver to which the packet is addressed, or <see cref="Packet.AnyLife"/>.
    /// </param>
    public void DeliverAfter(long delay, Packet packet, int life) =>
        After(delay, new SimEvent(EventKind.Deliver, packet.From, packet.To, packet.Message, life) { Epoch = packet.Epoch });

    public void Completed(SimCall call, in OperationResult result)
    {
        Log?.Add(
            $"{NowMs, 7} {call.Asked.Number} completed at {call.Place}: {result.Kind} {result.Outcome} {PacketText.Value(result.Value)} "
                + $"{result.Version} {result.Reason}"
        );
        Note((ulong)call.Asked.Number << 8 | (ulong)result.Kind);
        _workload.Completed(call, result);
    }

    public void NoticeLinksSoon() => _faults.NoticeLinks();

    /// <summary>
    /// Checks that every quorum still stores all chosen versions. Call this method after a node may have lost data.
    /// </summary>
    public void CheckMemories()
    {
        var configuration = Group.Newest.Configuration;
        Invariants?.CheckMemories(
            Group.Places(configuration, n => n.HasMemoryOf(configuration)),
            configuration.Votes,
            (place, shard, key) => Nodes[SimGroup.NodeAt(configuration, place)].Store.Get(shard, key).Record.Version
        );
    }

    /// <summary>Schedules the start of a new member, as an operator would start it.</summary>
    public void StartSoon(SimNode node, ConfigurationRecord record)
    {
        node.Invite(record);
        if (!node.IsUp)
            After(1 + Random.Next(200), new SimEvent(EventKind.Restart, node.Id, node.Id, null, node.Life));
    }

    /// <summary>Shuts down a node that has learned that it is no longer a member.</summary>
    public void Remove(SimNode node)
    {
        node.Crash();
        _workload.Leave(node.Id);
        _faults.NoticeLinks();
    }

    /// <summary>
    /// Schedules a prompt view update at every endpoint, which simulates the heartbeats that members send after a configuration
    /// change.
    /// </summary>
    public void NoticeSoon()
    {
        foreach (var place in Places)
            After(1 + Random.Next(10), new SimEvent(EventKind.NoticeLinks, place.Id, place.Id, null, -1));
    }

    /// <summary>Returns the bit mask of the voting members that the endpoint can actually reach now.</summary>
    public uint TrueView(int place)
    {
        var configuration = Places[place].Configuration;
        return Group.Places(configuration, Reaches);

        // A node in a different epoch counts as unreachable for other nodes, because it does not respond to their requests.
        bool Reaches(SimNode node) =>
            node is { IsUp: true, HasMemory: true }
            && (place >= Members || node.Configuration.Epoch == configuration.Epoch)
            && (node.Id == place || Network.IsUpBothWays(place, node.Id));
    }

    /// <summary>Returns the bit mask of the members in the node's configuration whose disks are full.</summary>
    public uint FullDisks(SimNode node) => Group.Places(node.Configuration, n => n.Room.IsFull);

    /// <summary>
    /// Gets a value indicating whether the healthy nodes still form a quorum. A membership change that completes after the
    /// cluster has healed can make this false.
    /// </summary>
    public bool HasHealthyQuorum { get; private set; } = true;

    /// <summary>Re-evaluates <see cref="HasHealthyQuorum"/> after a node has installed a new configuration.</summary>
    public void ConfigurationChanged() => HasHealthyQuorum &= _healedAtMs < 0 || Group.IsQuorum(n => _workload.Healthy[n.Id]);

    private static Configuration Configure(SimOptions options) =>
        new([.. options.Votes.Select((_, i) => SimGroup.MachineOf(i))], new Votes(options.Votes), options.Shards);

    private bool IsOver()
    {
        if (_healedAtMs < 0)
            return false;
        return NowMs > _healedAtMs + PatienceMs
            || !_faults.CanBeLive
            || (_workload.IsFinished && Watcher is not { IsDone: false });
    }

    private bool Step()
    {
        if (!_queue.TryDequeue(out var what, out var key))
            return false;
        NowMs = (long)(key >> 24);
        var place = what.To < Places.Length ? Places[what.To] : null;
        if (what.Life >= 0 && place is not null && place.Life != what.Life)
            return true;
        if (place is SimNode node && node.PausedUntilMs > NowMs && what.Kind <= EventKind.Call)
        {
            After(node.PausedUntilMs - NowMs, what);
            return true;
        }
        if (++Events > MostEvents)
            throw new InvalidOperationException($"The simulation did not finish within {MostEvents} events. The nodes may be in a message loop.");
        Note((ulong)NowMs << 16 | (ulong)what.Kind << 8 | (uint)(what.From << 4) | (uint)what.To);
        Log?.Add($"{NowMs, 7} {Describe(what)}");
        Happen(what, place);
        if (BrokenAtMs < 0 && Invariants?.Broken is { } broken)
        {
            BrokenAtMs = NowMs;
            Log?.Add($"{NowMs, 7} invariant {broken} is violated: {Invariants.What}");
        }
        return true;
    }

    private void Happen(in SimEvent what, ISimPlace? place)
    {
        switch (what.Kind)
        {
            case EventKind.Deliver:
                if (place!.IsUp && !Network.IsOfOldSession(what.From, what.Subject))
                    place.Deliver(what.From, what.Subject!, what.Epoch);
                break;
            case EventKind.Tick:
                place!.Tick();
                break;
            case EventKind.Flush:
                place!.Flush();
                break;
            case EventKind.Synced:
                Nodes[what.To].Synced(what.Subject!, what.Number);
                break;
            case EventKind.Call:
                _workload.CallNext();
                break;
            case EventKind.Repeat:
                _workload.Repeat((Asked)what.Subject!);
                break;
            case EventKind.Cancel:
                _workload.Cancel((SimCall)what.Subject!);
                break;
            case EventKind.Ask:
                _workload.Ask((Asked)what.Subject!);
                break;
            case EventKind.Watch:
                Watcher!.Step();
                break;
            case EventKind.WatchAgain:
                ((Action)what.Subject!)();
                break;
            case EventKind.Fault:
                if (_healedAtMs < 0)
                    _faults.Strike();
                break;
            case EventKind.Restart:
                _faults.Restart(Nodes[what.To]);
                break;
            case EventKind.NoticeLinks:
                NoticeLinks(place!);
                break;
            case EventKind.Heal when Network.StalledUntilMs > NowMs:
                After(Network.StalledUntilMs - NowMs, what);
                break;
            case EventKind.Heal:
                _healedAtMs = NowMs;
                _faults.Heal();
                break;
        }
    }

    /// <summary>
    /// Simulates a heartbeat exchange, which updates the endpoint's view of reachability and sends it any newer configuration.
    /// </summary>
    public void Greet(ISimPlace place)
    {
        if (!place.IsUp)
            return;
        place.SetView(TrueView(place.Id));
        if (!Options.Changes)
            return;
        foreach (var node in Nodes)
        {
            var knowsMore =
                node.IsUp && node.Configuration.Epoch > place.Configuration.Epoch && Network.IsUpBothWays(place.Id, node.Id);
            if (knowsMore)
                Network.Send(node.Id, place.Id, new ConfigurationNews(node.Adopted), node.Configuration.Epoch);
        }
    }

    private void NoticeLinks(ISimPlace place)
    {
        if (Options.Changes)
            Greet(place);
        var view = TrueView(place.Id);
        if (place.IsUp && (place.View != view || place.Suspected != 0))
            place.SetView(view);
        if (place is SimNode { IsUp: true } node && node.Full != FullDisks(node))
            node.SetFull(FullDisks(node));
    }

    private void Note(ulong value) => TraceHash = (TraceHash ^ value) * 0x9E3779B97F4A7C15UL ^ TraceHash >> 29;

    private static string Describe(in SimEvent what) =>
        what.Kind switch
        {
            EventKind.Deliver => new Packet(what.From, what.To, what.Subject!, what.Epoch).ToString(),
            EventKind.Fault => "fault",
            _ => $"{what.Kind} at {what.To}{(what.Subject is null ? "" : $": {what.Subject}")}",
        };
}
