// This actor hosts the coordinator state machine. The actor decodes and validates incoming messages and sends the output of the
// state machine.
//
// The actor sends itself a Flush message, which is queued behind all messages already in the mailbox. Output is therefore batched
// automatically under load.
using System.Diagnostics;
using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Executes client requests, both as the gateway that receives them and as the coordinator of the shards that this node owns.
/// </summary>
internal sealed class CoordinatorActor : UntypedActor, IWithTimers
{
    /// <summary>
    /// The tick interval of an idle coordinator, in milliseconds. The value must stay well below the gap between ticks that the
    /// coordinator treats as a process pause.
    /// </summary>
    private const int IdleTickMs = 250;

    private const int QuietAfterMs = 1000;
    // The limit applies per frame. The client library sends at most 500 requests in a frame.
    private const int MostOfClient = 1024;
    private static readonly TimeSpan LookAgainAfter = TimeSpan.FromMilliseconds(5);

    private readonly Protocol.Coordinator _coordinator;
    private readonly ClientTurns _clients = new(mostAtOnce: 64 << 10, mostWaiting: 32 << 20);
    private readonly EarlyRequests _early;
    private readonly RequestTraces _traces = new();
    private readonly OperationMeter _meter = new();
    private readonly WaitingReplies _replies;
    private readonly OwnershipTracker _ownership;
    private NodeContext _node;
    private Pace _pace = null!;
    private LinksChanged? _links;
    private long _lastWorkMs;
    private long _lastAnnounceMs;
    private bool _flushing;
    private bool _looksAgain;

    public CoordinatorActor(NodeContext node)
    {
        _node = node;
        _early = new EarlyRequests(NowMs);
        var ways = FrameWays.Of(Context.System);
        _replies = new WaitingReplies(ways.HasRoom, (gateway, batch) =>
        {
            _traces.End(batch);
            // The sender of a request that Akka delivered is a plain actor reference. The reference must be wrapped, because the
            // transport's backpressure check counts only frames that are sent through a wrapped reference.
            _node.EncodeToSend(batch).SendTo(ways.To(gateway), Self);
        });
        _ownership = new OwnershipTracker(node.Configuration.Shards);
        var settings = node.Settings;
        var limits = new CoordinatorLimits(settings.Gateway, settings.Proposer, settings.MaxGateways, settings.FrameSize)
        {
            TickMs = settings.TickMs,
            AnnounceMs = settings.AnnounceMs,
        };
        // The random boot ID is a sufficient seed, because the retry jitter only needs to differ between nodes.
        _coordinator = new Protocol.Coordinator(
            node.Configuration,
            node.Self,
            node.Boot,
            limits,
            new Random((int)node.Boot),
            gateway: RandomId.Draw()
        );
    }

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _node.Time.MonotonicMs();

    private long WallMs => _node.Time.UnixMs();

    protected override void PreStart()
    {
        _coordinator.Gateway.Answered = (PendingRequest pending, in OperationResult result) =>
        {
            _meter.Count(pending, result);
            _traces.Answered(pending, result);
        };
        _coordinator.OnTick(NowMs);
        _pace = new Pace(Timers, _node.Settings.TickMs, IdleTickMs) { IsBusy = true };
    }

    protected override void PostStop()
    {
        foreach (var pending in _early.Take(hasQuorum: true, NowMs))
            pending.Complete(OperationResult.Refused(RefusalReason.NotReady, "The node is shutting down. Nothing was written."));
        _coordinator.Gateway.Close("The node is shutting down.");
    }

