// Hosts the Replica of one simulated node, as ReplicaActor does in production, and simulates the duration of disk syncs. Output
// is flushed after every input. Responses to requests that arrive during a sync are sent as one batch.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Simulator.Engine;

internal sealed class SimReplica
{
    public const ulong ClusterId = 1;

    private readonly Simulation _simulation;
    private readonly SimNode _node;
    private readonly Replica _replica;
    private long _micros;
    private ReplicaMessage[] _awaitingSync = []; // The messages that wait for the current sync to complete.

    public SimReplica(Simulation simulation, SimNode node, Configuration configuration)
    {
        (_simulation, _node) = (simulation, node);
        var options = simulation.Options;
        var limits = new ReplicaLimits(
            options.FrameSize,
            new AntiEntropyLimits(options.AntiEntropyIntervalMs, 10, options.FrameSize)
            {
                MinRecordsForPass = options.MinRecordsForRepairPass,
                PassDelayMs = 0,
            }
        )
        {
            KeysPerRefresh = options.Proposer.ThrottleAfterMs == 0 ? 1 : 100, // Size 1 lets batches fill, signaling a backlog.
            RemoteReportDelayMs = 0,
            RangeErasureDelayMs = options.RangeErasureDelayMs,
            MaxRemoteReadBytes = options.LargeValueThreshold,
            Stream = options.Stream,
            ChangeLog = options.ChangeLog,
            // Each clock read advances the clock by 1 ms, to simulate processing time.
            NowMicros = () => 1000 * node.ClockMs + (_micros += 1000),
        };
        _replica = new Replica(configuration, node.Slot, node.Store, limits, simulation.Random, simulation.Rules);
        Hub = options.HasWatcher ? new SimHub(simulation, node, _replica) : null;
        if (node.InstalledConfiguration.IsNewerThan(node.Group.First))
            // A production node also passes its configuration to the replica at startup.
            _replica.OnConfigurationCommitted(node.InstalledConfiguration);
    }

    /// <summary>Gets a value indicating whether the replica has background work, even without client requests.</summary>
    public bool IsBusy =>
        Hub is not null
        || _replica.Recovery is not null
        || _replica.HasBackgroundWork
        || (_node.HasCompleteState && _simulation.Options.AntiEntropyIntervalMs > 0);

    /// <summary>Gets the node's watch hub, or null if the run has no watcher.</summary>
    public SimHub? Hub { get; }

    public uint Epoch => _replica.Epoch;

    public bool IsMember => _replica.IsMember;

    /// <summary>Gets the number of keys for which two replicas stored different values under the same version.</summary>
    public long DivergentKeyCount => _replica.AntiEntropy.DivergenceCount;

    /// <returns>False if the message is not addressed to the replica.</returns>
    public bool TryHandle(object message)
    {
        if (Hub?.TryHandle(message) == true)
        {
            Flush();
            return true;
        }
        _replica.DiskSpace = _node.DiskSpace;
        if (message is ReplicaRequest request)
        {
            _replica.SetTime(_node.ClusterTime.EarliestMs);
            _replica.OnRequest(request);
        }
        else if (message is RangeSliceRequest local && local.From == _node.Slot)
            _replica.OnRangeSliceRequest(local);
        else if (!_replica.TryHandle(message))
            return false;
        Flush();
        return true;
    }

    public void OnIngest(Ingest ingest, int from)
    {
        _replica.DiskSpace = _node.DiskSpace;
        _replica.OnIngest(ingest, SimGroup.CreateMember(from));
        Flush();
    }

    public void OnSnapshotRequest(SnapshotRequest request, Action<SnapshotResponse> respond)
    {
        _replica.OnSnapshotRequest(request, _node.ClockMs, _node.ClusterTime.EarliestMs, respond);
        Flush();
        _node.EnsureTickingIfBusy();
    }

    public void InstallConfiguration(ConfigurationRecord record)
    {
        _replica.OnConfigurationCommitted(record);
        Flush();
    }

    public void ForceRecovery()
    {
        _replica.ForceRecovery();
        Flush();
    }

