// Injects faults that target a shard move. Faults at random times rarely hit the few milliseconds in which a step of a move is
// vulnerable, so these faults are triggered by a command or a message of the move.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

internal sealed class CellFaults(Simulation simulation, CellOptions options)
{
    private const int MaxLateEpochMs = 400;

    private readonly SimRandom _random = simulation.Random;

    // The time until which each node ignores the configurations that other nodes send to it.
    private readonly long[] _missesUntilMs = new long[options.NodeCount];
    private SimNode? _absentee; // The member that does not learn that a shard has left its cell.
    private SimNode? _puller; // The node whose reads from a move's source cell (pulls) are delayed.
    private long _pullsHeldUntilMs;

    public bool MissesConfiguration(SimNode node, ConfigurationRecord record) =>
        _missesUntilMs[node.Id] > simulation.NowMs && !(options.DeliversLogPause && record.Configuration.Placement.IsLogPaused);

    /// <summary>
    /// Returns true if an isolated endpoint must stay unaware of its isolation, so that it keeps acting as shard owner.
    /// </summary>
    public bool IsIsolatedUnawares(ISimEndpoint endpoint) => endpoint == _puller && simulation.NowMs < _pullsHeldUntilMs;

    public void OnMoveRequested()
    {
        if (simulation.IsHealed)
            return;
        foreach (var node in simulation.Nodes)
        {
            if (node != _absentee && _random.Chance(options.LateEpochRate))
                MissConfigurations(node, 1 + _random.Next(MaxLateEpochMs));
        }
        if (!options.MissesDeparture || _absentee is not null)
            return;
        _absentee = simulation.Group.Nodes[1 + _random.Next(options.Votes[0].Length - 1)];
        _missesUntilMs[_absentee.Id] = long.MaxValue;
    }

    /// <summary>
    /// Stops withholding configurations from the member that was kept unaware of a shard's move to another cell. This happens at
    /// a random step while the shard moves back.
    /// </summary>
    public void OnInstalled(Placement placement)
    {
        if (_absentee is null || placement.Cell != 0 || _missesUntilMs[_absentee.Id] != long.MaxValue)
            return;
        var shard = simulation.Keys[0].Shard(placement.Map.Shards.Count);
        if (placement.GetArrivalEpoch(shard) > _absentee.Configuration.Epoch && _random.OneIn(2))
            MissConfigurations(_absentee, 0);
    }

    /// <summary>Returns the time by which a packet is delayed in addition to its normal delay, in milliseconds.</summary>
    public long NextExtraDelayMs(Packet packet)
    {
        if (packet.Message is CellRangeRequest)
            return NextRangeDelayMs();
        if (packet.Message is Ingest)
            return _random.Chance(options.LateIngestRate) ? _random.Next(800) : 0;
        if (NextApplyDelayMs(packet) is > 0 and var delayMs)
            return delayMs;
        if (packet.Message is ReplicaRequest { Items: [{ Operation: ReplicaOperation.Accept } accept, ..] })
        {
            var isAffected = simulation.Nodes[packet.From].Group == simulation.Group && accept.Key != ConfigurationRecord.Key;
            return isAffected && _random.Chance(options.LateAcceptRate) ? _random.Next(300) : 0;
        }
        if (packet.Message is ReplyBatch { Replies: [{ Status: ReplyStatus.Done } reply, ..] })
        {
            var isToWrite = simulation.Workload.Operations.Any(o =>
                !o.HasReturned && !o.Operation.IsRead && o.Ids.Contains(reply.Id)
            );
            return isToWrite && _random.Chance(options.LateReplyRate) ? _random.Next(3000) : 0;
        }
        if (packet.Message is not RequestBatch { Requests: [{ Operation.Kind: OperationKind.Pull }, ..] })
            return 0;
        if (_puller is null && _random.Chance(options.LatePullRate))
            HoldPulls(simulation.Nodes[packet.From]);
        return packet.From == _puller?.Id ? Math.Max(0, _pullsHeldUntilMs - simulation.NowMs) : 0;
    }

    /// <summary>Returns the additional delay of a packet that applies a logged write, in milliseconds.</summary>
    public int NextApplyDelayMs(Packet packet)
    {
        var isAffected =
            options.LateApplyRate > 0 && packet.Message is ReplicaRequest request && request.Items.Any(IsLoggedWrite);
        return isAffected && _random.Chance(options.LateApplyRate) ? _random.Next(200) : 0;
    }

    /// <summary>Returns the time by which the next step of a range read is delayed, in milliseconds.</summary>
    public int NextRangeDelayMs() => !simulation.IsHealed && _random.Chance(options.LateRangeRate) ? _random.Next(200) : 0;

    /// <summary>Cuts a cell off from the other cells, and restores all other links.</summary>
    public void Partition(SimGroup cell)
    {
        var includesClients = _random.OneIn(2);
        foreach (var from in simulation.Endpoints)
        {
            foreach (var to in simulation.Endpoints)
            {
                var isAffected = includesClients || (from is SimNode && to is SimNode);
                simulation.Network.Cut(from.Id, to.Id, isAffected && (from.Group == cell) != (to.Group == cell));
            }
        }
        simulation.Network.ReleaseBuffered();
        simulation.ScheduleViewUpdates();
    }

    public void Heal()
    {
        Array.Clear(_missesUntilMs);
        _pullsHeldUntilMs = 0;
    }

    /// <summary>Chooses the nodes that are healthy after the fault phase. In some cells, one member stays disconnected.</summary>
    public Predicate<int> ChooseHealthyNodes()
    {
        var disconnected = new List<int>();
        foreach (var group in simulation.Groups)
        {
            var node = _random.Pick(group.Nodes);
            // Disconnect a member only in runs without spares, because a membership change may have to wait for any member.
            if (options.Spares == 0 && _random.OneIn(3) && group.IsQuorum(other => other != node))
                disconnected.Add(node.Id);
        }
        return node => !disconnected.Contains(node);
    }

    private bool IsLoggedWrite(ReplicaItem item) =>
        item.Operation == ReplicaOperation.Accept && simulation.Cells!.Invariants.WasLogged(item.Key, item.Record!);

    private void MissConfigurations(SimNode node, int durationMs)
    {
        _missesUntilMs[node.Id] = simulation.NowMs + durationMs;
        ScheduleHeartbeat(node, durationMs + 1);
    }

    // Delays a shard owner's reads from the source cell (pulls) and isolates the owner within its own cell. Another member then
    // takes over, and the move can finish before the delayed pull arrives.
    private void HoldPulls(SimNode puller)
    {
        var durationMs = _random.Next(100, 850);
        (_puller, _pullsHeldUntilMs) = (puller, simulation.NowMs + durationMs);
        Isolate(isCut: true);
        simulation.Schedule(durationMs + 50, new SimEvent(EventKind.CellStep, 0, 0, () => Isolate(isCut: false), -1));

        void Isolate(bool isCut)
        {
            if (simulation.IsHealed)
                return;
            foreach (var other in puller.Group.Nodes)
            {
                simulation.Network.Cut(puller.Id, other.Id, isCut);
                simulation.Network.Cut(other.Id, puller.Id, isCut);
                ScheduleHeartbeat(other, 1);
            }
        }
    }

    private void ScheduleHeartbeat(SimNode node, int delayMs) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.UpdateView, node.Id, node.Id, null, -1));
}
