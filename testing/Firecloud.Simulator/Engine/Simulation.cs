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
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Transactions;
using Firecloud.Simulator.Options;
using Firecloud.Storage;

namespace Firecloud.Simulator.Engine;

internal sealed partial class Simulation
{
    public const int MaxEndpoints = 128;

    /// <summary>The number of spare nodes that an operator can add in runs with membership changes.</summary>
    private const int SpareNodes = 2;

    /// <summary>
    /// The time, in virtual milliseconds, within which all operations must complete after the cluster has healed.
    /// </summary>
    private const int LivenessTimeoutMs = 30_000;

    /// <summary>
    /// The number of events after which a run is considered to be in an infinite loop. A normal run has a few thousand events.
    /// </summary>
    private const int MaxEvents = 3_000_000;

    /// <summary>
    /// The reduced event limit for runs with shard moves. These runs are short, and several shard move mutants cause infinite
    /// loops.
    /// </summary>
    private const int MaxEventsWithMoves = 200_000;

    private static readonly Key[] AllKeys = [new("a"), new("b"), new("c"), new("d"), new("e"), new("f"), new("g"), new("h")];

    private readonly PriorityQueue<SimEvent, ulong> _queue = new();
    private readonly Workload _workload;
    private readonly FaultInjector _faults;
    private readonly OwnerFailures? _ownerFailures;
    private readonly ClientDepartures? _departures;
    private ulong _eventSequence;
    private long _healedAtMs = -1;
    private bool _hasStartedFinalWork;
    private int _maxEvents = MaxEvents;

    /// <summary>Creates a simulation run whose configuration is generated from a seed.</summary>
    /// <param name="seed">The seed that determines all random choices of the run.</param>
    /// <param name="swarm">The swarm (family of run configurations) to use, or null to select it from the seed.</param>
    /// <param name="rules">The protocol rules to use, or null for the unmodified protocol.</param>
    /// <param name="mode">The commit mode that transactions prefer, or null to select it from the seed.</param>
    public Simulation(ulong seed, Swarm? swarm = null, Rules? rules = null, CommitMode? mode = null)
        : this(seed, new SimRandom(seed), null, swarm ?? Swarms.ForSeed(seed), rules, mode) { }

    /// <summary>Creates a simulation run with an explicit configuration.</summary>
    public Simulation(ulong seed, SimOptions options, Rules? rules = null)
        : this(seed, new SimRandom(seed), options, Swarms.Broad, rules, null) { }

    private Simulation(ulong seed, SimRandom random, SimOptions? options, Swarm swarm, Rules? rules, CommitMode? mode)
    {
        Seed = seed;
        (Random, Swarm) = (random, swarm);
        Options = options ?? swarm.ForSeed(seed);
        if (mode is not null)
            Options = Options with { PreferredMode = mode.Value };
        Rules = rules ?? Rules.Protocol;
        Lifetimes = new RequestLifetimes(this);
        Configuration = CreateConfiguration(Options);
        Limits = new CoordinatorLimits(Options.Gateway, Options.Proposer, Options.MaxGateways, Options.FrameSize);
        Cells = Options.Cells is { } cells ? new SimCells(this, cells) : null;
        Groups = Cells?.Groups ?? [new SimGroup(this, Configuration)];
        NodeCount = Options.Cells?.NodeCount ?? Options.Votes.Length + (Options.AllowsReconfiguration ? SpareNodes : 0);
        if (Cells is null)
            Invariants = new StateInvariants(Group.GetConfiguration) { IsLeaseRunning = id => Workload.IsLeaseRunning(id) };
        Network = new SimNetwork(this, Options, NodeCount + Options.Clients);
        Keys = Cells?.ChooseKeys() ?? AllKeys.AsMemory(0, Options.Keys).ToArray();
        if (Options.UsesLockKeys)
            Keys = Array.ConvertAll(Keys, key => new Key(LockNames.ToKey(key.Span)));
        Nodes = [.. Enumerable.Range(0, NodeCount).Select(i => new SimNode(this, i, Cells?.GetGroup(i) ?? Group))];
        Endpoints = new ISimEndpoint[NodeCount + Options.Clients];
        for (var i = 0; i < Endpoints.Length; i++)
            Endpoints[i] = i < NodeCount ? Nodes[i] : new SimClient(this, i, Cells?.GetGroup(i) ?? Group);
        _workload = new Workload(this);
        _faults = new FaultInjector(this);
        _ownerFailures = Options.OwnerFailures is { } failures ? new OwnerFailures(this, failures, _faults) : null;
        _departures = Options.ClientDepartureRounds > 0 ? new ClientDepartures(this, _faults) : null;
        Undo = new UndoWorkload(this);
        Watcher = Options.HasWatcher && Cells is null ? new SimWatcher(this) : null;
        Ranges = Options.RangeReadRate > 0 ? new RangeWorkload(this) : null;
        Transactions = Options.TransactionRate > 0 || Options.HasGroups ? new TransactionWorkload(this) : null;
        foreach (var node in Nodes)
            node.Start();
        Connect(Options.ExchangesHeartbeats ? Nodes : Endpoints);
    }

