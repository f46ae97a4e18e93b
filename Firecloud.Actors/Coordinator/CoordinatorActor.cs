// This actor hosts the coordinator state machine. The actor decodes and validates incoming messages and sends the output of the
// state machine.
//
// The actor sends itself a Flush message, which is queued behind all messages already in the mailbox. Output is therefore batched
// automatically under load.
using System.Diagnostics;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Owner;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Runtime;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Executes client requests, both as the gateway that receives them and as the coordinator of the shards that this node owns.
/// </summary>
internal sealed class CoordinatorActor : UntypedActor, IWithTimers
{
    /// <summary>
    /// The tick interval of an idle coordinator, in milliseconds. The coordinator treats a long gap between ticks as a process
    /// pause, so this interval must stay well below that threshold.
    /// </summary>
    private const int IdleTickMs = SharedTimer.TickMs;

    private const int IdleAfterMs = 1000;

    // The client library sends at most 500 requests in a frame, so it never reaches this limit.
    private const int MaxRequestsPerClientFrame = 1024;
    private const int TickMs = 50;
    private const int AnnounceIntervalMs = 100;
    private static readonly TimeSpan RecheckDelay = TimeSpan.FromMilliseconds(5);

    private readonly DenialAudit _denials = new(Context.System);
    private readonly Firecloud.Protocol.Owner.Coordinator _coordinator;
    private readonly FairClientQueue _clientQueue = new(maxBytesPerFlush: 64 << 10, maxQueuedBytes: 32 << 20);
    private readonly StartupRequestBuffer _startupRequests;
    private readonly LargeRequestPacer _pacer = new();
    private readonly RequestTraces _traces = new();
    private readonly OverloadDetector _overload = new();
    private readonly OperationMeter _meter;
    private readonly ReplyQueue _replies;
    private readonly OwnershipTracker _ownership;
    private readonly OtherCells _otherCells;
    private NodeContext _node;
    private AdaptiveTicker _ticker = null!;
    private ClientWriteAudit? _audit;
    private MembershipViewChanged? _membershipView;
    private long _lastActivityMs;
    private long _lastAnnounceMs;
    private bool _isFlushScheduled;
    private bool _isRecheckScheduled;

