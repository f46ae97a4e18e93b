// Despite its name, this actor runs on every node, not only on the master. The master is the member that has the most votes and
// therefore breaks ties.
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Master;

/// <summary>
/// Serves status requests, cluster configuration requests from clients, and admin commands, including membership changes.
/// </summary>
internal sealed class MasterActor : UntypedActor, IWithTimers
{
    private sealed record TransportStatisticsReceived(IActorRef ReplyTo, Caller? Remote, TransportStatistics? Transport);

    private const int MaxClients = 100;

    private const int TickMs = 50;
    private const int IdleTickMs = 1000;

    // The reply to a command that timed out. It reports an unknown outcome, because the command is still queued and may take
    // effect later.
    private static readonly AdminReply TimedOut = new(
        false,
        "The node did not complete the command in time. Run 'firecloud status' to check whether the command took effect."
    )
    {
        IsUnknown = true,
    };

    private readonly DenialAudit _denials = new(Context.System);
    private readonly CellHealthLog _cellLog = new(Logging.GetLogger(Context.System, "cells"));
    private readonly StreamMonitor _replicaStream = new();
    private readonly StreamMonitor _changeStream = new();
    private readonly long _startedMs;
    private readonly RequestForwarder _forwarder = new((ExtendedActorSystem)Context.System);
    private readonly AdminAudit _audit;
    private NodeContext _node;
    private MembershipChangeRunner _changes = null!;
    private AdaptiveTicker _ticker = null!;
    private MembershipViewChanged? _membershipView;

