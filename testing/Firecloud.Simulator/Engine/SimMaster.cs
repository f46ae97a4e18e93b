// Hosts the Reconfigurator and the MapExchange of one simulated node, as MembershipChangeRunner does in production.
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Simulator.Engine;

internal sealed class SimMaster
{
    private readonly Simulation _simulation;
    private readonly SimNode _node;
    private readonly Reconfigurator _reconfigurator;
    private readonly MapExchange? _maps; // Null if the run has a single replica group.
    private ConfigurationRecord? _awaitingPause;

    public SimMaster(Simulation simulation, SimNode node)
    {
        (_simulation, _node) = (simulation, node);
        if (simulation.Options.Cells is not { } cells)
        {
            _reconfigurator = new Reconfigurator(node.Slot, node.InstalledConfiguration, simulation.Random, simulation.Rules)
            {
                StreamLimits = simulation.Options.Stream,
                MinDeletionAgeMs = 20,
            };
            return;
        }
        _reconfigurator = new Reconfigurator(node.Slot, node.InstalledConfiguration, simulation.Random, simulation.Rules)
        {
            StreamLimits = simulation.Options.Stream,
            PollIntervalMs = cells.PollIntervalMs,
            MinMoveDurationMs = cells.MinMoveDurationMs,
            MaxLogPauseMs = cells.MaxLogPauseMs,
        };
        _maps = new MapExchange(_reconfigurator, boot: (ulong)node.Incarnation << 40, simulation.Rules);
    }

    /// <summary>
    /// Gets a value indicating whether the node has configuration work that needs timer ticks. In a multi-cell run, only each
    /// cell's preferred member does this work.
    /// </summary>
    public bool IsBusy =>
        _maps is null
            ? _simulation.Options.ChangesEpochs
                && _node.InstalledConfiguration is { IsChangeInProgress: true } or { Configuration.DeletedRanges.IsEmpty: false }
            : _reconfigurator.IsPreferredMember && (_node.InstalledConfiguration.HasUnfinishedWork || _maps.IsBusy || IsOutdated);

    // A real node always ticks. The simulator lets an idle node tick only if its periodic work could find something new.
    private bool IsOutdated =>
        !_simulation.Cells!.DoMapsAgree
        || _reconfigurator.PendingUpdate is not null
        || _node.Group.Newest.IsNewerThan(_node.InstalledConfiguration);

    public void OnConfigurationInstalled(ConfigurationRecord record)
    {
        _reconfigurator.OnConfigurationInstalled(record);
        OnViewChanged();
    }

    public void OnViewChanged()
    {
        if (_maps is not null)
            OnTick();
    }

    public void OnPausedForEpoch() => Broadcast(_awaitingPause!);

    public void OnConfigurationChosen(ConfigurationRecord chosen)
    {
        _reconfigurator.OnConfigurationChosen(chosen);
        Flush();
    }

    public void OnSessionChanged(SimNode peer) => _maps!.OnReachabilityChanged(peer.Configuration.Placement.Cell);

    public void OnTick()
    {
        _reconfigurator.OnTick(_node.ClockMs, _node.Usable - _node.Avoided);
        Flush();
    }

    /// <summary>Submits an operator's change of the configuration record.</summary>
    public void Propose(Func<ConfigurationRecord, ConfigurationRecord?> change)
    {
        _reconfigurator.ProposeChange(change, _ => { });
        Flush();
    }

    /// <summary>Handles the messages that are accepted in any epoch.</summary>
    /// <returns>False if the message is of another kind.</returns>
    public bool TryHandle(int from, object message)
    {
        switch (message)
        {
            case ConfigurationRequest:
                Send(from, SimCellLinks.CreateHeartbeatResponse(_node));
                return true;
            case MapUpdate update:
                _maps!.OnUpdate(update, response => Send(from, response));
                break;
            case RangeSlice slice when _node.SliceReceivers[slice.Nonce] == ReplicaReceiver.Reconfigurator:
                _reconfigurator.OnSlice(slice);
                break;
            case IngestAck ack:
                _reconfigurator.OnIngestAck(ack);
                break;
            case RequestCompleted completed:
                completed.Request.Complete(completed.Result);
                break;
            default:
                return false;
        }
        Flush();
        return true;
    }

    // Sends the pending requests, and broadcasts a newly chosen configuration to all nodes of the group.
    private void Flush()
    {
        if (_maps is not null && _reconfigurator.IsPreferredMember)
            FlushMaps(_maps);
        foreach (var (member, query) in _reconfigurator.SliceRequests)
            _node.SendTo(member, query, _node.Coordinator!.Epoch);
        _reconfigurator.OnSliceRequestsSent();
        if (_reconfigurator.ReReplication?.Ingests is { } ingests)
        {
            foreach (var (members, ingest) in ingests.Outbox)
                Array.ForEach(members, member => Send(SimGroup.NodeOf(member), ingest));
            ingests.Outbox.Clear();
        }
        if (_reconfigurator.Requests.Count > 0)
        {
            PendingRequest[] requests = [.. _maps is null ? _reconfigurator.Requests : _reconfigurator.Requests.Select(Wrap)];
            _reconfigurator.Requests.Clear();
            _node.SubmitAll(requests);
        }
        if ((_maps is null ? _reconfigurator.PendingUpdate : _reconfigurator.TakeBroadcast()) is not { } update)
            return;
        if (update.Configuration.Epoch > _node.Configuration.Epoch)
        {
            _awaitingPause = update;
            _node.PauseForEpoch(update.Configuration.Epoch);
        }
        else
            Broadcast(update);
    }

    private void Broadcast(ConfigurationRecord update)
    {
        _node.InstallConfiguration(update);
        foreach (var other in _node.Group.Nodes)
        {
            if (other != _node)
                Send(other.Id, new ConfigurationUpdate(update));
        }
    }

    private void FlushMaps(MapExchange maps)
    {
        maps.OnTick(_node.ClockMs);
        foreach (var (member, update) in maps.Outbox)
            Send(SimGroup.NodeOf(member), update);
        maps.Outbox.Clear();
        _node.EnsureTickingIfBusy();
    }

    private PendingRequest Wrap(PendingRequest request) =>
        new MailboxRequest(_node, request) { MinFloor = request.MinFloor, IsInternal = true };

    private void Send(int to, object message) => _simulation.Network.Send(_node.Id, to, message, _node.Coordinator!.Epoch);

    private sealed record RequestCompleted(PendingRequest Request, OperationResult Result);

    // Returns the result through the node's mailbox, so that the next step does not have to wait for a tick.
    private sealed class MailboxRequest(SimNode node, PendingRequest request)
        : PendingRequest(request.Key, request.Operation, request.TimeoutMs)
    {
        public override void Complete(in OperationResult result) =>
            node.Simulation.Network.Send(node.Id, node.Id, new RequestCompleted(request, result), 0);
    }
}