    protected override void OnReceive(object message)
    {
        _coordinator.Wake(NowMs);
        // Update the clock for every message, because after a process pause the next tick is queued behind older messages.
        _coordinator.WallMs = WallMs;
        if (message is not (Tick or Flush))
            OnWork();
        switch (message)
        {
            case PendingRequest pending:
                Take(pending);
                break;
            case Frame frame:
                if (!IsOfClient(frame) || _clients.IsNow(frame, Sender))
                    OnFrame(frame, Sender);
                break;
            case RefreshRequest refresh:
                _coordinator.OnRefresh(refresh);
                break;
            case ReplicaAnswer answer:
                OnAnswer(answer);
                break;
            case FloorQuery query:
                query.Answer.TrySetResult(_coordinator.Gateway.Floor(query.Shard));
                break;
            case RaiseFloors raise:
                _coordinator.Gateway.RaiseFloors(raise.Floor);
                break;
            case CancelRequest cancel:
                if (_early.Remove(cancel.Pending))
                    cancel.Pending.Complete(OperationResult.Refused(RefusalReason.Cancelled, "The operation was cancelled. Nothing was written."));
                _coordinator.Gateway.Cancel(cancel.Pending);
                break;
            case Tick:
                OnTick();
                break;
            case Look:
                _looksAgain = false;
                break; // The flush that is scheduled below performs the check.
            case RecordAdopted adopted:
                (_node, _links) = (_node.Next(adopted.Record), null);
                _coordinator.Adopt(_node.Configuration);
                break;
            case LinksChanged links when links.Epoch != _node.Configuration.Epoch:
                return;
            case LinksChanged links:
                OnLinks(links);
                break;
            case Promises promises:
                _coordinator.OnPromises(promises.ByShard);
                break;
            case Flush:
                _flushing = false;
                Send(_coordinator.Flush());
                LookAgain();
                if (!TakeWaiting())
                    return;
                break;
            // This case comes last because an interface type check costs more than all the other checks together.
            case IReadOnlyList<PendingRequest> batch:
                foreach (var each in batch)
                    Take(each);
                break;
            default:
                Unhandled(message);
                return;
        }
        if (_flushing)
            return;
        _flushing = true;
        Self.Tell(Flush.Instance, ActorRefs.NoSender);
    }

    // Ticks immediately when an idle node receives work, because the last tick may be old and new timeouts must start from the
    // current time.
    private void OnWork()
    {
        _lastWorkMs = NowMs;
        if (_pace.IsBusy)
            return;
        _coordinator.OnTick(_lastWorkMs);
        _pace.IsBusy = true;
    }

    private void Take(PendingRequest pending)
    {
        _node.Counters.RequestsTaken++;
        pending.TakenAt = Stopwatch.GetTimestamp();
        if (SizeViolation(pending.Key, pending.Operation) is { } wrong)
        {
            pending.Complete(OperationResult.Refused(RefusalReason.BadRequest, wrong));
        }
        else if (pending.Operation.Wrong is { } unfit)
        {
            pending.Complete(OperationResult.Refused(RefusalReason.BadRequest, $"{unfit} Nothing was written."));
        }
        else if (HasQuorum || !_early.Hold(pending, NowMs))
        {
            Run(pending);
        }
    }

    private void Run(PendingRequest pending)
    {
        if (!_coordinator.IsReady)
        {
            var why = _links?.WhyNotVoting ?? "The node is starting.";
            pending.Complete(OperationResult.Refused(RefusalReason.NotReady, $"{why} Nothing was written. Try again later."));
        }
        else
        {
            _traces.Submit(pending, _coordinator);
        }
    }

    private void OnAnswer(ReplicaAnswer answer)
    {
        foreach (var item in answer.Items)
        {
            if (item.Verdict == ReplicaVerdict.Refused)
                _node.Counters.QuestionsRefused++;
        }
        _traces.OnAnswer(answer);
        _coordinator.Proposer.OnAnswer(answer);
    }

    private bool IsOfClient(Frame frame) =>
        Codec.KindOf(frame.Bytes.Span) == MessageKind.Requests && !_node.IsMember(Sender.Path.Address);

    private bool TakeWaiting()
    {
        _clients.OnFlush();
        if (_clients.IsEmpty)
            return false;
        while (_clients.TryNext(out var frame, out var sender))
            OnFrame(frame, sender);
        return true;
    }

    private void OnFrame(Frame frame, IActorRef sender)
    {
        if (!_node.TryDecode(frame, out var message))
        {
            _node.Counters.CountBadFrame();
            return;
        }
        frame.Release();
        switch (message)
        {
            case ReplicaAnswer answer when answer.From != _node.Self:
                _node.Counters.ReplicaAnswersReceived++;
                OnAnswer(answer);
                break;
            case RequestBatch batch:
                OnRequests(batch, sender);
                break;
            case ReplyBatch batch when IsFrom(batch.From):
                _coordinator.OnReplies(batch);
                break;
            case RefreshRequest refresh when refresh.From != _node.Self:
                _coordinator.OnRefresh(refresh);
                break;
            case AnnouncementBatch batch when batch.From != _node.Self:
                _coordinator.OnAnnouncements(batch);
                break;
            default:
                _node.Counters.CountBadFrame();
                break;
        }
    }

