// This class hosts the Reconfigurator state machine and delivers its output. Reads and writes go to the local gateway, and slice
// requests go to the replicas. Each committed configuration is broadcast to all members.
using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Addresses;
using Firecloud.Common.Logs;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;

namespace Firecloud.Actors.Master;

/// <summary>
/// Carries out membership changes and shard moves when this node is responsible for them. This class runs inside
/// <see cref="MasterActor"/> and is not thread-safe.
/// </summary>
/// <param name="node">The initial node context.</param>
/// <param name="self">The hosting actor, which receives operation results as <see cref="OperationCompleted"/> messages.</param>
/// <param name="system">The actor system, through which the members of other cells are contacted.</param>
internal sealed class MembershipChangeRunner(NodeContext node, IActorRef self, ActorSystem system)
{
    private readonly Reconfigurator _reconfigurator = new(node.Self, node.Record, Random.Shared)
    {
        MinMoveDurationMs = node.Settings.Proposer.TombstonePurgeDelayMs,
        StreamLimits = new() { NowMs = node.Time.MonotonicMs },
    };
    private readonly RemoteActors _masters = new(system, system.Name, $"user/{ActorNames.Node}/{ActorNames.Master}");
    private readonly RemoteActors _replicas = new(system, system.Name, $"user/{ActorNames.Node}/{ActorNames.Replica}");
    private NodeContext _node = node;
    private MemberSet _healthyMembers;

    // The new epoch that waits for the coordinator's pause, and the context whose members must receive it.
    private (NodeContext Sender, ConfigurationRecord Chosen)? _awaitingPause;

    // Prefer the configuration that was just committed, because the local replica may not have installed it yet.
    private ConfigurationRecord LatestRecord => _reconfigurator.LatestRecord;

    private MapExchange Maps => field ??= new MapExchange(_reconfigurator, _node.Boot);

    private long NowMs => _node.Time.MonotonicMs();

    /// <summary>Gets a value indicating whether a membership change is in progress on any node.</summary>
    public bool IsInProgress => LatestRecord.IsChangeInProgress;

    /// <summary>Gets a value indicating whether the hosting actor must tick frequently.</summary>
    public bool IsBusy => LatestRecord.HasUnfinishedWork || Maps.IsBusy;

    /// <summary>
    /// Gets the progress, from 0 to 1, of the re-replication or shard move that this node runs, or null if there is none.
    /// </summary>
    public double? CopyProgress => _reconfigurator.ReReplication?.Progress;

    /// <summary>
    /// Gets the progress, from 0 to 1, of copying shards to another cell, or null if this node is not copying any.
    /// </summary>
    public double? ExportProgress => LatestRecord.Configuration.Placement.IsExporting ? CopyProgress : null;

    /// <summary>Gets a human-readable description of the membership change in progress, or null if there is none.</summary>
    public string? Progress =>
        !IsInProgress ? null
        : _reconfigurator.ReReplication is { } reReplication
            ? $"re-replicating all keys to a quorum of the new configuration, {100 * reReplication.Progress:0} %"
        : LatestRecord.Goal is { } goal ? $"changing the membership to {MemberChange.FormatMembers(goal)}"
        : "re-replicating all keys to a quorum of the new configuration";

    /// <summary>Updates the state after the local node has installed a new configuration.</summary>
    public void OnConfigurationInstalled(ConfigurationInstalled installed)
    {
        _node = _node.WithConfiguration(installed.Record);
        _reconfigurator.OnConfigurationInstalled(installed.Record);
        OnTick(_healthyMembers);
    }

    /// <inheritdoc cref="Reconfigurator.OnConfigurationReceived"/>
    public void OnConfigurationReceived(Configuration other) => _reconfigurator.OnConfigurationReceived(other);

    /// <inheritdoc cref="Reconfigurator.OnConfigurationChosen"/>
    public void OnConfigurationChosen(ConfigurationRecord chosen)
    {
        _reconfigurator.OnConfigurationChosen(chosen);
        SendPending();
    }

