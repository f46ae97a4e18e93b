// Injects random faults into a simulation run and heals the cluster at the end of the run.
//
// A node loses its state only if the other nodes still form a quorum with complete state. Otherwise the cluster would have to
// stop, and there would be nothing left to check.
using System.Numerics;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

internal sealed class FaultInjector
{
    private static readonly Faults[] AllFaults = [.. Enum.GetValues<Faults>().Where(f => BitOperations.IsPow2((int)f))];

    private readonly Simulation _simulation;
    private readonly SimRandom _random;
    private readonly Faults[] _kinds;

    public FaultInjector(Simulation simulation)
    {
        (_simulation, _random) = (simulation, simulation.Random);
        _kinds = [.. AllFaults.Where(f => (simulation.Options.Faults & f) != 0)];
        Stops = new PlannedStops(simulation, Crash);
    }

    public PlannedStops Stops { get; }

    /// <summary>
    /// Gets a value indicating whether the cluster can still make progress. False if no quorum of nodes has retained its state.
    /// </summary>
    public bool CanMakeProgress { get; private set; } = true;

    /// <summary>Gets the number of times that a node has lost its store.</summary>
    public int LostDisks { get; private set; }

    public void Start()
    {
        if (_simulation.Options.FaultFreeLatencyLimitMs > 0 || _simulation.Cells?.Outage is not null)
        {
            _simulation.Network.BecomeHealthy();
            return;
        }
        if (_simulation.Options is { FailsOneMemberAtATime: true } or { ClientDepartureRounds: > 0 })
            return;
        if (_random.OneIn(3))
            _simulation.Network.SlowTo = _random.Next(_simulation.NodeCount);
        if (_random.OneIn(4))
            _simulation.Network.SlowFrom = _random.Next(_simulation.NodeCount);
        ScheduleNextFault();
    }

    public void InjectFault()
    {
        var node = _simulation.Nodes[_random.Next(_simulation.NodeCount)];
        switch (_kinds[_random.Next(_kinds.Length)])
        {
            case Faults.CutLinks:
                CutLinks();
                break;
            case Faults.Partition:
                Partition();
                break;
            case Faults.Heal:
                HealLinks();
                break;
            case Faults.Pause:
                node.Pause(_random.Next(_random.OneIn(4) ? 2000 : 200));
                break;
            case Faults.Crash:
                Crash(node);
                break;
            case Faults.PlannedStop:
                Stops.Start(_random.OneIn(2) ? FindLatestOwner() : node);
                break;
            case Faults.LoseState:
                LoseState(node, node.LoseState);
                break;
            case Faults.RestoreOldCopy when node is { HasCompleteState: true, Store.SyncedBatch: > 1 }:
                LoseState(node, node.RestoreOldCopy);
                break;
            case Faults.WrongReachability:
                InjectWrongView(_simulation.Endpoints[_random.Next(_simulation.Endpoints.Length)]);
                break;
            case Faults.UndetectedLinkFailure:
                CutUndetected(node);
                break;
            case Faults.SlowNode:
                SlowDownRandomLinks();
                break;
            case Faults.Stall when _simulation.Network.StalledUntilMs == 0:
                // Prefer to stall node 0, because it is the master in most configurations and therefore owns most shards.
                _simulation.Network.Stall(_random.OneIn(4) ? node.Id : 0, _simulation.NowMs + _random.Next(6000, 10_000));
                break;
            case Faults.IsolateOwner:
                IsolateUndetected(FindLatestOwner());
                break;
            case Faults.FullDisk:
                FillDisk(node);
                break;
            case Faults.CorruptStore:
                CorruptStore(node);
                break;
            case Faults.ChangeMembers:
                RequestReconfiguration(node);
                break;
            case Faults.StepClock:
                _simulation.Nodes[_simulation.Options.NodeWithWrongClock!.Value].StepClock();
                break;
            case Faults.CrashCell:
                Array.ForEach(node.Group.Nodes, Crash);
                break;
            case Faults.PartitionCells:
                _simulation.Cells!.Faults.Partition(node.Group);
                break;
            case Faults.Restore when node.IsUp:
                node.Master.Propose(record => record.WithEpoch(record.Configuration.Epoch + Epochs.RestoreJump));
                break;
            case Faults.Cancel:
                if (_simulation.Workload.FindInFlightCall() is { } call)
                    _simulation.Workload.Cancel(call);
                break;
        }
        ScheduleNextFault();
    }