    public ulong Seed { get; }
    public SimRandom Random { get; }
    public Swarm Swarm { get; }
    public SimOptions Options { get; }
    public Rules Rules { get; }

    /// <summary>Gets the initial cluster configuration.</summary>
    public Configuration Configuration { get; }

    /// <summary>Gets the current and past membership of the cluster, or of its first cell.</summary>
    public SimGroup Group => Groups[0];

    /// <summary>Gets the replica groups, indexed by the number of the cell.</summary>
    public SimGroup[] Groups { get; }

    /// <summary>Gets the cells and their moves, or null if the run has a single replica group.</summary>
    public SimCells? Cells { get; }

    /// <summary>
    /// Gets the number of nodes, including spare nodes. Nodes have the lowest endpoint indexes, followed by clients.
    /// </summary>
    public int NodeCount { get; }

    public CoordinatorLimits Limits { get; }
    public SimNetwork Network { get; }

    /// <summary>
    /// Gets the checker for the state invariants of a single replica group. Null if the run has cells, or if a test checks only
    /// the results that clients observe.
    /// </summary>
    public StateInvariants? Invariants { get; init; }
    public Key[] Keys { get; }
    public SimNode[] Nodes { get; }
    public ISimEndpoint[] Endpoints { get; }
    public Workload Workload => _workload;
    public UndoWorkload Undo { get; }
    public RequestLifetimes Lifetimes { get; }

    /// <summary>Gets the simulated watcher, or null if the run has none.</summary>
    public SimWatcher? Watcher { get; }

    /// <summary>Gets the range reads of the run, or null if the run has none.</summary>
    public RangeWorkload? Ranges { get; }

    /// <summary>Gets the transactions of the run, or null if the run has none.</summary>
    public TransactionWorkload? Transactions { get; }

    /// <summary>Gets the number of times that a node has lost its store.</summary>
    public int LostDisks => _faults.LostDisks;

    /// <summary>Gets or sets the number of times that a node has found its store to be an old copy.</summary>
    public int DetectedOldCopies { get; set; }

    /// <inheritdoc cref="PlannedStops.CompletedCount"/>
    public int CompletedStops => _faults.Stops.CompletedCount;

    /// <summary>
    /// Gets a value indicating whether the fault phase has ended, after which the healthy quorum must complete all operations.
    /// </summary>
    public bool IsHealed => _healedAtMs >= 0;

    public long NowMs { get; private set; }

    /// <summary>
    /// Gets the exact wall-clock time, in milliseconds. Each node's wall clock differs from it by up to
    /// <see cref="SimOptions.MaxClockSkewMs"/>.
    /// </summary>
    public long WallMs => StartWallMs + NowMs;

    public const long StartWallMs = 1_000_000_000;
    public long EventCount { get; private set; }

    /// <summary>
    /// Gets the virtual time, in milliseconds, of the first violation of <see cref="Invariants"/>, or -1 if there was none.
    /// </summary>
    public long FirstViolationMs { get; private set; } = -1;
    public ulong TraceHash { get; private set; } = 14695981039346656037UL;

    /// <summary>Gets the list that receives one line per event, or null to disable logging.</summary>
    public List<string>? Log { get; init; }