    public MasterActor(NodeContext node)
    {
        (_node, _startedMs) = (node, node.Time.MonotonicMs());
        _audit = new AdminAudit(node.Settings.Security.Audit, Logging.GetLogger(Context.System, "admin"), Context.System.Time());
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private MemberSet HealthyMembers => _membershipView is { } view ? view.Usable - view.Suspected : [];

    protected override void PreStart()
    {
        _changes = new MembershipChangeRunner(_node, Self, Context.System);
        _ticker = new AdaptiveTicker(Timers, TickMs, IdleTickMs) { IsBusy = _changes.IsBusy };
    }

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case MembershipViewChanged view when view.Epoch == _node.Configuration.Epoch:
                _membershipView = view;
                break;
            case MembershipViewChanged:
                break; // Ignore a membership view from another configuration epoch, because the members may differ.
            case ConfigurationInstalled installed:
                _node = _node.WithConfiguration(installed.Record);
                _membershipView = _membershipView?.Epoch == _node.Configuration.Epoch ? _membershipView : null;
                _changes.OnConfigurationInstalled(installed);
                break;
            case MembershipChangeRunner.OperationCompleted completed:
                _changes.OnOperationCompleted(completed);
                break;
            case RangePage page:
                _changes.OnPage(page);
                break;
            case Tick:
                if (_node.Configuration.Placement.HasOtherCells)
                    _cellLog.OnTick(_node.Time.MonotonicMs(), BuildScaleOutStatus);
                _changes.OnTick(HealthyMembers);
                SampleStreams();
                break;
            case IssuedCommand command:
                Execute(command, reply => reply);
                break;
            case StatusRequest:
                QueryTransportStatistics(remote: null);
                break;
            case TransportStatisticsReceived { Remote: { } caller } received:
                var visible = StatusFilter.Restrict(BuildStatus(received.Transport), caller.Principal);
                received.ReplyTo.Tell(_node.Encode(new StatusReply(visible.ToJson())), Self);
                break;
            case TransportStatisticsReceived received:
                received.ReplyTo.Tell(BuildStatus(received.Transport), Self);
                break;
            case Frame frame:
                OnFrame(frame);
                break;
            default:
                Unhandled(message);
                break;
        }
        _ticker.IsBusy = _changes.IsBusy;
    }

    private void OnFrame(Frame frame)
    {
        switch (_node.TryDecode(frame, out var message) ? message : null)
        {
            case AdminRequest or MemberRequest or CellRequest or StatusRequest or ForwardRequest:
                if (Caller.Identify(_node, Context.System, Sender, frame) is { } caller)
                    OnRestrictedRequest(message, caller);
                break;
            case MapUpdate update:
                if (Caller.Identify(_node, Context.System, Sender, frame)?.Principal.Level == AccessLevel.Admin)
                    _changes.OnMapUpdate(update, Sender);
                break;
            case RangePage page:
                _changes.OnPage(page);
                break;
            case IngestAck ack:
                _changes.OnIngestAck(ack);
                break;
            case ConfigurationRequest:
                // Even a client without rights may read the configuration. It could not otherwise connect and receive a
                // permission error.
                var rights = Caller.Identify(_node, Context.System, Sender, frame)?.Rights ?? ClientRights.Unrestricted;
                var isReady = _membershipView?.State == NodeState.Voting && !_node.IsWarmingUp;
                var configuration = new ConfigurationReply(_node.Self, _node.Configuration, _node.Settings.Limits, isReady);
                Sender.Tell(_node.Encode(configuration with { ClusterId = _node.ClusterId, Rights = rights }), Self);
                break;
            default:
                _node.Counters.CountBadFrame();
                break;
        }
    }

    private void OnRestrictedRequest(object request, Caller caller)
    {
        var node = _node;
        if (request is AdminRequest or MemberRequest or CellRequest)
        {
            var address = Caller.DescribeAddress(Context.System, caller.Requester);
            var command = new IssuedCommand(request, caller.Principal.Name, address);
            if (caller.GetDenial(AccessLevel.Admin) is { } reason)
                Sender.Tell(node.Encode(_audit.OnDenied(command, AdminReply.Denied(reason))), Self);
            else
                Execute(command, node.Encode);
        }
        else if (caller.GetDenial(AccessLevel.Status) is { } denial)
        {
            _denials.Log(_node, caller, "Status");
            Sender.Tell(node.Encode(AdminReply.Denied(denial)), Self);
        }
        else if (request is ForwardRequest forward)
            _forwarder.Forward(node, forward, Sender, caller);
        else
            QueryTransportStatistics(caller);
    }

    // Executes an admin command that has been authorized. The commands of all listeners pass through this method.
    private void Execute(IssuedCommand issued, Func<AdminReply, object> toMessage)
    {
        var requester = Sender;
        _audit.OnStarted(issued);
        if (issued.Command is MemberRequest or CellRequest)
        {
            _changes.OnTick(HealthyMembers);
            var view = _membershipView;
            var requirement = new ClusterIdRequirement(_node.ClusterId, view?.InitialStoreIds.Count ?? 0, view?.Declaring ?? []);
            if (issued.Command is MemberRequest request)
                _changes.Execute(request, requirement, Respond);
            else
                _changes.Execute((CellRequest)issued.Command, requirement, Respond);
            return;
        }
        Context
            .Parent.Ask<AdminReply>(issued.Command, TimeSpan.FromSeconds(5))
            .PipeTo(requester, Self, Complete, _ => Complete(TimedOut));

        void Respond(AdminReply reply) => requester.Tell(Complete(reply), ActorRefs.NoSender);

        object Complete(AdminReply reply) => toMessage(_audit.OnEnded(issued, reply));
    }

    // Fetches fresh transport statistics each time the node's status is requested, so that the status shows the current routes.
    private void QueryTransportStatistics(Caller? remote)
    {
        var replyTo = Sender;
        UdpTransport
            .GetStatisticsAsync(Context.System)
            .PipeTo(
                Self,
                Self,
                transport => new TransportStatisticsReceived(replyTo, remote, transport),
                _ => new TransportStatisticsReceived(replyTo, remote, null)
            );
    }

    private ScaleOutStatus BuildScaleOutStatus() =>
        ScaleOutStatus.Create(
            _node.OtherCells,
            [.. (_membershipView?.Usable ?? []).Select(m => _node.Configuration.Members[m])],
            _node.Configuration.Placement.SuspensionReason,
            _changes.ExportProgress,
            _node.GetControlPlaneStatus?.Invoke()
        );

    private void SampleStreams()
    {
        var (nowMs, counters) = (_node.Time.MonotonicMs(), _node.Counters);
        var (kind, records) =
            _membershipView?.State == NodeState.Recovering
                ? ("recovery", counters.RecordsRecovered)
                : ("repair", counters.Records);
        _replicaStream.Update(nowMs, kind, counters.StreamProgress, records + counters.RecordsBehind);
        var change = _changes.IsInProgress ? "re-replication" : "move";
        _changeStream.Update(nowMs, change, _changes.CopyProgress ?? double.NaN, counters.Records);
    }

    private NodeStatus BuildStatus(TransportStatistics? transport)
    {
        SampleStreams();
        var (configuration, view) = (_node.Configuration, _membershipView);
        var usable = view?.Usable ?? [];
        return new NodeStatus
        {
            Node = _node.Self,
            Address = _node.GetMemberAddress(_node.Self),
            State = view?.State switch
            {
                NodeState.Voting => "voting",
                NodeState.Recovering => "recovering",
                NodeState.StoreFailed => "failed",
                _ => "waiting",
            },
            NotVotingReason = view is null ? "The node is starting." : view.NotVotingReason,
            SuspensionReason = configuration.Placement.SuspensionReason,
            Cluster = view is { ClusterId: not 0 } ? view.ClusterId.ToString("x", null) : null,
            Epoch = configuration.Epoch,
            Revision = _node.Record.Revision,
            Goal = _node.Record.Goal is { } goal ? MemberChange.FormatMembers(goal) : null,
            Change = _changes.Progress,
            Streams = [.. new[] { _replicaStream.Status, _changeStream.Status }.OfType<StreamStatus>()],
            ScaleOut = BuildScaleOutStatus(),
            Shards = configuration.Shards,
            VotesReachable = configuration.Votes.CountVotes(usable),
            VotesNeeded = configuration.Votes.Quorum,
            Serving = configuration.Votes.IsQuorum(usable) && !_node.IsWarmingUp,
            Store = _node.Counters.Store,
            Members =
            [
                .. configuration
                    .Members.Select(
                        (m, i) =>
                            m == Member.Vacant
                                ? null
                                : new MemberStatus(
                                    i,
                                    m.ToString(),
                                    configuration.Votes[i],
                                    i == configuration.Votes.Master,
                                    view?.Reachable.Contains(i) ?? false,
                                    view?.Voting.Contains(i) ?? false,
                                    view?.Full.Contains(i) ?? false,
                                    DescribeRoute(i, transport),
                                    transport?.Peers.Any(p => p.Member == i && p.DirectLinkUp) ?? false,
                                    i < _node.Counters.DifferingShards.Count ? _node.Counters.DifferingShards[i] : 0,
                                    GetLinkStatus(i, transport)
                                )
                    )
                    .OfType<MemberStatus>(),
            ],
            UsersChecksum = _node.Settings.Access.Users.Checksum,
            ClientSecretsChecksum = UdpTransport.GetClientSecretsChecksum(Context.System),
            ReloadError = _node.Reloader?.Error,
            Clients = GetClientStatuses(transport),
            Counters = CollectCounters(transport),
            Tls = _node.Counters.Tls,
            Operations = _node.Counters.Operations,
            Version = NodeContext.ProgramVersion,
            MaxKeyBytes = _node.Settings.Limits.MaxKeyBytes,
            MaxValueBytes = _node.Settings.Limits.MaxValueBytes,
            MemoryBytes = Environment.WorkingSet,
            ClockMs = _node.Time.UnixMs(),
            UptimeMs = _node.Time.MonotonicMs() - _startedMs,
        };
    }

    private static ClientStatus[] GetClientStatuses(TransportStatistics? transport) =>
        transport is null
            ? []
            :
            [
                .. transport
                    .Peers.Where(p => p is { Client: not null, Peer: not null })
                    .OrderByDescending(p => p.ReservedBytes)
                    .Take(MaxClients)
                    .Select(p => new ClientStatus(p.Client!, $"{p.Peer!.Host}:{p.Peer.Port}", p.ReservedBytes)),
            ];

    private static LinkStatus? GetLinkStatus(int member, TransportStatistics? transport) =>
        transport?.Peers.FirstOrDefault(p => p.Member == member) is { } peer
            ? new LinkStatus(peer.RoundTripMicros, peer.DatagramsOut, peer.Lost, peer.Retransmitted, peer.BytesIn, peer.BytesOut)
            : null;

    private string? DescribeRoute(int member, TransportStatistics? transport)
    {
        if (member == _node.Self)
            return null;
        var peer = transport?.Peers.FirstOrDefault(p => p.Member == member);
        return peer is not { RouteKnown: true } ? "none"
            : peer.Relays.Count == 0 ? "direct"
            : "via " + string.Join(" and ", peer.Relays);
    }

    private SortedDictionary<string, long> CollectCounters(TransportStatistics? transport)
    {
        var counters = _node.Counters;
        return new SortedDictionary<string, long>(StringComparer.Ordinal)
        {
            ["badFrames"] = counters.BadFrames,
            ["behind"] = counters.RecordsBehind,
            ["expirationLagSeconds"] = counters.ExpirationLagMs / 1000,
            ["tombstones"] = counters.Tombstones,
            ["staleCommitSlots"] = counters.StaleCommitSlots,
            ["recordsToErase"] = counters.RecordsToErase,
            ["garbagePages"] = counters.GarbagePages,
            ["garbagePostponedSeconds"] = counters.GarbagePostponedMs / 1000,
            ["pagesWritten"] = counters.PagesWritten,
            ["pagesDeleted"] = counters.PagesDeleted,
            ["throttledWrites"] = counters.ThrottledWrites,
            ["cleanupFallbacks"] = counters.CleanupFallbacks,
            ["cleanupsScheduled"] = counters.CleanupsScheduled,
            ["clientRequests"] = counters.ClientRequests,
            ["pubsubDelivered"] = counters.MessagesDelivered,
            ["pubsubDropped"] = counters.MessagesDropped,
            ["pubsubPublished"] = counters.MessagesPublished,
            ["pubsubSubscriptions"] = counters.Subscriptions,
            ["messagesRefused"] = transport?.MessagesRefused ?? 0,
            ["datagramsDroppedByKernel"] = transport?.KernelDrops ?? -1,
            ["datagramsForged"] = transport?.Forged ?? 0,
            ["datagramsMalformed"] = transport?.Malformed ?? 0,
            ["datagramsReplayed"] = transport?.Replayed ?? 0,
            ["datagramsUnsealed"] = transport?.Unsealed ?? 0,
            ["clientBytes"] = transport?.ClientBytes ?? 0,
            ["clients"] = transport?.Peers.Count(p => p.Client is not null) ?? 0,
            ["datagramsWrongVersion"] = transport?.WrongVersion ?? 0,
            ["datagramsWrongKey"] = transport?.WrongKey ?? 0,
            ["divergent"] = counters.DivergentKeys,
            ["recordsRepaired"] = counters.RecordsRepaired,
            ["keys"] = counters.Keys,
            ["ballotRejections"] = counters.BallotRejections,
            ["recovered"] = counters.RecordsRecovered,
            ["relayed"] = transport?.Relayed ?? 0,
            ["replicaResponsesReceived"] = counters.ReplicaResponsesReceived,
            ["replicaRequestsHandled"] = counters.ReplicaRequestsHandled,
            ["replicaRequestsSent"] = counters.ReplicaRequestsSent,
            ["requestsForwarded"] = counters.RequestsForwarded,
            ["requestsPending"] = counters.RequestsPending,
            ["requestsSubmitted"] = counters.RequestsSubmitted,
            ["routeChanges"] = transport?.RouteChanges ?? 0,
            ["shardsOwned"] = counters.ShardsOwned,
            ["suspicions"] = transport?.Suspicions ?? 0,
            ["transactionCommits"] = counters.Transactions.Commits,
            ["transactionConflicts"] = counters.Transactions.Conflicts,
            ["transactionLockWaits"] = counters.Transactions.LockWaits,
            ["transactionsResolved"] = counters.Transactions.Resolved,
        };
    }
}