    /// <summary>Advances the timers of the reconfiguration and sends any resulting messages.</summary>
    /// <param name="healthyMembers">The members that are responsive and can vote.</param>
    public void OnTick(MemberSet healthyMembers)
    {
        _healthyMembers = healthyMembers;
        _reconfigurator.OnTick(NowMs, healthyMembers);
        SendPending();
    }

    /// <summary>Notifies the exchange of cluster maps of the cells whose responsive members have changed.</summary>
    public void OnOtherCellsChanged(CellView? previous, CellView current)
    {
        foreach (var (cell, members) in current.Responsive)
        {
            // Successive views share a list until it changes.
            if (previous?.Responsive.GetValueOrDefault(cell) is { } earlier && !ReferenceEquals(earlier, members))
                Maps.OnReachabilityChanged(cell);
        }
    }

    /// <summary>Distributes the new epoch for which the coordinators have paused.</summary>
    public void OnPausedForEpoch(uint epoch)
    {
        if (_awaitingPause is not var (sender, chosen) || chosen.Configuration.Epoch != epoch)
            return;
        _awaitingPause = null;
        Send(sender, chosen);
    }

    /// <summary>Passes the result of a read or write to the reconfiguration state machine.</summary>
    public void OnOperationCompleted(OperationCompleted completed)
    {
        completed.Pending.Complete(completed.Result);
        SendPending();
    }

    /// <summary>Handles a slice of records that a member returned for re-replication.</summary>
    public void OnSlice(RangeSlice slice)
    {
        _reconfigurator.OnSlice(slice);
        SendPending();
    }

    /// <summary>Handles an acknowledgement from a replica of the cell to which shards are moving.</summary>
    public void OnIngestAck(IngestAck ack)
    {
        _reconfigurator.OnIngestAck(ack);
        SendPending();
    }

    private static AdminReply NoQuorum { get; } =
        new(
            false,
            "The membership could not be read from a quorum. Run 'firecloud status' to see which members are reachable. Nothing was changed."
        )
        {
            IsRetryable = true,
        };

    /// <summary>Executes a membership command from an operator.</summary>
    /// <param name="request">The membership command to execute.</param>
    /// <param name="requirement">The check of the members' <c>firecloud.cluster-id</c> settings.</param>
    /// <param name="onReply">A callback that receives the reply to the command.</param>
    public void Execute(MemberRequest request, ClusterIdRequirement requirement, Action<AdminReply> onReply)
    {
        var hasAddress = request.Command is MembershipCommand.Add or MembershipCommand.Replace or MembershipCommand.Move;
        Execute(
            hasAddress ? [request.Address] : [],
            request.IsDryRun,
            latest => requirement.CheckMemberChange(MemberChange.Plan(latest, request, _healthyMembers)),
            onReply
        );
    }

    /// <summary>Executes a command that changes the cluster map.</summary>
    /// <param name="request">The command to execute.</param>
    /// <param name="requirement">The check of the members' <c>firecloud.cluster-id</c> settings.</param>
    /// <param name="onReply">A callback that receives the reply to the command.</param>
    public void Execute(CellRequest request, ClusterIdRequirement requirement, Action<AdminReply> onReply) =>
        Execute(
            [.. request.Members.Select(m => m.ToString())],
            request.IsDryRun,
            latest =>
            {
                var planned = CellChange.Plan(
                    latest,
                    request,
                    _node.Shared.ClusterId,
                    wallMs: _node.Time.GetUtcNow().ToUnixTimeMilliseconds()
                );
                return request.Command == CellCommand.Add ? requirement.CheckNewCell(planned) : planned;
            },
            onReply
        );

    /// <summary>Handles a cluster map received from a member of another cell.</summary>
    public void OnMapUpdate(MapUpdate update, IActorRef sender)
    {
        Maps.OnUpdate(update, response => sender.Tell(_node.Codec.EncodeWithoutClusterId(response), self));
        SendPending();
    }

    private void Execute(
        string[] addresses,
        bool isDryRun,
        Func<ConfigurationRecord, PlannedChange> plan,
        Action<AdminReply> onReply
    )
    {
        if (addresses.Select(ValidateAddress).FirstOrDefault(error => error is not null) is { } error)
        {
            onReply(new AdminReply(false, error));
            return;
        }
        PlannedChange? planned = null;
        _reconfigurator.ProposeChange(
            latest =>
            {
                planned = Plan(latest, plan);
                return isDryRun ? null : planned.Value.Record;
            },
            outcome => onReply(planned?.ToReply(isDryRun, outcome) ?? NoQuorum)
        );
        SendPending();
    }