    public SimResult Run()
    {
        _maxEvents = Cells is null ? MaxEvents : MaxEventsWithMoves;
        try
        {
            if (Options.ExchangesHeartbeats)
                Bootstrap();
            _workload.Start();
            _faults.Start();
            _ownerFailures?.Start();
            _departures?.Start();
            Cells?.Outage?.Start();
            Watcher?.ScheduleStep();
            Cells?.Operator.Start();
            Cells?.Watcher?.Step();
            RunUntil(IsFinished);
        }
        catch (Exception e) when (e is InvariantViolationException or InvalidOperationException or MalformedBytesException)
        {
            var isAssertion = e is InvariantViolationException or MalformedBytesException;
            return new SimResult(this, isAssertion ? FailureKind.AssertionFailed : FailureKind.Aborted, e.ToString());
        }
        return SimResult.Evaluate(this, _healedAtMs >= 0);
    }

    private static void Connect(IEnumerable<ISimEndpoint> endpoints)
    {
        foreach (var endpoint in endpoints.Where(endpoint => endpoint.IsUp))
        {
            endpoint.Links?.Connect();
            endpoint.SetView(endpoint.Configuration.Votes.AllMembers);
        }
    }

    // Most runs are shorter than a bootstrap, so their calls and faults start after it.
    private void Bootstrap()
    {
        var members = Array.FindAll(Nodes, node => node.IsUp);
        if (!Options.InterruptsBootstrap)
        {
            Network.IsHealthy = true;
            RunUntil(() => Array.TrueForAll(members, node => node.Usable == Configuration.Votes.AllMembers));
            Network.IsHealthy = false;
        }
        Connect(Endpoints.Skip(NodeCount));
    }

    /// <summary>Processes events until the condition holds or no event is left.</summary>
    public void RunUntil(Func<bool> condition)
    {
        while (!condition() && Step()) { }
    }

    public void Schedule(long delayMs, in SimEvent simEvent)
    {
        // Events with the same timestamp run in random order, unless the network is healthy or guarantees FIFO delivery.
        var tieBreaker = Options.Fifo || Network.IsHealthy ? ++_eventSequence : Random.NextUInt64();
        _queue.Enqueue(simEvent, (ulong)(NowMs + delayMs) << 24 | tieBreaker & 0xFFFFFF);
    }

    /// <param name="delayMs">The time until delivery, in virtual milliseconds.</param>
    /// <param name="packet">The packet to deliver.</param>
    /// <param name="incarnation">
    /// The incarnation of the receiver to which the packet is addressed, or <see cref="Packet.AnyIncarnation"/>.
    /// </param>
    public void DeliverAfter(long delayMs, Packet packet, int incarnation) =>
        Schedule(
            delayMs,
            new SimEvent(EventKind.Deliver, packet.From, packet.To, packet.Message, incarnation)
            {
                Epoch = packet.Epoch,
                Number = packet.Sequence,
            }
        );

    public void OnCallCompleted(SimCall call, in OperationResult result)
    {
        Log?.Add(
            $"{NowMs, 7} {call.ClientOperation.Number} completed at {call.Endpoint}: {result.Kind} {result.Outcome} {PacketFormatter.FormatValue(result.Value)} "
                + $"{result.Version} {result.Reason}"
        );
        AddToTraceHash((ulong)call.ClientOperation.Number << 8 | (ulong)result.Kind);
        _workload.OnCallCompleted(call, result);
    }

    public void OnReplicaRequest(SimNode sender, ReplicaRequest request)
    {
        _faults.MaybeInterruptCommit(sender, request);
        _ownerFailures?.OnReplicaRequest(sender, request);
    }

    public void ScheduleViewUpdates() => _faults.ScheduleViewUpdates();

    public void ScheduleFinalOperations() => _faults.ScheduleFinalOperations();

    /// <summary>
    /// Checks that every quorum still stores all chosen versions. Call this method after a node may have lost data.
    /// </summary>
    public void CheckDurability()
    {
        var configuration = Group.Newest.Configuration;
        Invariants?.CheckDurability(
            Group.GetSlots(configuration, n => n.HasCompleteStateFor(configuration)),
            configuration.Votes,
            (slot, shard, key) => Nodes[SimGroup.NodeAt(configuration, slot)].Store.Get(shard, key).Record.Version
        );
    }

    /// <summary>Gives a new member the configuration that it joins, and starts the member after a random delay.</summary>
    public void ScheduleStart(SimNode node, ConfigurationRecord record)
    {
        node.SetJoinConfiguration(record);
        if (!node.IsUp)
            Schedule(1 + Random.Next(200), new SimEvent(EventKind.Restart, node.Id, node.Id, null, node.Incarnation));
    }