    public CoordinatorActor(NodeContext node)
    {
        _node = node;
        _meter = new OperationMeter(node.Counters);
        _startupRequests = new StartupRequestBuffer(NowMs);
        var fastPath = FrameFastPath.For(Context.System);
        _replies = new ReplyQueue(fastPath.HasCapacity, (recipient, batch) =>
        {
            _traces.End(batch);
            batch = _node.TestHooks?.FilterReplies(batch) ?? batch;
            // The transport applies backpressure only to frames that are sent through its own wrapper of an actor reference.
            // The gateway's reference may come directly from Akka, so wrap it first.
            _node.EncodeToSend(batch).SendTo(fastPath.Wrap(recipient), Self);
        });
        _ownership = new OwnershipTracker(node.Configuration.Shards);
        var settings = node.Settings;
        var gateway = settings.Gateway with { LargeValues = node.LargeValues, Pacer = _pacer };
        var limits = new CoordinatorLimits(gateway, settings.Proposer, settings.MaxGateways, settings.FrameSize)
        {
            TickMs = TickMs,
        };
        // Seed the retry jitter with the random ID of this run of the node. The jitter only needs to differ between nodes.
        _coordinator = new Firecloud.Protocol.Owner.Coordinator(
            node.Configuration,
            node.Self,
            node.Boot,
            limits,
            new Random((int)node.Boot),
            node.TestHooks?.Rules,
            gatewayId: RandomId.Next()
        );
        _otherCells = new OtherCells(Context.System, Self, _coordinator.Gateway, node);
        node.Counters.Transactions = _coordinator.Proposer.Context.TransactionCounters;
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _node.Time.MonotonicMs();

    private long WallMs => _node.Time.UnixMs();

    protected override void PreStart()
    {
        _coordinator.Gateway.RequestCompleted = (PendingRequest pending, in OperationResult result) =>
        {
            _meter.Record(pending, result);
            _traces.OnCompleted(pending, result);
        };
        if (_node.Settings.Security.Audit == AuditKind.Writes)
        {
            _audit = new ClientWriteAudit(Context.System, Logging.GetLogger(Context.System, "clients"));
            _coordinator.RemoteRequestEnded = _audit.OnRequestEnded;
        }
        _coordinator.OnTick(NowMs);
        _otherCells.OnConfigurationInstalled(_node.Configuration, NowMs);
        _ticker = new AdaptiveTicker(Timers, TickMs, IdleTickMs) { IsBusy = true };
    }

    protected override void PostStop()
    {
        foreach (var pending in _startupRequests.TakeDue(hasQuorum: true, NowMs))
            Refuse(pending, RefusalCode.NotReady, "The node is shutting down. Nothing was written.");
        _coordinator.Gateway.Close("The node is shutting down.");
        _audit?.EndInterval();
    }

    protected override void OnReceive(object message)
    {
        _coordinator.Wake(_pacer.NowMs = NowMs);
        // Update the wall clock for every message instead of only on ticks. After a process pause, other messages are processed
        // before the next tick.
        _coordinator.WallMs = WallMs;
        if (message is not (Tick or Flush) && !OtherCells.IsHeartbeat(message))
            OnActivity();
        switch (message)
        {
            case PendingRequest pending:
                AcceptRequest(pending);
                break;
            case Frame frame:
                OnFrame(frame);
                break;
            case RefreshRequest refresh:
                _coordinator.OnRefresh(refresh);
                break;
            case ReplicaResponse response:
                OnResponse(response);
                break;
            case RequestReport report:
                _meter.Record(report);
                break;
            case CancelRequest cancel:
                if (_startupRequests.Remove(cancel.Pending))
                    Refuse(cancel.Pending, RefusalCode.Cancelled, "The operation was cancelled. Nothing was written.");
                _coordinator.Gateway.Cancel(cancel.Pending);
                break;
            case Tick:
                OnTick();
                break;
            case Recheck:
                _isRecheckScheduled = false;
                // Nothing else is needed here. This method ends by scheduling a flush, which sends any requests and queued
                // replies that are due.
                break;
            case ConfigurationInstalled installed:
                (_node, _membershipView) = (_node.WithConfiguration(installed.Record), null);
                _coordinator.Adopt(_node.Configuration);
                _otherCells.OnConfigurationInstalled(_node.Configuration, NowMs);
                break;
            case MembershipViewChanged view when view.Epoch != _node.Configuration.Epoch:
                return;
            case MembershipViewChanged view:
                OnMembershipViewChanged(view);
                break;
            case PromisedBallots promises:
                _coordinator.OnPromises(promises.ByShard);
                break;
            case Flush:
                _isFlushScheduled = false;
                Send(_coordinator.Flush());
                _otherCells.Flush(NowMs);
                ScheduleRecheck();
                if (!ProcessQueuedClientFrames())
                    return;
                break;
            // This case comes last because an interface type check costs more than all the other checks together.
            case IReadOnlyList<PendingRequest> batch:
                foreach (var request in batch)
                    AcceptRequest(request);
                break;
            default:
                if (_otherCells.TryHandlePeerEvent(message))
                    break;
                Unhandled(message);
                return;
        }
        if (_isFlushScheduled)
            return;
        _isFlushScheduled = true;
        Self.Tell(Flush.Instance, ActorRefs.NoSender);
    }

    // Records that the node has received work. If the node was idle, also ticks the coordinator, so that new timeouts start from
    // the current time.
    private void OnActivity()
    {
        _lastActivityMs = NowMs;
        if (_ticker.IsBusy)
            return;
        _coordinator.OnTick(_lastActivityMs);
        _ticker.IsBusy = true;
    }

    private void AcceptRequest(PendingRequest pending)
    {
        _node.Counters.RequestsSubmitted++;
        pending.ReceivedTimestamp = Stopwatch.GetTimestamp();
        if (
            RequestValidation.Validate(pending.Key, pending.Operation, _node.Settings.Limits, allowReservedKeys: true) is
            { } sizeError
        )
        {
            pending.Complete(OperationResult.Refused(RefusalCode.BadRequest, sizeError));
        }
        else if (pending.Operation.ValidationError is { } validationError)
        {
            pending.Complete(OperationResult.Refused(RefusalCode.BadRequest, $"{validationError} Nothing was written."));
        }
        else if (HasQuorum || !_startupRequests.TryAdd(pending, NowMs))
        {
            SubmitIfReady(pending);
        }
    }

    private void SubmitIfReady(PendingRequest pending)
    {
        if (!_coordinator.IsReady)
        {
            var reason = AdminDetails.Remove(_membershipView?.NotVotingReason) ?? "The node is starting.";
            Refuse(pending, RefusalCode.NotReady, $"{reason} Nothing was written. Try again later.");
        }
        else if ((_node.TestHooks is { } hooks ? hooks.FilterLocalRequest(pending) : pending) is { } admitted)
        {
            var activity = _traces.OnSubmitting(admitted);
            _coordinator.Submit(admitted);
            _traces.OnSubmitted(admitted, activity);
        }
    }

    // Refuses a valid request that was not submitted to the gateway. The request metrics count the refusal.
    private void Refuse(PendingRequest pending, RefusalCode reason, string message) =>
        _coordinator.Gateway.Deliver(pending, OperationResult.Refused(reason, message));

    private void OnResponse(ReplicaResponse response)
    {
        foreach (var item in response.Items)
        {
            if (item.Status == ReplicaStatus.Refused)
                _node.Counters.BallotRejections++;
        }
        _traces.OnResponse(response);
        _coordinator.Proposer.OnResponse(response);
    }

    // Handles a frame. The sender of a request is identified now, because its session may end while the frame is queued.
    private void OnFrame(Frame frame)
    {
        if (_otherCells.TryHandle(frame, Sender))
            return;
        if (Codec.PeekKind(frame.Bytes.Span) is not (MessageKind.Requests or MessageKind.RequestReport))
            ProcessFrame(frame, Sender, caller: default);
        else if (
            Caller.Identify(_node, Context.System, Sender, frame) is { } caller
            && (caller.IsMember || _clientQueue.AdmitOrEnqueue(frame, Sender, caller))
        )
            ProcessFrame(frame, Sender, caller);
    }

    private bool ProcessQueuedClientFrames()
    {
        _clientQueue.OnFlush();
        if (_clientQueue.IsEmpty)
            return false;
        while (_clientQueue.TryDequeue(out var frame, out var sender, out var caller))
            ProcessFrame(frame, sender, caller);
        return true;
    }

    private void ProcessFrame(Frame frame, IActorRef sender, Caller caller)
    {
        if (!_node.TryDecode(frame, out var message))
        {
            _node.Counters.CountBadFrame();
            return;
        }
        frame.Release();
        switch (message)
        {
            case ReplicaResponse response when response.From != _node.Self:
                _node.Counters.ReplicaResponsesReceived++;
                OnResponse(response);
                break;
            case RequestBatch batch:
                OnRequests(batch, sender, caller);
                break;
            case RequestReport report:
                if (caller.GetDenial(AccessLevel.Read) is null)
                    _meter.Record(report);
                break;
            case ReplyBatch batch when HasSenderAddressOf(batch.From):
                // If the sender's session has ended, the sender cannot be identified and the frame is dropped.
                if (Caller.Identify(_node, Context.System, sender, frame) is { IsMember: true })
                    _coordinator.OnReplies(batch);
                break;
            case RefreshRequest refresh when refresh.From != _node.Self:
                _coordinator.OnRefresh(refresh);
                break;
            case ActivityReport activity:
                _pacer.OnReport(activity.PrincipalIds);
                break;
            case AnnouncementBatch batch when batch.From != _node.Self:
                _coordinator.OnAnnouncements(batch);
                break;
            default:
                _node.Counters.CountBadFrame();
                break;
        }
    }

    // The requests of a client are authorized here, before they can be forwarded, because the shard owner trusts this node.
    private void OnRequests(RequestBatch batch, IActorRef sender, Caller caller)
    {
        var isMember = caller.IsMember;
        if (!isMember && batch.Requests.Count > MaxRequestsPerClientFrame)
        {
            _node.Counters.CountBadFrame();
            return;
        }
        if (!isMember && _audit?.MustDiscard(batch) == true)
            return;
        batch = RequestValidation.MarkInvalid(batch, caller, _node.Settings.Limits);
        for (var i = 0; i < batch.Requests.Count; i++)
        {
            // If auditing is enabled, the audit log already records denied writes, so only denied reads are logged here.
            if (batch.Requests[i] is { IsDenied: true } denied && (_audit is null || denied.Operation.IsRead))
                _denials.Log(_node, caller, $"{denied.Operation.Kind}", denied.Key.Span);
        }
        if (_node.TestHooks is { } hooks && !isMember)
        {
            batch = hooks.FilterRequests(batch, out var replies);
            if (replies.Count > 0)
                _replies.Send(sender, new ReplyBatch(_node.Self, replies));
        }
        _traces.StartOwnerActivities(batch);
        _coordinator.OnRequests(batch, new ReplyTarget(sender), caller.Requester);
    }

    private bool HasQuorum =>
        _membershipView is { State: not NodeState.Waiting } view && _node.Configuration.Votes.IsQuorum(view.Usable);

    private void ReleaseStartupRequests()
    {
        foreach (var pending in _startupRequests.TakeDue(HasQuorum, NowMs))
            SubmitIfReady(pending);
    }

    private bool HasSenderAddressOf(int member) =>
        member != _node.Self && member < _node.Peers.Count && Sender.Path.Address == _node.Peers[member].Coordinator.Path.Address;

    private void OnMembershipViewChanged(MembershipViewChanged view)
    {
        if (_membershipView?.Reachable != view.Reachable)
            // Announce shard ownership on the next tick, so that a member that was unreachable is updated quickly.
            _lastAnnounceMs = 0;
        _membershipView = view;
        _coordinator.IsReady = view.State != NodeState.Waiting;
        _coordinator.SetReachable(view.Usable, view.Suspected | view.WarmingUp);
        _coordinator.SetDiskFullMembers(view.Full);
        ReleaseStartupRequests();
    }

    private void OnTick()
    {
        var now = NowMs;
        var peers = PeerDirectory.For(Context.System);
        _coordinator.Gateway.TimeoutMultiplier = peers.TimeoutMultiplier;
        peers.IsOverloaded = _overload.Update(HasQuorum && _coordinator.HasBacklog, now);
        _coordinator.OnTick(now);
        _otherCells.Links.OnTick(now);
        _audit?.OnTick(now);
        ReleaseStartupRequests();
        var pages = _coordinator.Proposer.Context.Pages;
        pages.OnTick(_node.Counters.IsPageCollectorBehind, now);
        (_node.Counters.PagesWritten, _node.Counters.PagesDeleted) = (pages.Written, pages.Deleted);
        _node.Counters.ThrottledWrites = _coordinator.Proposer.Context.ThrottledWrites;
        _node.Counters.ShardsOwned = _coordinator.Proposer.OwnedShardCount;
        if (_ownership.TakeChange(_coordinator.Proposer) is { } owned)
            Context.Parent.Tell(owned, Self);
        _node.Counters.RequestsPending = _coordinator.Gateway.UnfinishedCount;
        if (_meter.TakeSummary(now) is { } operations)
            _node.Counters.Operations = operations;
        if (now - _lastActivityMs > IdleAfterMs && _coordinator.Gateway.UnfinishedCount == 0 && !_coordinator.HasClientRequests)
            _ticker.IsBusy = false;
        // The other members need this node's active users only to throttle requests for large values, so skip the report if no
        // large value exists. Checking the local store is sufficient, because every member stores every value.
        if (_node.LargeValues.HasRecordedAny && _pacer.TakeReport() is { } principalIds)
            SendToOtherCoordinators(_node.Encode(new ActivityReport(principalIds)));
        if (now - _lastAnnounceMs < AnnounceIntervalMs)
            return;
        _lastAnnounceMs = now;
        _traces.EndExpired();
        if (_coordinator.TakeAnnouncements() is not { } announcements)
            return;
        var frame = _node.Encode(announcements);
        SendToOtherCoordinators(frame);
        foreach (var gateway in _coordinator.GetRecentGateways().Select(target => target.GetAddress<IActorRef>()))
        {
            if (!_node.IsMemberAddress(gateway.Path.Address))
                gateway.Tell(frame, Self);
        }
    }

    private void SendToOtherCoordinators(Frame frame)
    {
        foreach (var peer in _node.Others)
            peer.Coordinator.Tell(frame, ActorRefs.NoSender);
    }

    private void Send(CoordinatorOutput output)
    {
        foreach (var (members, request) in output.ToReplicas)
            Send(members, request);
        foreach (var (member, batch) in output.ToCoordinator)
        {
            _node.Counters.RequestsForwarded++;
            _node.EncodeToSend(batch).SendTo(_node.Peers[member].Coordinator, Self);
        }
        foreach (var (member, response) in output.RefreshResponses)
            _node.Peers[member].Replica.Tell(member == _node.Self ? response : _node.Encode(response), ActorRefs.NoSender);
        _replies.SendQueued();
        foreach (var (gateway, batch) in output.ToGateway)
            _replies.Send(gateway.GetAddress<IActorRef>(), batch);
    }

    private void Send(MemberSet members, ReplicaRequest request)
    {
        NodeTelemetry.RecordBatch(request.Items.Count);
        var frame = members == MemberSet.Of(_node.Self) ? default : _node.EncodeToSend(request);
        foreach (var member in members)
        {
            if (_membershipView?.Reachable.Contains(member) == true)
                _traces.StartReplicaActivities(member, _node, request);
            var replica = _node.Peers[member].Replica;
            if (member == _node.Self)
            {
                replica.Tell(request, Self);
                continue;
            }
            _node.Counters.ReplicaRequestsSent++;
            frame.SendTo(replica, ActorRefs.NoSender);
        }
    }

    // Schedules a delayed flush to check whether a held-back request is due and whether queued replies can be sent. Without
    // this timer, the checks would not run until the next message arrives.
    private void ScheduleRecheck()
    {
        if (
            _isRecheckScheduled
            || (!_coordinator.NeedsRecheck && !_otherCells.Links.HasUnsent && _replies.IsEmpty && !_pacer.IsPausing)
        )
            return;
        _isRecheckScheduled = true;
        Timers.StartSingleTimer(Recheck.Instance, Recheck.Instance, RecheckDelay);
    }

    private sealed class Recheck
    {
        public static readonly Recheck Instance = new();
    }
}