    // Plans a membership change. If the resulting configuration would be invalid, the planner throws ArgumentException and the
    // request is refused. Catching the exception is safe because planning has no side effects.
    private static PlannedChange Plan(ConfigurationRecord record, Func<ConfigurationRecord, PlannedChange> plan)
    {
        try
        {
            return plan(record);
        }
        catch (ArgumentException e)
        {
            return new PlannedChange(null, $"The resulting configuration would be invalid. {e.Message} Nothing was changed.");
        }
    }

    // Rejects an address that is not in canonical form. Member addresses are compared and printed as text, so two spellings of
    // one address would be treated as two different members.
    private static string? ValidateAddress(string address) =>
        !HostPort.IsCanonical(address)
            ? $"'{Escaping.Line(address)}' is not a valid address. Write host:port, with a host name or an IP address "
                + "(IPv6 in its shortest form and in brackets) and a port from 1 to 65535 without leading zeros. Nothing was changed."
            : null;

    private void SendPending()
    {
        Maps.OnTick(NowMs);
        foreach (var (member, update) in Maps.Outbox)
            _masters.Get(member.Host, member.Port).Tell(_node.Codec.EncodeWithoutClusterId(update), self);
        Maps.Outbox.Clear();
        // Loop because a request can complete synchronously and produce further requests.
        while (_reconfigurator.Requests.Count > 0)
        {
            var requests = _reconfigurator.Requests.ToArray();
            _reconfigurator.Requests.Clear();
            foreach (var operation in requests)
                _node
                    .Peers[_node.Self]
                    .Coordinator.Tell(
                        new ReconfigurationRequest(operation, self) { MinFloor = operation.MinFloor, IsInternal = true },
                        ActorRefs.NoSender
                    );
        }
        foreach (var (member, request) in _reconfigurator.SliceRequests)
            _node.Peers[member].Replica.Tell(member == _node.Self ? request : _node.Codec.Encode(request), self);
        _reconfigurator.OnSliceRequestsSent();
        if (_reconfigurator.ReReplication?.Ingests is { } ingests)
        {
            foreach (var (members, ingest) in ingests.Outbox)
            {
                var frame = _node.Codec.EncodeWithoutClusterId(ingest);
                foreach (var member in members)
                    _replicas.Get(member.Host, member.Port).Tell(frame, self);
            }
            ingests.Outbox.Clear();
        }
        if (_reconfigurator.TakeBroadcast() is { } chosen)
            Broadcast(chosen);
    }

    // Sends a newly committed configuration to the local replica and to all other members. A member that misses the message
    // detects the new configuration through heartbeats.
    private void Broadcast(ConfigurationRecord chosen)
    {
        if (chosen.Configuration.Epoch == _node.Configuration.Epoch)
        {
            Send(_node, chosen);
            return;
        }
        _awaitingPause = (_node, chosen);
        _node.Peers[_node.Self].Coordinator.Tell(new PauseForEpoch(chosen.Configuration.Epoch), ActorRefs.NoSender);
    }

    private static void Send(NodeContext sender, ConfigurationRecord chosen)
    {
        sender.Peers[sender.Self].Replica.Tell(new ConfigurationUpdate(chosen), ActorRefs.NoSender);
        var frame = sender.Codec.Encode(new ConfigurationUpdate(chosen));
        foreach (var peer in sender.Peers.Others)
            peer.Membership.Tell(frame, ActorRefs.NoSender);
    }

    /// <summary>Carries the result of a reconfiguration read or write back to the hosting actor.</summary>
    internal sealed record OperationCompleted(PendingRequest Pending, OperationResult Result);

    private sealed class ReconfigurationRequest(PendingRequest pending, IActorRef self)
        : PendingRequest(pending.Key, pending.Operation, pending.TimeoutMs)
    {
        public override void Complete(in OperationResult result) =>
            self.Tell(new OperationCompleted(pending, result), ActorRefs.NoSender);
    }
}