    /// <summary>
    /// May schedule a fault of an owner that is logging a commit. Faults at random times rarely hit the round trip in which only
    /// the log has the commit.
    /// </summary>
    public void MaybeInterruptCommit(SimNode owner, ReplicaRequest request)
    {
        if (!_random.Chance(_simulation.Options.CommitFaultRate) || !request.Items.Any(IsLoggedCommit))
            return;
        var delayMs = _random.Next(2 * _simulation.Options.MaxDelayMs);
        _simulation.Schedule(
            delayMs,
            new SimEvent(EventKind.FaultStep, owner.Id, owner.Id, (Action)Interrupt, owner.Incarnation)
        );

        static bool IsLoggedCommit(ReplicaItem item) =>
            item.Operation == ReplicaOperation.Accept
            && LogSlots.Contains(item.Key)
            && LogCodec.Decode(item.Record!.Value) is not [];

        void Interrupt()
        {
            if (_simulation.IsHealed)
                return;
            if (_random.OneIn(4))
                Crash(owner);
            else
                CutUndetected(owner);
        }
    }

    /// <summary>Restarts a node if it is down.</summary>
    public void Restart(SimNode node)
    {
        if (node.IsUp)
            return;
        node.Start();
        if (!node.IsUp)
            return; // The node is not a member, so it did not start.
        node.SetView(_simulation.GetReportedView(node.Id));
        ScheduleViewUpdates();
    }

    /// <summary>
    /// Ends the fault phase by making a random quorum healthy. The remaining nodes are either disconnected or made healthy as
    /// well.
    /// </summary>
    public void Heal()
    {
        // A stopping node never serves again, so it must restart before it can count as healthy.
        foreach (var stopping in _simulation.Nodes.Where(Stops.IsStopping))
            CrashWithoutRestart(stopping);
        CanMakeProgress = Array.TrueForAll(_simulation.Groups, group => group.IsRemoved || group.IsQuorum(_ => true));
        if (!CanMakeProgress)
            return;
        var isHealthyNode = _simulation.Cells?.Faults.ChooseHealthyNodes() ?? ChooseHealthyNodes();
        Disconnect(node => !isHealthyNode(node));
        _simulation.Network.BecomeHealthy();
        foreach (var node in _simulation.Nodes)
        {
            if (!isHealthyNode(node.Id))
                continue;
            node.Resume();
            node.DiskSpace = DiskSpaceStatus.NoDisk;
            if (!node.IsUp)
                Restart(node);
        }
        _simulation.Network.ReleaseBuffered();
        foreach (var endpoint in _simulation.Endpoints)
        {
            var isHealthy = endpoint.IsUp && (endpoint.Id >= _simulation.NodeCount || isHealthyNode(endpoint.Id));
            _simulation.Workload.Healthy[endpoint.Id] = isHealthy;
            if (isHealthy)
                _simulation.ExchangeHeartbeats(endpoint);
            if (isHealthy && endpoint is SimNode node)
                node.SetFullDiskMembers([]);
        }
    }

    private Predicate<int> ChooseHealthyNodes()
    {
        if (_simulation.Options.FaultFreeLatencyLimitMs > 0 || _simulation.Options.FailsOneMemberAtATime)
            return _ => true;
        for (var tries = 0; tries < 20 && !_random.OneIn(4); tries++)
        {
            var healthy = DrawNodes(_simulation.NodeCount);
            if (_simulation.Group.IsQuorum(n => healthy.Contains(n.Id)))
                return node => healthy.Contains(node);
        }
        return _ => true;
    }

