// Hosts the Replica of one simulated node, as ReplicaActor does in production, and simulates the duration of disk syncs. Output
// is flushed after every input. Responses to requests that arrive during a sync are sent as one batch.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal sealed class SimReplica
{
    public const ulong ClusterId = 1;

    private readonly Simulation _world;
    private readonly SimNode _node;
    private readonly Replica _replica;
    private long _micros;
    private ReplicaMessage[] _unsynced = []; // The messages that wait for the current sync to complete.

    public SimReplica(Simulation world, SimNode node, Configuration configuration)
    {
        (_world, _node) = (world, node);
        var options = world.Options;
        var limits = new ReplicaLimits(options.FrameSize, new CatchUpLimits(options.CompareEvery, 10, options.FrameSize))
        {
            KeysPerLook = 100,
            MostReadElsewhere = options.LargeAbove,
            MostHeld = options.MostHeld,
            ChangeLog = options.ChangeLog,
            NowMicros = () => _micros += 2000, // Each reading advances the clock by 2 ms to simulate processing time.
        };
        _replica = new Replica(configuration, node.Place, node.Store, limits, world.Random, world.Rules);
        Hub = options.Watches ? new SimHub(world, node, _replica) : null;
        if (node.Adopted.IsNewerThan(world.Group.First))
            // A production node also passes its configuration to the replica at startup.
            _replica.Learn(node.Adopted);
    }

    /// <summary>Gets a value indicating whether the replica has background work, even without client requests.</summary>
    public bool IsBusy =>
        Hub is not null
        || _replica.Recovery is not null
        || _replica.OwesState
        || (_node.HasMemory && _world.Options.CompareEvery > 0);

    /// <summary>Gets the node's watch hub, or null if the run has no watcher.</summary>
    public SimHub? Hub { get; }

    public uint Epoch => _replica.Epoch;

    public bool IsMember => _replica.IsMember;

    /// <summary>Gets the number of keys for which two replicas stored different values under the same version.</summary>
    public long Divergent => _replica.CatchUp.Divergent;

    /// <returns>False if the message is not addressed to the replica.</returns>
    public bool TryHandle(object message)
    {
        if (Hub?.TryHandle(message) == true)
        {
            Flush();
            return true;
        }
        _replica.Room = _node.Room;
        if (message is ReplicaRequest request)
            _replica.OnRequest(request);
        else if (!_replica.TryHandle(message))
            return false;
        Flush();
        return true;
    }

    public void Learn(ConfigurationRecord record)
    {
        _replica.Learn(record);
        Flush();
    }

    /// <summary>Handles a request for one page of a scan of the replica's records.</summary>
    public void OnScan(ScanQuestion question, int from)
    {
        _replica.OnScan(question, from);
        Flush();
    }

    /// <summary>Passes the node's current state, reachability view and disk status to the replica.</summary>
    public void SetView(long clockMs)
    {
        _replica.Room = _node.Room;
        var state =
            _node.HasMemory ? NodeState.Voting
            : _node.Recovers ? NodeState.LostMemory
            : NodeState.Waiting;
        _replica.SetView(new ReplicaView(state, _node.View, _node.View, _node.Full) { ClusterId = ClusterId }, clockMs);
        Flush();
    }

    public void OnTick(long clockMs)
    {
        Hub?.OnTick();
        if (_node.HasMemory && _world.Options.CompareEvery == 0)
            return;
        _replica.Room = _node.Room;
        _replica.OnTick(clockMs, _node.WallMs);
        Flush();
    }

    /// <summary>
    /// Completes a sync that covers the given number of journal entries, and sends the messages that waited for it.
    /// </summary>
    public void Synced(int written)
    {
        ((SimStore)_node.Store).Synced(written);
        OnSynced(_unsynced);
        Flush();
    }

    private void Flush()
    {
        var output = _replica.Flush();
        // Copy the output, because sending a message can trigger another flush that reuses the same output object.
        var (atOnce, afterSync, mustSync) = (output.AtOnce.ToArray(), output.AfterSync.ToArray(), output.MustSync);
        Send(atOnce);
        if (!mustSync)
            return;
        if (_node.Store is SimStore { IsDirty: true } disk)
            BeginSync(disk, afterSync);
        else
            OnSynced(afterSync);
        if (_replica.HasOutput)
            Flush();
    }

    private void BeginSync(SimStore disk, ReplicaMessage[] afterSync)
    {
        _unsynced = afterSync;
        var time = 1 + _world.Random.Next(_world.Options.SyncTime);
        _world.After(time, new SimEvent(EventKind.Synced, _node.Id, _node.Id, this, _node.Life) { Number = disk.Written });
    }

    // Send the waiting messages before notifying the replica, because the notification can install a new epoch and the messages
    // belong to the old epoch.
    private void OnSynced(ReplicaMessage[] waited)
    {
        Send(waited);
        _replica.OnSynced();
    }

    private void Send(ReplicaMessage[] messages)
    {
        if (messages.Length == 0)
            return;
        _world.Invariants?.BeginOutput();
        foreach (var each in messages)
            Send(each);
    }

    private void Send(in ReplicaMessage said)
    {
        switch (said.Message)
        {
            case MemoryRecovered:
                _node.HasRecovered();
                break;
            case Promises promises when promises.ByShard.All(p => p.IsNone):
                break;
            case ScanRead scan:
                if (scan.Page is not null)
                    _world.Network.Send(_node.Id, (int)scan.Asker, scan.Page, _replica.Epoch);
                break;
            default:
                if (said.To == ReplicaReceiver.Driver || said.Member == _node.Place)
                    _world.Network.Send(_node.Id, _node.Id, said.Message, _replica.Epoch);
                else
                    _node.SendTo(said.Member, said.Message, _replica.Epoch);
                break;
        }
    }
}