    /// <summary>Shuts down a node that has learned that it is no longer a member.</summary>
    public void Remove(SimNode node)
    {
        node.Crash();
        _workload.OnNodeRemoved(node.Id);
        _faults.ScheduleViewUpdates();
    }

    /// <summary>
    /// Schedules every endpoint of a group to update its view of reachable members within 10 ms. This simulates the heartbeats
    /// that members send after a configuration change.
    /// </summary>
    public void ScheduleHeartbeats(SimGroup group)
    {
        foreach (var endpoint in Endpoints)
        {
            if (endpoint.Group == group)
                Schedule(1 + Random.Next(10), new SimEvent(EventKind.UpdateView, endpoint.Id, endpoint.Id, null, -1));
        }
    }

    /// <summary>Returns the voting members that the endpoint can actually reach now.</summary>
    public MemberSet GetActualView(int endpoint)
    {
        var configuration = Endpoints[endpoint].Configuration;
        return Group.GetSlots(configuration, IsReachable);

        // Nodes do not respond to requests from a different epoch, so two nodes in different epochs count as unreachable from
        // each other.
        bool IsReachable(SimNode node) =>
            node is { IsUp: true, HasCompleteState: true }
            && (endpoint >= NodeCount || node.Configuration.Epoch == configuration.Epoch)
            && (node.Id == endpoint || Network.IsUpBothWays(endpoint, node.Id));
    }

    /// <summary>
    /// Returns the view that a perfect failure detector would report to an endpoint. A node with heartbeats learns only which
    /// links work.
    /// </summary>
    public MemberSet GetReportedView(int endpoint) =>
        Endpoints[endpoint] is SimNode { Membership: not null } node
            ? Group.GetSlots(node.Configuration, other => other.IsUp && Network.IsUpBothWays(endpoint, other.Id))
            : GetActualView(endpoint);

    /// <summary>Returns the members in the node's configuration whose disks are full.</summary>
    public MemberSet GetFullDiskMembers(SimNode node) => Group.GetSlots(node.Configuration, n => n.DiskSpace.IsFull);

    /// <summary>Returns the reserve budgets of the members in the node's configuration.</summary>
    public ReserveBudget[] GetBudgets(SimNode node)
    {
        ReserveBudget[] budgets = [.. ReserveBudget.AllUnlimited];
        foreach (var other in Nodes)
        {
            foreach (var slot in Group.GetSlots(node.Configuration, n => n == other))
                budgets[slot] = other.DiskSpace.Budget;
        }
        return budgets;
    }

    /// <summary>
    /// Gets a value indicating whether the healthy nodes still form a quorum. The value can become false if a membership change
    /// completes after the simulator has stopped injecting faults.
    /// </summary>
    public bool HasHealthyQuorum { get; private set; } = true;

    /// <summary>Re-evaluates <see cref="HasHealthyQuorum"/> after a node has installed a new configuration.</summary>
    public void OnConfigurationChanged(SimGroup group) =>
        HasHealthyQuorum &= _healedAtMs < 0 || group.IsRemoved || group.IsQuorum(n => _workload.Healthy[n.Id]);

    private static Configuration CreateConfiguration(SimOptions options) =>
        new([.. options.Votes.Select((_, i) => SimGroup.CreateMember(i))], new Votes(options.Votes), options.Shards);

    private bool IsFinished()
    {
        if (_healedAtMs < 0)
            return false;
        return NowMs > _healedAtMs + LivenessTimeoutMs
            || !_faults.CanMakeProgress
            || (Cells is not null && !HasHealthyQuorum)
            || (
                _hasStartedFinalWork
                && Cells is not { Operator.IsFinished: false }
                && _workload.IsFinished
                && Watcher is not { IsDone: false }
                && Ranges?.Unfinished is null
                && FindCharged() is null
                && Transactions is not { IsFinished: false }
            );
    }

    // Returns a healthy endpoint at which a request still waits for or occupies the flow-control window, or null.
    private ISimEndpoint? FindCharged() =>
        Options.HasSmallWindow
            ? Array.Find(Endpoints, e =>
                _workload.Healthy[e.Id]
                && (e.Gateway is { Queue.IsIdle: false } || e is SimNode { Coordinator.HasClientRequests: true })
            )
            : null;