    // The sender address can be trusted because the transport has authenticated it. Per-client quotas and the ownership of
    // gateway IDs both depend on that address.
    private void OnRequests(RequestBatch batch, IActorRef sender)
    {
        var address = sender.Path.Address;
        var isMember = _node.IsMember(address);
        if (!isMember && batch.Requests.Count > MostOfClient)
        {
            _node.Counters.CountBadFrame();
            return;
        }
        var isTrusted = isMember || UdpTransport.PeerOf(Context.System, address) is { Client: null };
        if (batch.Requests.Any(r => Violation(r, isMember) is not null))
        {
            batch = batch with
            {
                Requests = [.. batch.Requests.Select(r => r with { Invalid = r.Invalid ?? Violation(r, isMember) })],
            };
        }
        _traces.Begin(batch);
        _coordinator.OnRequests(batch, sender, new Requester(address, address.Host, isTrusted));
    }

    // Only size limits apply to requests from members, because members write reserved keys on behalf of their clients.
    private string? Violation(Request request, bool isMember) =>
        isMember
            ? SizeViolation(request.Key, request.Operation)
            : _node.Settings.Limits.Violation(request.Key, request.Operation.Value?.Length ?? 0);

    // The key that stores the membership record is exempt from the size limits. Otherwise, small limits would reject writes of
    // that record, which would block every membership change and every restore.
    private string? SizeViolation(Key key, Operation operation) =>
        key == ConfigurationRecord.Key ? null : _node.Settings.Limits.Violation(key.Length, operation.Value?.Length ?? 0);

    private bool HasQuorum =>
        _links is { State: not NodeState.Waiting } links && _node.Configuration.Votes.IsQuorum(links.Usable);

    private void TakeEarly()
    {
        foreach (var pending in _early.Take(HasQuorum, NowMs))
            Run(pending);
    }

    private bool IsFrom(int member) =>
        member != _node.Self && member < _node.Peers.Count && Sender.Path.Address == _node.Peers[member].Coordinator.Path.Address;

    private void OnLinks(LinksChanged links)
    {
        if (_links?.Reachable != links.Reachable)
            // Announce shard ownership on the next tick, so that a member that was unreachable is updated quickly.
            _lastAnnounceMs = 0;
        _links = links;
        _coordinator.IsReady = links.State != NodeState.Waiting;
        _coordinator.SetReachable(links.Usable, links.Suspected | links.New);
        _coordinator.SetFull(links.Full);
        TakeEarly();
    }

    private void OnTick()
    {
        var now = NowMs;
        _coordinator.OnTick(now);
        TakeEarly();
        _node.Counters.ShardsHeld = _coordinator.Proposer.ShardsHeld;
        if (_ownership.TakeChange(_coordinator.Proposer) is { } owned)
            Context.Parent.Tell(owned, Self);
        _node.Counters.RequestsPending = _coordinator.Gateway.Pending;
        if (_meter.Summary(now) is { } operations)
            _node.Counters.Operations = operations;
        if (now - _lastWorkMs > QuietAfterMs && _coordinator.Gateway.Pending == 0)
            _pace.IsBusy = false;
        if (now - _lastAnnounceMs < _node.Settings.AnnounceMs)
            return;
        _lastAnnounceMs = now;
        _traces.EndOld();
        if (_coordinator.TakeAnnouncements() is not { } news)
            return;
        var frame = _node.Encode(news);
        foreach (var peer in _node.Others)
            peer.Coordinator.Tell(frame, ActorRefs.NoSender);
        foreach (var gateway in _coordinator.RecentGateways().Cast<IActorRef>())
        {
            if (!_node.IsMember(gateway.Path.Address))
                gateway.Tell(frame, Self);
        }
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
        _replies.SendWaiting();
        foreach (var (gateway, batch) in output.ToGateway)
            _replies.Send((IActorRef)gateway, batch);
    }

    private void Send(uint members, ReplicaRequest request)
    {
        NodeTelemetry.RecordBatch(request.Items.Count);
        var frame = members == 1u << _node.Self ? default : _node.EncodeToSend(request);
        for (var member = 0; member < _node.Peers.Count; member++)
        {
            if ((members >> member & 1) == 0)
                continue;
            if ((_links?.Reachable >> member & 1) == 1)
                _traces.Ask(member, _node, request);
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

    // Schedules another flush while a hedged request may become overdue or replies are waiting for send capacity. Without the
    // timer, neither condition would be checked until the next message arrives.
    private void LookAgain()
    {
        if (_looksAgain || (!_coordinator.MayBeLate && _replies.IsEmpty))
            return;
        _looksAgain = true;
        Timers.StartSingleTimer(Look.Instance, Look.Instance, LookAgainAfter);
    }

    private sealed class Look
    {
        public static readonly Look Instance = new();
    }
}

/// <summary>Requests the floor of a shard, which is the highest version that the gateway knows to be chosen.</summary>
/// <param name="Shard">The shard index.</param>
internal sealed record FloorQuery(int Shard)
{
    public TaskCompletionSource<EntryVersion> Answer { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
}