    /// <summary>Passes the node's current state, reachability view and disk status to the replica.</summary>
    public void SetView(long clockMs)
    {
        _replica.DiskSpace = _node.DiskSpace;
        if (_node.Membership is null)
            _replica.SetView(CreateOracleView(), clockMs);
        else if (_node.Membership.View is { } view && view.AppliesTo(_node.Store.Identity.Id, Epoch))
            _replica.SetView(view.ToReplicaView(), clockMs);
        Flush();
    }

    private ReplicaView CreateOracleView()
    {
        var state =
            _node.HasCompleteState ? NodeState.Voting
            : _node.RecoversLostState ? NodeState.Recovering
            : NodeState.Waiting;
        return new(state, _node.View, _node.View, _node.FullDiskMembers) { ClusterId = ClusterId, Budgets = _node.Budgets };
    }

    public void OnTick(long clockMs)
    {
        Hub?.OnTick();
        if (_node.HasCompleteState && _simulation.Options.AntiEntropyIntervalMs == 0)
        {
            _replica.Snapshots.OnTick(clockMs);
            if (_replica.HasOutput)
                Flush();
            return;
        }
        _replica.DiskSpace = _node.DiskSpace;
        _replica.OnTick(clockMs, _node.ClusterTime.EarliestMs);
        Flush();
    }

    /// <summary>
    /// Completes a sync that covers the given number of journal entries, and sends the messages that waited for it.
    /// </summary>
    public void OnSyncCompleted(int written)
    {
        ((SimStore)_node.Store).MarkSynced(written);
        FinishSync(_awaitingSync);
        Flush();
    }

    private void Flush()
    {
        var output = _replica.Flush();
        // Copy the output, because sending a message can trigger another flush that reuses the same output object.
        var (immediate, afterSync, mustSync) = (output.Immediate.ToArray(), output.AfterSync.ToArray(), output.MustSync);
        Send(immediate);
        if (mustSync && _node.Store is SimStore { IsDirty: true } disk)
            BeginSync(disk, afterSync);
        else if (mustSync)
            FinishSync(afterSync);
        if (_replica.HasOutput)
            Flush();
    }

    private void BeginSync(SimStore disk, ReplicaMessage[] afterSync)
    {
        _awaitingSync = afterSync;
        var durationMs = 1 + _simulation.Random.Next(_simulation.Options.MaxSyncTimeMs);
        _simulation.Schedule(
            durationMs,
            new SimEvent(EventKind.Synced, _node.Id, _node.Id, this, _node.Incarnation) { Number = disk.WrittenCount }
        );
    }

    // Send the pending messages before notifying the replica of the sync. The replica may then switch to a new epoch, but these
    // messages must carry the old one.
    private void FinishSync(ReplicaMessage[] pending)
    {
        Send(pending);
        _replica.OnSynced();
    }

    private void Send(ReplicaMessage[] messages)
    {
        if (messages.Length == 0)
            return;
        _simulation.Invariants?.BeginOutput();
        foreach (var message in messages)
            Send(message);
    }

    private void Send(in ReplicaMessage outgoing)
    {
        if (outgoing.Message is RangeSlice slice && SimGroup.NodeAt(_node.Configuration, outgoing.Member) is >= 0 and var reader)
            _simulation.Nodes[reader].SliceReceivers[slice.Nonce] = outgoing.To;
        switch (outgoing.Message)
        {
            case RecoveryCompleted:
                _node.OnRecoveryCompleted();
                break;
            case ClusterIdentitySynced:
                _node.OnIdentitySynced();
                break;
            case IngestReply reply:
                _simulation.Network.Send(_node.Id, SimGroup.NodeOf(reply.To), reply.Ack, _replica.Epoch);
                break;
            case PromisedBallots promises when promises.ByShard.All(p => p.IsNone):
                break;
            default:
                if (outgoing.To == ReplicaReceiver.Host || outgoing.Member == _node.Slot)
                    _simulation.Network.Send(_node.Id, _node.Id, outgoing.Message, _replica.Epoch);
                else
                    _node.SendTo(outgoing.Member, outgoing.Message, _replica.Epoch);
                break;
        }
    }
}