    /// <summary>
    /// Describes flow-control capacity that was never released although the cluster has healed, or returns null. The check
    /// requires a healthy quorum, which a late membership change can remove. Requests without a deadline then keep their capacity
    /// legitimately.
    /// </summary>
    public string? FindLeakedCharge() =>
        _faults.CanMakeProgress && HasHealthyQuorum && FindCharged() is { } endpoint
            ? $"Endpoint {endpoint.Id} never released its window."
            : null;

    private bool Step()
    {
        if (!_queue.TryDequeue(out var simEvent, out var key))
            return false;
        NowMs = (long)(key >> 24);
        var endpoint = simEvent.To < Endpoints.Length ? Endpoints[simEvent.To] : null;
        if (simEvent.Incarnation >= 0 && endpoint is not null && endpoint.Incarnation != simEvent.Incarnation)
            return true;
        if (endpoint is SimNode node && node.PausedUntilMs > NowMs && simEvent.Kind <= EventKind.Call)
        {
            Schedule(node.PausedUntilMs - NowMs, simEvent);
            return true;
        }
        if (++EventCount > _maxEvents)
            throw new InvalidOperationException(
                $"The simulation did not finish within {_maxEvents} events. The nodes may be in a message loop."
            );
        AddToTraceHash((ulong)NowMs << 16 | (ulong)simEvent.Kind << 8 | (uint)(simEvent.From << 4) | (uint)simEvent.To);
        Log?.Add($"{NowMs, 7} {Describe(simEvent)}");
        Dispatch(simEvent, endpoint);
        if (Ranges is not null && Transactions is null && endpoint is SimNode { Store: { } store })
            Invariants?.CheckIndex(endpoint.Id, store, store is SimStore disk ? disk.Count : ((MemoryRecordStore)store).Count);
        if (FirstViolationMs < 0 && Invariants?.FirstViolated is { } violation)
        {
            FirstViolationMs = NowMs;
            Log?.Add($"{NowMs, 7} invariant {violation} is violated: {Invariants.ViolationDetails}");
        }
        return true;
    }

    private void Dispatch(in SimEvent simEvent, ISimEndpoint? endpoint)
    {
        switch (simEvent.Kind)
        {
            case EventKind.Deliver:
                if (
                    endpoint!.IsUp
                    && !Network.IsFromOldSession(simEvent.From, simEvent.Payload)
                    && Network.ArrivesInOrder(simEvent)
                )
                    endpoint.Deliver(simEvent.From, simEvent.Payload!, simEvent.Epoch);
                break;
            case EventKind.Tick:
                endpoint!.Tick();
                break;
            case EventKind.Flush:
                endpoint!.Flush();
                break;
            case EventKind.Synced:
                Nodes[simEvent.To].OnSyncCompleted(simEvent.Payload!, simEvent.Number);
                break;
            case EventKind.MembershipTick:
                Nodes[simEvent.To].Membership!.OnTick();
                break;
            case EventKind.Call:
                _workload.CallNext();
                Ranges?.MaybeStartScan();
                Transactions?.MaybeStart();
                break;
            case EventKind.Resubmit:
                _workload.Resubmit((ClientOperation)simEvent.Payload!);
                break;
            case EventKind.Cancel:
                _workload.Cancel((SimCall)simEvent.Payload!);
                break;
            case EventKind.FinalOperation:
                _workload.SubmitFinalOperation((ClientOperation)simEvent.Payload!);
                break;
            case EventKind.Watch:
                Watcher!.Step();
                break;
            case EventKind.RetryWatchRead
            or EventKind.RangeStep
            or EventKind.TransactionStep
            or EventKind.CellStep
            or EventKind.FaultStep:
                ((Action)simEvent.Payload!)();
                break;
            case EventKind.Fault:
                if (_healedAtMs < 0)
                    _faults.InjectFault();
                break;
            case EventKind.Restart:
                _faults.Restart(Nodes[simEvent.To]);
                break;
            case EventKind.UpdateView:
                UpdateView(endpoint!);
                break;
            case EventKind.Heal when Cells?.Outage is { IsFinished: false } || _ownerFailures is { IsFinished: false }:
            case EventKind.Heal when _departures is { IsFinished: false }:
                Schedule(200, simEvent);
                break;
            case EventKind.Heal when Network.StalledUntilMs > NowMs:
                Schedule(Network.StalledUntilMs - NowMs, simEvent);
                break;
            case EventKind.Heal when Cells is { Losses.IsForcing: true }:
                Schedule(Options.TickIntervalMs, simEvent);
                break;
            case EventKind.Heal:
                _healedAtMs = NowMs;
                Cells?.Faults.Heal();
                _faults.Heal();
                if (Options.ExchangesHeartbeats)
                    AwaitViews(MembershipTracker.IdleHeartbeatIntervalMs + 2 * MembershipTracker.HeartbeatIntervalMs);
                else
                    StartFinalWork();
                break;
        }
    }

