// The coordinator leads the quorum conversation. Every member runs one, in two roles: as the gateway for the requests that its
// node receives, and as the owner of shards. The handlers below follow the numbered steps.
//
//   Step  Role     Message                   From or to              Meaning
//   1     gateway  receives PendingRequest   a caller on this node   A client reads or writes a key.
//   2     gateway  sends    RequestBatch     the owner of the shard  The gateway forwards the request.
//   3     owner    receives RequestBatch     a gateway               A .NET client is its own gateway and starts here.
//   4     owner    sends    ReplicaRequest   the replicas            Prepare, Accept or Confirm. See ReplicaActor.
//   5     owner    receives ReplicaResponse  each replica            The votes are counted until they form a quorum.
//   6     owner    sends    ReplyBatch       the gateway             The result of the request.
//   7     gateway  receives ReplyBatch       the owner               Completes the PendingRequest.
//
// If the gateway is also the owner, steps 2, 3, 6 and 7 need no messages. A get needs no owner, because any coordinator can run
// steps 4 and 5 with a Read. The other messages are:
//
//   receives  CancelRequest, RequestReport     callers and clients   A cancellation; the latencies that a client measured.
//   receives  RefreshRequest, PromisedBallots  replicas              Keys to rewrite; the promises of the local replica.
//   both      AgreementRequest and -Response   the local replica     Whether all members have the same records.
//   sends     RefreshResponse                  replicas              The result of a RefreshRequest.
//   both      AnnouncementBatch                coordinators          The shards that the sender owns. Also sent to clients.
//   both      HandOverBatch                    coordinators          Claims and releases of shards.
//   receives  PauseForEpoch, StopServing       MasterActor, node     Complete the writes before an epoch or the node ends.
//   sends     PausedForEpoch                   MasterActor           The writes have completed.
//   sends     ConfigurationChosen              MasterActor           The deletion of a range must start an epoch.
//   both      ActivityReport                   coordinators          The active users, for the pacing of large requests.
//   receives  CacheSpace                       replicas              The sender is short of space for caches.
//   both      RecentUse                        coordinators          The cache entries that clients have used.
//   receives  MembershipViewChanged            MembershipActor       The members that are reachable and can vote; the limits.
//   receives  PeerUnreachable, PeerStalled     the transport         The peer's next writes may have been given up.
//   receives  PeerReachable, PeerSuspected     the transport         The state of the links to other cells.
//   both      ConfigurationRequest and -Reply  other cells           Heartbeats, whose responses carry the cluster map.
//   receives  CollectorBacklogChanged          PageCollectorActor    Whether the writers of pages must be throttled.
//   receives  ConfigurationInstalled           NodeActor             The members and their votes.
//   sends     ShardsOwned                      NodeActor             The source of a node event.
//   sends     OtherCellsChanged                NodeActor             The newest cluster map and the responsive members.
//   sends     EvictorSpaceChanged              NodeActor             The free cache space, if this node must evict.
//   receives  Tick, Recheck, Flush             itself                Timeouts; output that was held back; queued output.
//
// Messages between nodes travel over UDP as a Frame. OtherCells exchanges the messages with other cells. The Coordinator state
// machine makes the decisions and queues its output, which OnFlush sends.
using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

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
    private const int TickMs = 50;
    private const int AnnounceIntervalMs = 100;
    private static readonly TimeSpan RecheckDelay = TimeSpan.FromMilliseconds(5);

    private readonly Firecloud.Protocol.Coordinators.Coordinator _coordinator;
    private readonly UndecodedFrameQueue _clientQueue = new(maxBytesPerFlush: 64 << 10);
    private readonly StartupRequestBuffer _startupRequests;
    private readonly OverloadDetector _overload = new();
    private readonly CacheExchange _caches = new();
    private readonly RequestAuthorizer _authorizer;
    private readonly CoordinatorTelemetry _telemetry;
    private readonly FrameFastPath _fastPath = FrameFastPath.For(Context.System);
    private readonly PeerDirectory _peers = PeerDirectory.For(Context.System);
    private readonly ReplyQueue _replies;
    private readonly OwnershipTracker _ownership;
    private readonly OtherCells _otherCells;
    private NodeContext _node;
    private AdaptiveTicker _ticker = null!;
    private MembershipViewChanged? _membershipView;
    private SizeLimits _sizeLimits;
    private long? _evictorFreeBytes;
    private bool _isPageCollectorBehind;
    private long _lastActivityMs;
    private long _lastAnnounceMs;
    private bool _isFlushScheduled;
    private bool _isRecheckScheduled;

    public CoordinatorActor(NodeContext node)
    {
        _node = node;
        _sizeLimits = node.Settings.Limits;
        _authorizer = new RequestAuthorizer(Context.System, node.Settings.Security.Audit);
        _telemetry = new CoordinatorTelemetry(node.Counters);
        _startupRequests = new StartupRequestBuffer(NowMs);
        _replies = new ReplyQueue(_fastPath.HasCapacity, SendReplyBatch)
        {
            IsMember = address => _node.Peers.IsMemberAddress(address) || _node.Peers.IsCellAddress(address),
            // The reply with the largest value must fit, or else it could never wait for its turn.
            MaxClientBytes = Math.Max(node.Settings.Memory.ReplyBytes, 2L * node.Settings.Limits.MaxValueBytes),
        };
        _ownership = new OwnershipTracker(node.Configuration.Shards);
        var settings = node.Settings;
        var gateway = settings.Gateway with
        {
            LargeValues = node.Shared.LargeValues,
            Pacer = new(node.Shared.Contention),
            Interruptions = node.Shared.Interruptions,
        };
        var proposer = settings.Proposer with { Caches = settings.Storage.Caches };
        var limits = new CoordinatorLimits(gateway, proposer, settings.MaxGateways, settings.FrameSize) { TickMs = TickMs };
        // Seed the retry jitter with the random ID of this run of the node. The jitter only needs to differ between nodes.
        _coordinator = new Firecloud.Protocol.Coordinators.Coordinator(
            node.Configuration,
            node.Self,
            node.Boot,
            limits,
            new Random((int)node.Boot),
            node.TestHooks?.Rules,
            gatewayId: RandomId.Next()
        )
        {
            MayDeleteRanges = () => _node.MayDeleteRanges(_peers),
        };
        _otherCells = new OtherCells(Context.System, Self, Context.Parent, _coordinator.Gateway, node);
        node.Counters.Transactions = _coordinator.TransactionCounters;
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _node.Time.MonotonicMs();

    private bool HasQuorum =>
        _membershipView is { State: not NodeState.Waiting } view && _node.Configuration.Votes.IsQuorum(view.Usable);

    private bool HasUnfinishedRequests => _coordinator.Gateway.UnfinishedCount != 0 || _coordinator.HasClientRequests;

    private bool HasDeferredOutput => _coordinator.NeedsRecheck || _otherCells.Links.HasUnsent || !_replies.IsEmpty;

    protected override void OnReceive(object message)
    {
        UpdateClocks(message);
        _coordinator.SetMaxValueBytes(_sizeLimits.MaxValueBytes);
        switch (message)
        {
            case PendingRequest pending:
                OnClientRequest(pending);
                break;
            case Frame frame:
                OnFrame(frame); // Continues in OnRemoteMessage.
                frame.Release();
                break;
            case ReplicaResponse response:
                OnReplicaResponse(response);
                break;
            case Flush:
                OnFlush();
                return;
            case CancelRequest cancel:
                OnCancelRequest(cancel.Pending);
                break;
            case RequestReport report:
                _telemetry.OnRequestReport(report);
                break;
            case MembershipViewChanged view:
                _sizeLimits = view.Limits;
                if (view.Epoch != _node.Configuration.Epoch)
                    return;
                OnMembershipViewChanged(view);
                break;
            case PeerUnreachable unreachable:
                _coordinator.OnPeerSilent(unreachable.Peer);
                _otherCells.TryHandlePeerEvent(unreachable);
                break;
            case PeerStalled stall:
                _coordinator.OnPeerSilent(stall.Peer);
                break;
            case ConfigurationInstalled installed:
                OnConfigurationInstalled(installed);
                break;
            case PauseForEpoch pause:
                _coordinator.PauseForEpoch(pause.Epoch);
                break;
            case CollectorBacklogChanged backlog:
                _isPageCollectorBehind = backlog.IsBehind;
                break;
            case StopServing:
                Sender.Tell(TryStopServing(), Self);
                break;
            case Tick:
                OnTick();
                break;
            case Recheck:
                _isRecheckScheduled = false; // The flush that follows sends the output that is due.
                break;
            // This case comes last because an interface type check costs more than all the other checks together.
            case IReadOnlyList<PendingRequest> batch:
                foreach (var request in batch)
                    OnClientRequest(request);
                break;
            default:
                if (_coordinator.TryHandle(message) || _otherCells.TryHandlePeerEvent(message))
                    break;
                Unhandled(message);
                return;
        }
        ScheduleFlush();
    }

    private void OnRemoteMessage(object message, Frame frame, IActorRef sender, Caller caller)
    {
        switch (message)
        {
            case RequestBatch batch:
                OnRequestBatch(batch, sender, caller);
                break;
            case ReplicaResponse response when response.From != _node.Self:
                _telemetry.CountRemoteReplicaResponse();
                OnReplicaResponse(response);
                break;
            case ReplyBatch batch when HasSenderAddressOf(batch.From):
                OnReplyBatch(batch, sender, frame);
                break;
            case RequestReport report:
                if (RequestAuthorizer.MayReport(caller))
                    _telemetry.OnRequestReport(report);
                break;
            case RefreshRequest refresh when refresh.From != _node.Self:
            case AnnouncementBatch announcements when announcements.From != _node.Self:
            case HandOverBatch handOvers when HasSenderAddressOf(handOvers.From):
            case CacheSpace:
                _coordinator.TryHandle(message);
                break;
            case RecentUse report:
                _node.Shared.Recency?.OnReport(report, NowMs);
                break;
            case ActivityReport activity:
                _node.Shared.Contention.OnReport(activity.PrincipalIds, _node.Time.MonotonicMs());
                break;
            default:
                _node.Counters.CountBadFrame();
                break;
        }
    }

    // Step 1: the gateway receives a request. A node that has just started buffers the request until it reaches a quorum.
    private void OnClientRequest(PendingRequest pending)
    {
        _telemetry.OnClientRequest(pending);
        if (RequestValidation.ValidateLocal(pending, _sizeLimits) is { } error)
        {
            pending.Complete(OperationResult.Refused(RefusalCode.BadRequest, error));
            return;
        }
        if (HasQuorum || !_startupRequests.TryAdd(pending, NowMs))
            SubmitIfReady(pending);
    }

    private void SubmitIfReady(PendingRequest pending)
    {
        if (!_coordinator.IsReady)
        {
            var reason = AdminDetails.Remove(_membershipView?.NotVotingReason) ?? "The node is starting.";
            Refuse(pending, RefusalCode.NotReady, $"{reason} Nothing was written. Try again later.");
            return;
        }
        var admitted = _node.TestHooks is { } hooks ? hooks.FilterLocalRequest(pending) : pending;
        if (admitted is null)
            return;
        if (admitted.Flow is { IsUser: true, IsNoTouch: false })
            RecordUse(admitted.Key, admitted.Operation);
        var activity = _telemetry.Traces.OnSubmitting(admitted);
        _coordinator.Submit(admitted);
        _telemetry.Traces.OnSubmitted(admitted, activity);
    }

    private void RecordUse(Key key, Operation operation)
    {
        foreach (var used in (operation as AtomicReadOperation)?.Keys ?? new ReadOnlySpan<Key>(in key))
            _node.Shared.Recency?.OnRequest(used, _lastActivityMs);
    }

    // Step 2: the gateway forwards requests to the owner of their shards.
    private void SendToCoordinators(MemberSet members, object message)
    {
        if (message is RequestBatch)
            _telemetry.CountForwardedBatch();
        foreach (var member in members)
        {
            var coordinator = _node.Peers[member].Coordinator;
            _node.Codec.EncodeToSend(message, _peers.GetVersion(coordinator)).SendTo(coordinator, Self);
        }
    }

    // Step 3: the owner receives requests from another member or from a .NET client.
    private void OnRequestBatch(RequestBatch received, IActorRef gateway, Caller caller)
    {
        if (_authorizer.Authorize(_node, received, caller, _sizeLimits) is not { } batch)
            return;
        if (_node.TestHooks is { } hooks && !caller.IsMember)
        {
            batch = hooks.FilterRequests(batch, out var replies);
            if (replies.Count > 0)
                _replies.Send(gateway, new ReplyBatch(_node.Self, replies));
        }
        if (_node.Shared.Recency is not null && !caller.IsMember)
        {
            foreach (var request in batch.Requests.Where(request => request.ValidationError is null))
                RecordUse(request.Key, request.Operation);
        }
        _telemetry.Traces.StartOwnerActivities(batch);
        _coordinator.TryHandle(batch, new ReplyTarget(gateway), caller.Requester);
    }

    // Step 4: the owner sends Prepare, Accept or Confirm to the replicas, which can include its own.
    private void SendToReplicas(MemberSet members, object message, MemberSet deltaRecipients)
    {
        if (message is ReplicaRequest request)
        {
            _telemetry.OnReplicaRequest(_node, request, members, _membershipView);
            members -= SendDeltas(deltaRecipients, request);
        }
        var frame = members.Without(_node.Self).IsEmpty ? default : _node.Codec.EncodeToSend(message);
        foreach (var member in members)
        {
            var replica = _node.Peers[member].Replica;
            if (member == _node.Self)
                replica.Tell(message, Self);
            else
                frame.SendTo(replica, ActorRefs.NoSender);
        }
    }

    // Returns the members to which the request was sent as deltas.
    private MemberSet SendDeltas(MemberSet members, ReplicaRequest request)
    {
        if (members.IsEmpty || request.ToDeltas() is not { } deltas)
            return MemberSet.Empty;
        var frame = _node.Codec.EncodeToSend(deltas);
        foreach (var member in members)
            frame.SendTo(_node.Peers[member].Replica, ActorRefs.NoSender);
        return members;
    }

    // Step 5: the proposer counts a replica's votes. With a quorum, it queues the next phase (step 4) or the reply (step 6).
    private void OnReplicaResponse(ReplicaResponse response)
    {
        _telemetry.OnReplicaResponse(response);
        _coordinator.TryHandle(response);
    }

    // Step 6: the owner replies to the gateway. ReplyQueue calls this method as soon as the transport has capacity.
    private void SendReplyBatch(IActorRef gateway, ReplyBatch batch)
    {
        _telemetry.Traces.End(batch);
        if (gateway is FrameRef { Client.Handle: null })
            return; // The client's association has closed, and encoding its queued replies could take seconds.
        batch = _node.TestHooks?.FilterReplies(batch) ?? batch;
        // The transport applies backpressure only to frames that are sent through its own wrapper of an actor reference. The
        // gateway's reference may come directly from Akka, so wrap it first.
        _node.Codec.EncodeToSend(batch).SendTo(_fastPath.Wrap(gateway), Self);
    }

    // Step 7: the gateway receives the owner's replies, and completes or retries each request.
    private void OnReplyBatch(ReplyBatch batch, IActorRef owner, Frame frame)
    {
        if (_authorizer.MayReply(_node, owner, frame))
            _coordinator.TryHandle(batch);
    }

    // Sends the requests and replies that the state machine has queued (steps 2, 4 and 6).
    private void OnFlush()
    {
        _isFlushScheduled = false;
        _replies.SendQueued();
        foreach (var message in _coordinator.Flush())
        {
            if (message.To == Destination.Replica)
                SendToReplicas(message.Members, message.Body, message.DeltaRecipients);
            else if (message.To == Destination.Coordinator)
                SendToCoordinators(message.Members, message.Body);
            else if (message.To == Destination.Gateway)
                _replies.Send(message.Gateway.GetAddress<IActorRef>(), (ReplyBatch)message.Body);
            else
                _node.Peers[_node.Self].Master.Tell(message.Body, Self);
        }
        _otherCells.Flush(NowMs);
        ScheduleRecheck();
        DecodeQueuedClientFrames();
    }

    private void PublishCellSpace()
    {
        var caches = _coordinator.Caches;
        var isEvictor = _membershipView is { } view && _caches.IsEvictor(_node, view, caches, NowMs);
        long? evictorFreeBytes = isEvictor ? caches.FreeBytes : null;
        _node.Shared.CellSpace = new CellSpace(_coordinator.GrowthBudgetBytes, evictorFreeBytes, caches.RefusesWrites);
        if (evictorFreeBytes == _evictorFreeBytes)
            return;
        _evictorFreeBytes = evictorFreeBytes;
        Context.Parent.Tell(new EvictorSpaceChanged(evictorFreeBytes), Self);
    }

    // The Flush message is queued behind all messages that are already in the mailbox, so output is batched under load.
    private void ScheduleFlush()
    {
        if (_isFlushScheduled)
            return;
        _isFlushScheduled = true;
        Self.Tell(Flush.Instance, ActorRefs.NoSender);
    }

    // Schedules a delayed flush to check whether a held-back request is due and whether queued replies can be sent. Without
    // this timer, the checks would not run until the next message arrives.
    private void ScheduleRecheck()
    {
        if (_isRecheckScheduled || !HasDeferredOutput)
            return;
        _isRecheckScheduled = true;
        Timers.StartSingleTimer(Recheck.Instance, Recheck.Instance, RecheckDelay);
    }

    private void OnFrame(Frame frame)
    {
        if (_otherCells.TryHandle(frame, Sender))
            return;
        var needsCaller = Codec.PeekKind(frame.Bytes.Span) is MessageKind.Requests or MessageKind.RequestReport;
        if (!needsCaller)
        {
            Decode(frame, Sender, caller: default);
            return;
        }
        // Identify the sender now, because its session may end while the frame is queued.
        if (Caller.Identify(_node, Context.System, Sender, frame) is not { } caller)
            return;
        if (caller.IsMember || _clientQueue.AdmitOrEnqueue(frame, Sender, caller))
            Decode(frame, Sender, caller);
    }

    private void DecodeQueuedClientFrames()
    {
        _clientQueue.OnFlush();
        if (_clientQueue.IsEmpty)
            return;
        while (_clientQueue.TryDequeue(out var next))
        {
            Decode(next.Frame, next.Sender, next.Caller);
            next.Frame.Release();
        }
        ScheduleFlush();
    }

    private void Decode(Frame frame, IActorRef sender, Caller caller)
    {
        if (!_node.Codec.TryDecode(frame, isFromClient: caller.Requester.Principal is not null, out var message))
        {
            _node.Counters.CountBadFrame();
            return;
        }
        OnRemoteMessage(message, frame, sender, caller);
    }

    private bool HasSenderAddressOf(int member) =>
        member != _node.Self && member < _node.Peers.Count && Sender.Path.Address == _node.Peers[member].Coordinator.Path.Address;

    private void OnCancelRequest(PendingRequest pending)
    {
        if (_startupRequests.Remove(pending))
            Refuse(pending, RefusalCode.Cancelled, "The operation was cancelled. Nothing was written.");
        _coordinator.Gateway.Cancel(pending);
    }

    // Refuses a valid request that was not submitted to the gateway. The request metrics count the refusal.
    private void Refuse(PendingRequest pending, RefusalCode reason, string message) =>
        _coordinator.Gateway.Deliver(pending, OperationResult.Refused(reason, message));

    private void OnMembershipViewChanged(MembershipViewChanged view)
    {
        if (_membershipView?.Reachable != view.Reachable)
            // Announce shard ownership on the next tick, so that a member that was unreachable is updated quickly.
            _lastAnnounceMs = 0;
        _membershipView = view;
        _coordinator.IsReady = view.State != NodeState.Waiting;
        UpdateFeatures();
        _coordinator.SetView(view.ToCoordinatorView(_node.Self));
        _caches.OnViewChanged(_node, view, NowMs);
        PublishCellSpace();
        ReleaseStartupRequests();
    }

    private void UpdateFeatures() => _coordinator.Gateway.SendsArrivals = _peers.DoMembersSupport(WriteArrival.FirstVersion);

    private void ReleaseStartupRequests()
    {
        foreach (var pending in _startupRequests.TakeDue(HasQuorum, NowMs))
            SubmitIfReady(pending);
    }

    private void OnConfigurationInstalled(ConfigurationInstalled installed)
    {
        _node = _node.WithConfiguration(installed.Record);
        _membershipView = null;
        _coordinator.Adopt(_node.Configuration);
        _otherCells.OnConfigurationInstalled(_node.Configuration, NowMs);
    }

    private void OnTick()
    {
        var now = NowMs;
        var hadBacklog = _coordinator.HasBacklog; // The tick starts waiting requests, which can empty the backlog.
        UpdateFeatures();
        TickCoordinator(now, _node.Peers.GetLinkDelays());
        _peers.IsOverloaded = _overload.Update(HasQuorum && (hadBacklog || _coordinator.IsUplinkFull), now);
        _otherCells.Links.OnTick(now);
        _authorizer.WriteAudit?.OnTick(now);
        ReleaseStartupRequests();
        _telemetry.OnTick(_coordinator, now);
        _ = _node.Shared.Load.UpdateIfDueAsync();
        if (_ownership.TakeChange(_coordinator.Proposer) is { } owned)
            Context.Parent.Tell(owned, Self);
        PublishCellSpace();
        var isTransferring = _caches.OnTick(_node, now);
        var isIdle = now - _lastActivityMs > IdleAfterMs && !HasUnfinishedRequests && !isTransferring;
        if (isIdle)
            _ticker.IsBusy = false;
        if (_node.Shared.Contention.TakeReport(now) is { } principalIds)
            SendToOtherCoordinators(_node.Codec.Encode(new ActivityReport(principalIds)));
        if (now - _lastAnnounceMs < AnnounceIntervalMs)
            return;
        _lastAnnounceMs = now;
        _telemetry.Traces.EndExpired();
        AnnounceOwnedShards();
    }

    private void TickCoordinator(long nowMs, LinkDelays links) =>
        _coordinator.OnTick(
            new CoordinatorTick
            {
                NowMs = nowMs,
                Links = links,
                TimeoutMultiplier = _peers.TimeoutMultiplier,
                IsPageCollectorBehind = _isPageCollectorBehind,
            }
        );

    private void AnnounceOwnedShards()
    {
        if (_coordinator.TakeAnnouncements() is { } announcements)
            Announce(announcements, _coordinator.GetRecentGateways());
    }

    private bool TryStopServing()
    {
        if (_coordinator.TryStop() is not { } announcements)
            return false;
        var gateways = _coordinator.GetAllGateways();
        Announce(announcements, gateways.Where(gateway => _peers.IsReachable(gateway.GetAddress<IActorRef>().Path.Address)));
        return true;
    }

    private void Announce(AnnouncementBatch announcements, IEnumerable<ReplyTarget> gateways)
    {
        var frame = _node.Codec.Encode(announcements);
        SendToOtherCoordinators(frame);
        foreach (var gateway in gateways.Select(target => target.GetAddress<IActorRef>()))
        {
            if (!_node.Peers.IsMemberAddress(gateway.Path.Address))
                gateway.Tell(frame, Self);
        }
    }

    private void SendToOtherCoordinators(Frame frame)
    {
        foreach (var peer in _node.Peers.Others)
            peer.Coordinator.Tell(frame, ActorRefs.NoSender);
    }

    private void UpdateClocks(object message)
    {
        _coordinator.Wake(NowMs);
        // Update the cluster time for every message instead of only on ticks. After a process pause, other messages are
        // processed before the next tick.
        _coordinator.SetTime(_node.Shared.ClusterTime);
        var isWork = message is not (Tick or Flush) && !OtherCells.IsHeartbeat(message);
        if (isWork)
            OnActivity();
    }

    // Records that the node has received work. If the node was idle, also ticks the coordinator, so that new timeouts start from
    // the current time.
    private void OnActivity()
    {
        _lastActivityMs = NowMs;
        if (_ticker.IsBusy)
            return;
        TickCoordinator(_lastActivityMs, _node.Peers.GetLinkDelays());
        _ticker.IsBusy = true;
    }

    protected override void PreStart()
    {
        var clientLoad = new ClientLoadMeter(_node);
        _coordinator.Gateway.RequestCompleted = _telemetry.OnRequestCompleted;
        _coordinator.Gateway.RequestCompleted += clientLoad.OnRequestCompleted;
        _coordinator.RemoteRequestEnded = clientLoad.OnRequestEnded;
        if (_authorizer.WriteAudit is { } audit)
            _coordinator.RemoteRequestEnded += audit.OnRequestEnded;
        Context.System.EventStream.Subscribe(Self, typeof(PeerUnreachable));
        Context.System.EventStream.Subscribe(Self, typeof(PeerStalled));
        TickCoordinator(NowMs, LinkDelays.None); // The peers cannot be resolved until the supervisor has started.
        _otherCells.OnConfigurationInstalled(_node.Configuration, NowMs);
        _ticker = new AdaptiveTicker(Timers, TickMs, IdleTickMs) { IsBusy = true };
    }

    protected override void PostStop()
    {
        foreach (var pending in _startupRequests.TakeDue(hasQuorum: true, NowMs))
            Refuse(pending, RefusalCode.NotReady, "The node is shutting down. Nothing was written.");
        _coordinator.Gateway.Close("The node is shutting down.");
        _authorizer.WriteAudit?.EndInterval();
    }

    private sealed class Recheck
    {
        public static readonly Recheck Instance = new();
    }
}