    private void ScheduleNextFault()
    {
        if (_simulation.Options.MeanFaultIntervalMs == 0)
            return;
        _simulation.Schedule(
            1 + _random.Next(2 * _simulation.Options.MeanFaultIntervalMs),
            new SimEvent(EventKind.Fault, 0, 0, null, -1)
        );
    }

    // Returns a uniformly random subset of the nodes 0 to count - 1.
    private MemberSet DrawNodes(int count) => MemberSet.FromBits((uint)_random.Next(1 << count));

    private void Disconnect(Predicate<int> isDisconnectedNode)
    {
        var endpointCount = _simulation.Endpoints.Length;
        for (var a = 0; a < endpointCount; a++)
        {
            for (var b = 0; b < endpointCount; b++)
            {
                var cut = IsDisconnected(a) || IsDisconnected(b);
                _simulation.Network.Cut(a, b, cut);
            }
        }
        foreach (var node in _simulation.Nodes)
        {
            if (IsDisconnected(node.Id) && node.IsUp && _random.OneIn(2))
                CrashWithoutRestart(node);
        }

        bool IsDisconnected(int endpoint) => endpoint < _simulation.NodeCount && isDisconnectedNode(endpoint);
    }

    /// <summary>Schedules the operations that must succeed, because the cluster has healed.</summary>
    public void ScheduleFinalOperations()
    {
        // Members in different epochs cannot form a quorum together, so the final operations are delayed until lagging members
        // have received the latest configuration.
        var isBehind =
            _simulation.Cells is null && _simulation.Nodes.Where(n => n.IsUp).DistinctBy(n => n.Configuration.Epoch).Count() > 1;
        var startDelayMs = isBehind ? 2 * _simulation.Options.MeanDetectionDelayMs + 500 : 0;
        for (var key = 0; key < _simulation.Keys.Length; key++)
        {
            _simulation.Workload.ScheduleFinalOperation(startDelayMs + _random.Next(400), PickHealthyEndpoint(), key, put: false);
        }
        if (!_simulation.Options.VerifiesEveryEndpoint)
            return;
        // These operations start after shard ownership has stabilized. The first put may still have an unknown outcome, for two
        // reasons. A former owner may not have noticed yet that it lost the shard. Also, a restarted gateway has not seen
        // a committed version yet, and without one it cannot determine whether a retried put was applied.
        var delay = 3000;
        foreach (var endpoint in _simulation.Endpoints)
        {
            if (!_simulation.Workload.Healthy[endpoint.Id])
                continue;
            var key = _random.Next(_simulation.Keys.Length);
            _simulation.Workload.ScheduleFinalOperation(delay += 300, endpoint.Id, key, put: false);
            _simulation.Workload.ScheduleFinalOperation(delay += 300, endpoint.Id, key, put: true, mustSucceed: false);
            _simulation.Workload.ScheduleFinalOperation(delay += 300, endpoint.Id, key, put: true);
        }
    }

    private int PickHealthyEndpoint()
    {
        while (true)
        {
            var endpoint = _random.Next(_simulation.Endpoints.Length);
            if (_simulation.Workload.Healthy[endpoint])
                return endpoint;
        }
    }

    private void CutLinks()
    {
        for (var remaining = 1 + _random.Next(5); remaining > 0; remaining--)
        {
            _simulation.Network.Cut(_random.Next(_simulation.Endpoints.Length), _random.Next(_simulation.Endpoints.Length), true);
        }
        ScheduleViewUpdates();
    }

    // Assigns every node and client to one of two to four random partitions, so that all partition shapes occur, including
    // clients on the minority side.
    private void Partition()
    {
        var sides = 2 + _random.Next(3);
        var side = new int[_simulation.Endpoints.Length];
        for (var i = 0; i < side.Length; i++)
            side[i] = _random.Next(sides);
        for (var a = 0; a < side.Length; a++)
        {
            for (var b = 0; b < side.Length; b++)
                _simulation.Network.Cut(a, b, side[a] != side[b]);
        }
        _simulation.Network.ReleaseBuffered();
        ScheduleViewUpdates();
    }