    // The first delay includes a round of heartbeats, so that no heartbeat that was lost earlier can still time out.
    private void AwaitViews(int delayMs)
    {
        Schedule(delayMs, new SimEvent(EventKind.FaultStep, 0, 0, (Action)Poll, -1));

        void Poll()
        {
            // An empty node that is not a member waits until it is added, so the operator must stop it.
            foreach (var node in Nodes.Where(node => node is { IsUp: true, Store.Identity.IsComplete: false }))
            {
                if (SimGroup.SlotOf(Group.Newest.Configuration, node.Id) != node.Slot)
                    Remove(node);
            }
            if (FindWrongView() is null)
                StartFinalWork();
            else
                AwaitViews(MembershipTracker.HeartbeatIntervalMs);
        }
    }

    // Returns a healthy node that lags behind the epoch of another, or whose usable members differ from the truth, or null.
    private SimNode? FindWrongView()
    {
        var healthy = Array.FindAll(Nodes, node => _workload.Healthy[node.Id]);
        return Array.Find(healthy, node =>
            node.Usable != GetActualView(node.Id)
            || Array.Exists(healthy, other => other.Configuration.Epoch > node.Configuration.Epoch)
        );
    }

    private void StartFinalWork()
    {
        _hasStartedFinalWork = true;
        // With several cells, the final operations start when all moves have finished.
        if (Cells is null && _faults.CanMakeProgress)
            ScheduleFinalOperations();
        Ranges?.StartFinalScan();
        Transactions?.ScheduleFinalWork();
    }

    /// <summary>
    /// Simulates a heartbeat exchange, which updates the endpoint's view of reachability and sends it any newer configuration.
    /// </summary>
    public void ExchangeHeartbeats(ISimEndpoint endpoint)
    {
        if (!endpoint.IsUp)
            return;
        (endpoint as SimNode)?.UpdateSessions(); // A client updates its sessions together with its view.
        endpoint.SetView(GetReportedView(endpoint.Id));
        if (!Options.ChangesEpochs || endpoint is SimNode { Membership: not null })
            return;
        var known = (endpoint as SimNode)?.InstalledConfiguration;
        foreach (var node in endpoint.Group.Nodes)
        {
            var isNewer = known is null
                ? node.Configuration.Epoch > endpoint.Configuration.Epoch
                : node.InstalledConfiguration.IsNewerThan(known);
            if (isNewer && node.IsUp && Network.IsUpBothWays(endpoint.Id, node.Id))
                Network.Send(
                    node.Id,
                    endpoint.Id,
                    known is null
                        ? SimCellLinks.CreateHeartbeatResponse(node)
                        : new ConfigurationUpdate(node.InstalledConfiguration),
                    node.Configuration.Epoch
                );
        }
    }

    private void UpdateView(ISimEndpoint endpoint)
    {
        if (Cells?.Faults.IsIsolatedUnawares(endpoint) == true)
            return;
        if (Options.ChangesEpochs || Options.ExchangesHeartbeats)
            ExchangeHeartbeats(endpoint);
        var view = GetReportedView(endpoint.Id);
        if (endpoint.IsUp && (endpoint.View != view || !endpoint.Suspected.IsEmpty || endpoint is SimClient))
            endpoint.SetView(view);
        if (endpoint is SimNode { IsUp: true } node && node.FullDiskMembers != GetFullDiskMembers(node))
            node.SetFullDiskMembers(GetFullDiskMembers(node));
    }

    private void AddToTraceHash(ulong value) => TraceHash = (TraceHash ^ value) * 0x9E3779B97F4A7C15UL ^ TraceHash >> 29;

    private static string Describe(in SimEvent simEvent) =>
        simEvent.Kind switch
        {
            EventKind.Deliver => new Packet(simEvent.From, simEvent.To, simEvent.Payload!, simEvent.Epoch).ToString(),
            EventKind.Fault => "fault",
            _ => $"{simEvent.Kind} at {simEvent.To}{(simEvent.Payload is null ? "" : $": {simEvent.Payload}")}",
        };
}