    /// <summary>Cuts all links of a node. Every endpoint detects that after the usual delay.</summary>
    public void Isolate(SimNode node)
    {
        foreach (var other in _simulation.Endpoints)
        {
            _simulation.Network.Cut(node.Id, other.Id, true);
            _simulation.Network.Cut(other.Id, node.Id, true);
        }
        ScheduleViewUpdates();
    }

    public void HealLinks()
    {
        for (var a = 0; a < _simulation.Endpoints.Length; a++)
        {
            for (var b = 0; b < _simulation.Endpoints.Length; b++)
                _simulation.Network.Cut(a, b, false);
        }
        _simulation.Network.ReleaseBuffered();
        ScheduleViewUpdates();
    }

    /// <summary>
    /// Schedules a delayed update for every node or client whose view of reachability or disk space is out of date.
    /// </summary>
    public void ScheduleViewUpdates()
    {
        foreach (var endpoint in _simulation.Endpoints)
        {
            var hasCurrentDiskView = endpoint is not SimNode node || node.FullDiskMembers == _simulation.GetFullDiskMembers(node);
            var hasCurrentView = endpoint.View == _simulation.GetReportedView(endpoint.Id) && endpoint.Suspected.IsEmpty;
            if (hasCurrentView && hasCurrentDiskView && endpoint.Links is not { HasOutdatedSession: true })
                continue;
            var delay = 1 + _random.Next(2 * _simulation.Options.MeanDetectionDelayMs);
            _simulation.Schedule(delay, new SimEvent(EventKind.UpdateView, endpoint.Id, endpoint.Id, null, -1));
        }
    }

    private void InjectWrongView(ISimEndpoint endpoint)
    {
        if (!endpoint.IsUp)
            return;
        var drawn = DrawNodes(_simulation.Cells is null ? _simulation.NodeCount : endpoint.Configuration.Members.Count);
        if (_simulation.Options.InjectsSuspicions && _random.OneIn(2))
            endpoint.SetView(endpoint.View, drawn);
        else
            endpoint.SetView(drawn);
        _simulation.Schedule(1 + _random.Next(500), new SimEvent(EventKind.UpdateView, endpoint.Id, endpoint.Id, null, -1));
    }

    // Cuts a node off from the other nodes. They detect the failure immediately, but the disconnected node does not, so it keeps
    // acting as shard owner for the clients that can reach it.
    private void CutUndetected(SimNode node)
    {
        foreach (var other in _simulation.Nodes)
        {
            if (other == node)
                continue;
            _simulation.Network.Cut(node.Id, other.Id, true);
            _simulation.Network.Cut(other.Id, node.Id, _random.OneIn(2));
            if (other.IsUp && SimGroup.SlotOf(other.Configuration, node.Id) is >= 0 and var slot)
                other.SetView(other.View.Without(slot));
        }
        _simulation.Schedule(200 + _random.Next(800), new SimEvent(EventKind.UpdateView, node.Id, node.Id, null, -1));
    }

    public SimNode FindLatestOwner() => _simulation.Nodes.MaxBy(n => n.Coordinator?.Proposer.GetOwner(0).Ballot ?? Ballot.None)!;

    /// <summary>Cuts all links of a node and restores all others. Only the other endpoints detect that.</summary>
    public void IsolateUndetected(SimNode node)
    {
        foreach (var from in _simulation.Endpoints)
        {
            foreach (var to in _simulation.Endpoints)
                _simulation.Network.Cut(from.Id, to.Id, from == node || to == node);
        }
        foreach (var other in _simulation.Endpoints.Where(p => p != node))
            _simulation.ExchangeHeartbeats(other);
    }

    private void SlowDownRandomLinks()
    {
        _simulation.Network.SlowTo = _random.Next(-1, _simulation.NodeCount);
        _simulation.Network.SlowFrom = _random.Next(-1, _simulation.NodeCount);
    }

    private void Crash(SimNode node)
    {
        if (!node.IsUp)
            return;
        CrashWithoutRestart(node);
        ScheduleRestart(node);
    }

    public void CrashWithoutRestart(SimNode node)
    {
        node.Crash();
        _simulation.Workload.OnEndpointCrashed(node.Id);
        ScheduleViewUpdates();
    }

    private void FillDisk(SimNode node)
    {
        ReserveBudget[] budgets = [ReserveBudget.ReadOnly, default, new(0, 1 << 20), new(4096, 8192), new(1 << 20, 1 << 20)];
        var budget = budgets[_random.Next(budgets.Length)];
        var isExhausted = budget.IsReadOnly || (budget.IsSpent && _random.OneIn(2));
        node.DiskSpace = node.DiskSpace.IsFull
            ? DiskSpaceStatus.NoDisk
            : new DiskSpaceStatus(true, isExhausted, 0) { Budget = budget };
        if (node.IsUp)
            node.SetFullDiskMembers(_simulation.GetFullDiskMembers(node));
        ScheduleViewUpdates();
    }

    private void CorruptStore(SimNode node)
    {
        if (!node.IsUp || !OthersAreQuorum(node))
            return;
        LostDisks++;
        node.LoseStore();
        ScheduleViewUpdates();
    }

    private static bool OthersAreQuorum(SimNode node) => node.Group.IsQuorum(n => n != node);

    // Simulates an operator who requests a membership change at the given node. The request is rejected if another change is in
    // progress.
    private void RequestReconfiguration(SimNode node)
    {
        if (node.IsUp)
            node.Master.Propose(record =>
                record.Goal is null && GenerateConfiguration(record.Configuration, node.Group) is { } goal
                    ? record with
                    {
                        Goal = goal,
                        Revision = record.Revision + 1,
                    }
                    : null
            );
    }

    private Configuration? GenerateConfiguration(Configuration current, SimGroup group)
    {
        var slotCount = Math.Min(current.Members.Count + 1, Votes.MaxMembers);
        var members = Enumerable
            .Range(0, slotCount)
            .Select(i => i < current.Members.Count ? current.Members[i] : Member.Vacant)
            .ToArray();
        var votes = Enumerable.Range(0, slotCount).Select(i => current.Votes[i]).ToArray();
        int[] occupiedSlots = [.. Enumerable.Range(0, slotCount).Where(i => members[i] != Member.Vacant)];
        int[] freeSlots = [.. Enumerable.Range(0, slotCount).Where(i => members[i] == Member.Vacant)];
        var spareNodes = group.Nodes.Where(n => SimGroup.SlotOf(current, n.Id) < 0).ToArray();
        var slot = _random.Pick(occupiedSlots);
        switch (_random.Next(4))
        {
            case 0: // Swap the votes of two members, which can make a different node the master.
                var other = _random.Pick(occupiedSlots);
                (votes[slot], votes[other]) = (votes[other], votes[slot]);
                break;
            case 1 when spareNodes.Length > 0:
                members[slot] = SimGroup.CreateMember(_random.Pick(spareNodes).Id);
                break;
            case 2 when spareNodes.Length > 0 && freeSlots.Length > 0:
                members[freeSlots[0]] = SimGroup.CreateMember(_random.Pick(spareNodes).Id);
                votes[freeSlots[0]] = _random.Next(2);
                break;
            case 3 when occupiedSlots.Length > 3:
                (members[slot], votes[slot]) = (Member.Vacant, 0);
                break;
            default:
                return null;
        }
        return votes.Sum() > 0 ? current.With(members, votes, current.Epoch) : null;
    }

    private void LoseState(SimNode node, Action replaceStore)
    {
        if (!OthersAreQuorum(node))
            return;
        var wasUp = node.IsUp;
        LostDisks++;
        replaceStore();
        _simulation.Workload.OnEndpointCrashed(node.Id);
        ScheduleViewUpdates();
        if (wasUp)
            ScheduleRestart(node);
    }

    private void ScheduleRestart(SimNode node) =>
        _simulation.Schedule(
            _random.Next(_random.OneIn(3) ? 1000 : 50),
            new SimEvent(EventKind.Restart, node.Id, node.Id, null, node.Incarnation)
        );
}
