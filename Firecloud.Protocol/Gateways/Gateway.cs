// The gateway assigns request IDs, tracks floors and retries requests for a node or a client (see "At-most-once execution" in
// docs/internals/protocol.md). A shard's floor is the highest version that the gateway knows to be chosen.
//
// The gateway performs no I/O and reads no clock. It queues outgoing requests per coordinator in Outbox, in the order in which
// they must arrive, and returns results through PendingRequest. Replies may arrive late or never. All jitter comes from the
// supplied Random, so a seed reproduces a run.
//
// A reply that reports "not executed" applies to one attempt only. PendingRequest.MayHaveRun records whether an earlier attempt
// may have been applied.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Gateways;

/// <summary>Handles the result of a completed request. See <see cref="Gateway.RequestCompleted"/>.</summary>
internal delegate void RequestCompletedHandler(PendingRequest request, in OperationResult result);

/// <summary>
/// Sends client requests to coordinators and retries them until they complete or time out. Each request takes effect at most
/// once.
/// </summary>
internal sealed class Gateway
{
    private const int MaxDoublings = 4;

    // The time for which requests wait for any member of a cell to respond, if the cluster has several cells.
    private const int ConnectGraceMs = 3000;

    private readonly GatewayLimits _limits;
    private readonly ulong _gatewayId;
    private readonly Random _jitter;
    private readonly Rules _rules;
    private readonly Dictionary<RequestId, PendingRequest> _pending = [];
    private readonly RecentArrivals _arrivals = new();
    private readonly GatewayQueue _queue;
    private readonly DelayedResults _delayed;
    private readonly CellRoute _home;
    private ulong _lastNumber;
    private ulong _lastSerial;
    private long _nowMs;

    /// <summary>Creates a gateway for the given cluster configuration.</summary>
    /// <param name="configuration">The initial cluster configuration.</param>
    /// <param name="self">The index of the member whose coordinator runs in the same actor, or -1 for a client.</param>
    /// <param name="gatewayId">A random ID that is unique among all gateways. It is the first part of each request ID.</param>
    /// <param name="limits">The capacity limits and timeouts.</param>
    /// <param name="jitter">The random number generator for retry jitter.</param>
    /// <param name="rules">The protocol's safety rules, or null for the standard rules. Tests pass faulty rules here.</param>
    public Gateway(
        Configuration configuration,
        int self,
        ulong gatewayId,
        GatewayLimits limits,
        Random jitter,
        Rules? rules = null
    )
    {
        _rules = rules ?? Rules.Protocol;
        _gatewayId = gatewayId;
        _limits = limits;
        _jitter = jitter;
        _queue = new GatewayQueue(limits, Start, Deliver);
        _delayed = new DelayedResults(Deliver);
        _home = new CellRoute(configuration, self, gatewayId, limits.MaxBatches, _queue.HomeWindow);
        Router = new CellRouter(_home, other => new CellRoute(other, -1, gatewayId, limits.MaxBatches, _queue.AddWindow()));
    }

    public CellRouter Router { get; }

    /// <summary>Gets the requests that are waiting to be sent to the home cell, indexed by member.</summary>
    public List<Request>[] Outbox => _home.Outbox;

    /// <summary>Gets the queue, which counts the pending requests.</summary>
    public GatewayQueue Queue => _queue;

    /// <summary>
    /// Gets the number of requests whose callers have not received a result. The host must keep calling OnTick while any remain.
    /// </summary>
    public int UnfinishedCount => _queue.Count + _delayed.Count;

    /// <summary>Gets a value indicating whether a write has been sent and has no result yet.</summary>
    public bool HasPendingWrites => _pending.Values.Any(pending => !pending.Operation.IsRead);

    /// <summary>
    /// Gets or sets the factor for failure detection timeouts, which exceeds 1 while processes are starved of CPU.
    /// </summary>
    public int TimeoutMultiplier { get; set; } = 1;

    /// <summary>
    /// Gets or sets a value indicating whether all members support <see cref="WriteArrival"/>. If not, no owner can tell whether
    /// a write has been overtaken, so each is stopped 500 ms after its client has left.
    /// </summary>
    public bool SendsArrivals { get; set; } = true;

    /// <summary>
    /// Gets or sets the latest time at which reads may have passed the pending writes, in milliseconds. That is the end of a
    /// process pause, or a change of the owner or of the responding members.
    /// </summary>
    public long BypassedUntilMs { get; set; } = long.MinValue;

    /// <summary>Gets or sets the members of the home cell whose replies are delayed by a full link.</summary>
    public MemberSet CongestedMembers
    {
        get => _home.Congested;
        set => _home.Congested = value;
    }

    /// <summary>Gets or sets a predicate that returns true if a write must wait until cache eviction frees space.</summary>
    public Func<PendingRequest, bool>? AwaitsEviction { get; set; }

    /// <summary>Gets or sets a callback that receives each request and its result before the caller is notified.</summary>
    public RequestCompletedHandler? RequestCompleted { get; set; }

    /// <summary>
    /// Switches to a new cluster configuration. Pending requests keep their identity, so they still take effect at most once. A
    /// request whose coordinator has been removed is retried at another member.
    /// </summary>
    /// <param name="configuration">The new configuration. Its epoch must be higher than the current epoch.</param>
    public void Adopt(Configuration configuration) => Adopt(_home, configuration);

    /// <summary>Switches the given route to a new configuration of its cell.</summary>
    public void Adopt(CellRoute route, Configuration configuration)
    {
        foreach (var member in route.Adopt(configuration, _nowMs))
        {
            foreach (var pending in DepartedWrites.Order(_pending.Values.Where(p => p.Route == route && p.Target == member)))
                StartNextAttempt(pending, excludedMembers: []);
        }
    }

    /// <summary>Switches to a newer cluster map, and resends the waiting requests whose shards have moved.</summary>
    public void SetPlacement(Placement placement)
    {
        Router.SetPlacement(placement);
        foreach (var pending in _pending.Values.Where(p => p.Target < 0 && Router.Select(p) != p.Route).ToArray())
            Send(pending);
    }

    /// <inheritdoc cref="CellRoute.TakeBatch"/>
    public Request[] TakeBatch(int member, long nowMs) => _home.TakeBatch(member, nowMs);

    /// <summary>Creates the gateway's next batch. Batches must be sent in the order of their creation.</summary>
    public RequestBatch CreateBatch(IReadOnlyList<Request> requests) => new(_gatewayId, ++_lastSerial, requests);

    /// <summary>Returns the floor of a shard, which is the highest version that the gateway knows to be chosen.</summary>
    public RecordVersion GetFloor(int shard) => _home.Shards.GetFloor(shard);

    /// <summary>Starts a request as soon as the limit on bytes in flight allows. See <see cref="GatewayQueue"/>.</summary>
    public void Submit(PendingRequest pending)
    {
        pending.DeadlineMs = _nowMs + pending.TimeoutMs - pending.QueuedMs;
        pending.Shard = pending.Key.Shard(_home.Configuration.Shards);
        _queue.Submit(pending, Router.Select(pending).Window);
    }

    /// <inheritdoc cref="GatewayQueue.StartWaiting(long)"/>
    public void StartWaiting() => _queue.StartWaiting(_nowMs);

    /// <summary>Cancels a pending request. The result is unknown if an attempt may already have been applied.</summary>
    public void Cancel(PendingRequest pending)
    {
        _queue.Refuse(pending, FailureResults.Cancelled);
        if (IsPending(pending))
            Abandon(pending, RefusalCode.Cancelled, "The request was cancelled.");
        else
            pending.RetryAtMs = long.MinValue; // If the result is being delayed, deliver it on the next tick.
    }

    /// <summary>Completes a get with the result of a later get of the same key, unless it has already completed.</summary>
    public void CompleteGet(PendingRequest get, in OperationResult result)
    {
        if (IsPending(get))
            Finish(get, result);
    }

    /// <summary>
    /// Passes a result to <see cref="RequestCompleted"/> and to the caller. The request must not be pending in the gateway.
    /// </summary>
    public void Deliver(PendingRequest request, in OperationResult result)
    {
        RequestCompleted?.Invoke(request, result);
        request.Complete(result);
    }

    /// <summary>Completes all pending requests as refused or unknown. No requests may be submitted afterwards.</summary>
    /// <param name="reason">The human-readable reason, as a complete sentence.</param>
    public void Close(string reason)
    {
        _queue.Close(OperationResult.Refused(RefusalCode.NotReady, $"{reason} Nothing was written, so it is safe to retry."));
        foreach (var pending in _pending.Values.ToArray())
            Abandon(pending, RefusalCode.NotReady, reason);
        _delayed.Release(long.MaxValue);
    }

    public void OnReply(int from, Reply reply) => OnReply(_home, from, reply);

    public void OnReply(CellRoute route, int from, Reply reply)
    {
        route.OnReply(from, reply, _nowMs);
        if (reply.Status is ReplyStatus.Done or ReplyStatus.BallotMismatch)
            OnOwnerSeen(route, reply.Ballot);
        if (!_pending.TryGetValue(reply.Id, out var pending))
            return;
        if (reply.Status == ReplyStatus.Done)
        {
            if (!pending.Operation.IsRead)
                route.OnWriteDone(from, pending, _nowMs);
            var revealsValueSize = pending.Operation.IsGet || pending.Operation.IsBlind;
            if (route != _home && revealsValueSize)
                RecordValueSize(pending.Key, pending.Operation.IsGet ? reply.Value : pending.Operation.Value);
            OnDone(pending, reply);
            return;
        }
        var isForCurrentAttempt = reply.Attempt == pending.Attempt && from == pending.Target && route == pending.Route;
        if (!isForCurrentAttempt)
            return;
        switch (reply.Status)
        {
            case ReplyStatus.BallotMismatch:
                route.ReviewTakeover(pending, from);
                Send(pending, from);
                break;
            case ReplyStatus.Redirect:
                // The attempt number stays the same, because the attempt was not executed.
                Send(pending, route.FollowRedirect(pending, from, reply.Ballot));
                break;
            case ReplyStatus.Moved or ReplyStatus.Suspended when Router.Select(pending) != route:
                Send(pending);
                break;
            case ReplyStatus.SourceUnavailable when !pending.MayHaveRun:
                Finish(pending, FailureResults.SourceUnavailable(pending, Router.Placement.Map));
                break;
            case ReplyStatus.Suspended:
            case ReplyStatus.SlotUnavailable when !pending.MayHaveRun:
                Finish(pending, FailureResults.Unavailable(pending, reply.Reason));
                break;
            case ReplyStatus.Deposed:
                // The owner lost the shard after it assigned a version to the first attempt, and no retry can receive a lower
                // version. Raise the request's lower bound (Floor), so that duplicate detection can ignore all older writes.
                if (pending.Attempt == 1 && !reply.AssignedVersion.IsNone)
                    pending.Floor = RecordVersion.Max(pending.Floor, reply.AssignedVersion.Predecessor);
                StartNextAttempt(pending, excludedMembers: []);
                break;
            case ReplyStatus.NoQuorum:
                OnNoQuorum(pending, from, reply.VotesReachable);
                break;
            case ReplyStatus.DiskFull:
                Finish(pending, FailureResults.DiskFull(pending, reply.VotesReachable, route));
                break;
            case ReplyStatus.Invalid:
                Finish(
                    pending,
                    FailureResults.Create(pending, RefusalCode.BadRequest, $"{route.GetMemberName(from)}: {reply.Reason}")
                );
                break;
            case ReplyStatus.Denied:
                Finish(pending, FailureResults.Denied(pending, reply.Reason));
                break;
            case ReplyStatus.Unknown:
                Finish(pending, FailureResults.DedupEntryEvicted());
                break;
            case ReplyStatus.Busy:
                OnBusy(pending, from);
                break;
            case ReplyStatus.Overtaken:
                OnOvertaken(pending, from, reply.LaterWrite!);
                break;
            case ReplyStatus.Waiting:
                pending.WaitsUntilDeadline = pending.Operation.Step is not null;
                pending.RetryAtMs = _nowMs + TransactionLock.MaxWaitMs + _limits.AttemptTimeoutMs;
                _queue.YieldWindow(pending, _nowMs); // The request may await a lock whose holder needs this capacity.
                break;
            default:
                BackOff(pending);
                _queue.EndTransfer(pending, _nowMs);
                break;
        }
    }

    public void OnAnnouncement(int from, Announcement announcement)
    {
        _home.Shards.OnAnnouncement(from, announcement);
        OnOwnerSeen(_home, announcement.Ballot);
    }

    /// <summary>
    /// Updates the view of the members. Requests that were sent to a member that has stopped responding are immediately retried
    /// at another member.
    /// </summary>
    /// <param name="members">The reachable members.</param>
    /// <param name="suspected">The reachable members that new attempts avoid.</param>
    /// <param name="responding">
    /// The members that still respond. Their replies are awaited, because a retry could have an unknown outcome.
    /// </param>
    public void SetReachable(MemberSet members, MemberSet suspected = default, MemberSet responding = default) =>
        SetReachable(_home, members, suspected, responding);

    /// <summary>Updates the view of the members of the given route's cell.</summary>
    public void SetReachable(CellRoute route, MemberSet members, MemberSet suspected, MemberSet responding = default)
    {
        var previous = route.Responsive;
        route.SetReachable(members, suspected, _nowMs);
        if (route.Responsive != previous)
            BypassedUntilMs = _nowMs;
        foreach (var pending in DepartedWrites.Order(_pending.Values))
        {
            var isInFlightOnRoute = pending.Route == route && pending.Target >= 0;
            if (isInFlightOnRoute && !(route.Responsive | responding).Contains(pending.Target))
                StartNextAttempt(pending, excludedMembers: []);
        }
    }

    /// <summary>
    /// Advances the clock before an input is processed. The time of the last tick is not sufficient, because inputs can precede
    /// the first tick after a process pause, and their deadlines would then lie in the past.
    /// </summary>
    public void Wake(long nowMs)
    {
        _nowMs = nowMs;
        _queue.Wake(nowMs);
    }

    /// <summary>Advances the clock, fails requests whose deadline has passed, and retries attempts that have timed out.</summary>
    public void OnTick(long nowMs)
    {
        Wake(nowMs);
        // A new gateway cannot know how long the quorum has been missing, so it assumes that the quorum was lost just now.
        // Requests then wait for the grace period before they are refused.
        _home.QuorumLostMs ??= nowMs;
        _queue.OnTick(nowMs);
        _delayed.Release(nowMs);
        List<PendingRequest>? cacheWrites = null;
        var hasRetries = _pending.Values.Any(p => p.RetryAtMs <= nowMs);
        foreach (var pending in hasRetries ? DepartedWrites.Order(_pending.Values) : [.. _pending.Values])
        {
            if (pending.DeadlineMs <= nowMs)
                Abandon(pending, RefusalCode.TimedOut, FailureResults.DescribeTimeout(pending, Router));
            else if (MustStop(pending))
                Stop(pending, isInFlight: pending.Target >= 0);
            else if (pending is { HasAwaitedEviction: true, Target: < 0 })
                (cacheWrites ??= []).Add(pending);
            else if (pending.RetryAtMs > nowMs)
                continue;
            else if (pending.Target < 0)
                Send(pending);
            else if (!MayBeInTransit(pending))
            {
                pending.TimedOutAttempts++;
                StartNextAttempt(pending, excludedMembers: [pending.Target]);
            }
        }
        if (cacheWrites is not null)
            ResendCacheWrites(cacheWrites);
    }

    /// <summary>Stops or repeats the pending writes of the clients that may have left during an interruption.</summary>
    public void OnInterruptionEnded()
    {
        foreach (var pending in _pending.Values.ToArray())
        {
            if (!IsPending(pending))
                continue;
            if (MustStop(pending))
            {
                Stop(pending, isInFlight: pending.Target >= 0);
            }
            else if (pending.Target >= 0 && DepartedWrites.GetCheck(pending, _nowMs) is not null)
            {
                // The attempt may still be in the outbox, and the owner would not check it.
                pending.Route.Withdraw(pending);
                StartNextAttempt(pending, excludedMembers: []);
            }
        }
    }

    // Returns true if a slow or full link explains why an attempt has no reply yet. Another attempt would only wait behind it.
    private bool MayBeInTransit(PendingRequest pending)
    {
        var assumedMs = TimeoutMultiplier * SizeLimits.EstimateTransferMs(pending.Operation.SizeInBytes);
        var transferMs = Math.Max(assumedMs, pending.Window.Scheduler.EstimateMs(pending));
        return _nowMs - pending.RetryAtMs < transferMs
            || pending.Route.Congested.Contains(pending.Target)
            || pending.Route.HasCompletedEarlierWrite(pending, sinceMs: _nowMs - _limits.AttemptTimeoutMs);
    }

    private void OnOwnerSeen(CellRoute route, Ballot ballot)
    {
        if (ballot.IsNone || route.LastOwner == ballot.Node)
            return;
        if (route.LastOwner is not null)
            BypassedUntilMs = _nowMs;
        route.LastOwner = ballot.Node;
    }

    private bool MustStop(PendingRequest pending)
    {
        if (pending is not { Flow.Client: { } client, IsFenced: false, Operation: { IsRead: false, IsFence: false } })
            return false;
        return client.MayHaveLeft()
            || DepartedWrites.WasGivenUp(pending, BypassedUntilMs, _nowMs)
            || (!SendsArrivals && DepartedWrites.IsOverdue(pending, _nowMs));
    }

    private void OnOvertaken(PendingRequest pending, int from, LaterWrite other)
    {
        pending.IsOvertaken = DepartedWrites.IsOvertaken(pending, other, _arrivals, _nowMs);
        pending.ClearedToken = other.Token;
        if (pending.IsOvertaken)
            Stop(pending, isInFlight: false);
        else
            Send(pending, from);
    }

    // Refuses a write that cannot have executed, and otherwise makes its next attempt a fence.
    private void Stop(PendingRequest pending, bool isInFlight)
    {
        pending.Route.Withdraw(pending);
        var mayExecute = isInFlight && !_rules.AtMostOnce.CannotExecute(pending.Attempt, pending.FirstAttemptBallot);
        if (!pending.MayHaveRun && !mayExecute)
        {
            var interrupted = FailureResults.Unavailable(pending, FailureResults.InterruptionReason);
            Finish(pending, pending.IsOvertaken ? FailureResults.Overtaken : interrupted);
            return;
        }
        pending.IsFenced = true;
        pending.MayBeReordered = true;
        StartNextAttempt(pending, excludedMembers: []);
    }

    // Retries waiting cache writes in deadline order, and skips their remaining backoff once eviction has freed space. Otherwise,
    // new writes could always take the freed space first.
    private void ResendCacheWrites(List<PendingRequest> writes)
    {
        // Resend at most one flow-control window of bytes. Waiting writes do not count against the window, so sending all of them
        // together could use up the space reserved for non-cache keys.
        var remainingBytes = _limits.WindowBytes;
        foreach (var write in writes.OrderBy(write => write.DeadlineMs))
        {
            if (remainingBytes <= 0 || (write.RetryAtMs > _nowMs && AwaitsEviction!(write)))
                continue;
            remainingBytes -= write.Operation.SizeInBytes;
            Send(write);
        }
    }

    private void Start(PendingRequest pending)
    {
        if (!pending.TryMarkSent())
        {
            _queue.Release(pending);
            return;
        }
        pending.Id = pending.RetryOf?.Id ?? NextRequestId();
        pending.Route = Router.Select(pending);
        pending.Attempt = pending.RetryOf is null ? 1 : 2;
        pending.Floor = pending.RetryOf?.Floor ?? RecordVersion.None;
        if (pending.Fences is { } write)
        {
            pending.Id = write.Id;
            pending.Attempt = write.Attempt + 1;
            pending.Floor = write.Floor;
            pending.FirstAttemptBallot = write.FirstAttemptBallot;
            pending.MayBeReordered = true;
        }
        if (_pending.TryAdd(pending.Id, pending))
        {
            pending.Route.RemoveWithdrawn(); // A repeated request has the ID and the attempt numbers of the earlier one.
            Send(pending);
            return;
        }
        _queue.Release(pending);
        Deliver(pending, FailureResults.AlreadyInProgress());
    }

    private void OnBusy(PendingRequest pending, int from)
    {
        BackOff(pending);
        pending.BusyRejections++;
        // Back off exponentially, because immediate retries would add to the coordinator's overload.
        pending.RetryAtMs += _jitter.Next(_limits.BackoffMs << Math.Min(pending.BusyRejections, MaxDoublings));
        // Refuse now if the retry would start close to the deadline, because a timeout would leave its outcome unknown.
        var remainingMs = pending.DeadlineMs - pending.RetryAtMs;
        var canRefuse = !pending.MayHaveRun && !pending.WaitsUntilDeadline;
        // A large write must travel to the owner again, and from there to a replica.
        var isLarge = pending.Operation.Value is { Length: >= SizeLimits.LargeWriteBytes };
        var attemptMs = pending.Charge.Bytes == 0 ? 0 : (_nowMs - pending.Charge.Transfer.StartedMs) / pending.BusyRejections;
        var transferMs = isLarge ? Math.Max(3 * attemptMs, pending.Window.Scheduler.EstimateMs(pending)) : 0;
        var isDeadlineNear = remainingMs < Math.Max(transferMs, Math.Min(pending.TimeoutMs / 2, _limits.AttemptTimeoutMs));
        pending.HasAwaitedEviction |= AwaitsEviction?.Invoke(pending) == true;
        var cause = pending.HasAwaitedEviction ? "cannot evict from firecloud.storage.caches fast enough" : "is overloaded";
        if (canRefuse && isDeadlineNear)
            Finish(pending, FailureResults.Busy($"{pending.Route.GetMemberName(from)} {cause}."));
        else if (pending.HasAwaitedEviction)
            _queue.YieldWindow(pending, _nowMs); // Free the flow-control window for evictions and other requests.
    }

    // Remembers the size of a value in another cell, which the local store never sees, to estimate the cost of later requests.
    private void RecordValueSize(Key key, byte[]? value) =>
        _limits.LargeValues?.Set(key, value?.Length ?? 0, previousBytes: _limits.LargeValues.Get(key));

    private void OnDone(PendingRequest pending, Reply reply)
    {
        // The reply may describe a general fence, which also executes if the write's deduplication entry has been evicted.
        if (pending.IsFenced && pending.Operation.ToFence().IsFence)
        {
            Finish(pending, FailureResults.Fenced(pending));
            return;
        }
        // The failure of a conditional write is final only if the shard owner stored it or the request was never retried.
        // Otherwise, another attempt may still succeed, so ignore this reply. As an exception, a lock conflict is final if the
        // reply belongs to the latest attempt.
        var isLastConflict = reply.Outcome == Outcome.Conflict && reply.Attempt == pending.Attempt;
        var isConditionFailed = reply.Outcome != Outcome.Applied && !isLastConflict;
        var isFailedWrite = isConditionFailed && !pending.Operation.IsRead;
        if (isFailedWrite && !_rules.AtMostOnce.IsFailedConditionFinal(reply, pending.Attempt))
            return;
        if (isFailedWrite && pending.IsFenced)
        {
            Finish(pending, pending.IsOvertaken ? FailureResults.Overtaken : FailureResults.Interrupted);
            return;
        }
        if (reply.DelayMs == 0 || pending.DeadlineMs - _nowMs < DelayedResults.MinRemainingMs)
        {
            Finish(pending, reply.ToResult());
            return;
        }
        _pending.Remove(pending.Id);
        _queue.Release(pending, isDone: true);
        _delayed.Add(pending, reply, _nowMs);
        _queue.StartWaiting(pending.Window, _nowMs);
    }

    // Sends an attempt to the cell that currently serves the key. If the key has moved, the request keeps its ID, attempt number,
    // first-attempt ballot and version floor, which the new cell needs to detect that an earlier attempt was applied.
    private void Send(PendingRequest pending)
    {
        var route = Router.Select(pending);
        if (route != pending.Route)
        {
            pending.Route = route;
            pending.MembersWithoutQuorum = [];
            pending.Hops = 0;
            pending.Mode = RequestMode.Any;
        }
        Send(pending, route.ChooseCoordinator(pending));
    }

    private void Send(PendingRequest pending, int to)
    {
        var route = pending.Route;
        var isClient = _home.Self < 0;
        if (MustStop(pending))
        {
            Stop(pending, isInFlight: false);
            return;
        }
        if (to < 0)
        {
            OnNoCoordinatorAvailable(pending);
            return;
        }
        if (pending.Attempt == 1)
        {
            // This is the first attempt, so the request cannot have executed yet. Any version that it writes will therefore be
            // higher than the latest chosen version, which is recorded as a lower bound.
            pending.FirstAttemptBallot = route.Shards.GetBallot(to, pending.Shard);
            pending.Floor = RecordVersion.Max(route.Shards.GetFloor(pending.Shard), pending.MinFloor);
        }
        pending.Target = to;
        // Double the timeout after each attempt without a reply. Otherwise, a slow coordinator's reply would always arrive after
        // its attempt had been superseded. CPU starvation adds only one doubling, so that a retry still fits before the deadline.
        var doublings = Math.Min(pending.TimedOutAttempts + (TimeoutMultiplier > 1 ? 1 : 0), MaxDoublings);
        pending.RetryAtMs = _nowMs + ((long)_limits.AttemptTimeoutMs << doublings) + _jitter.Next(_limits.BackoffMs);
        // If some member is unreachable or suspected, the gateway may be unable to follow a redirect to the owner, so the
        // coordinator must forward the request instead.
        var forwardMode = route.Responsive == route.Configuration.Votes.AllMembers ? RequestMode.Any : RequestMode.Forward;
        pending.MayBeReordered |= forwardMode != RequestMode.Any;
        var orderingMode = pending.MayBeReordered ? RequestMode.RequireHigherBallot : RequestMode.Any;
        var isDeadlineNear = pending.DeadlineMs - _nowMs < _limits.AttemptTimeoutMs;
        var waitMode = route.Self < 0 && isDeadlineNear ? RequestMode.NoWait : RequestMode.Any;
        var request = new Request(
            pending.Id,
            pending.Key,
            pending.IsFenced ? pending.Operation.ToFence() : pending.Operation,
            pending.Attempt,
            pending.FirstAttemptBallot,
            pending.Floor,
            pending.Mode | forwardMode | orderingMode | waitMode
        )
        {
            TraceParent = pending.TraceParent,
            PrincipalTag = isClient ? default : pending.Flow.PrincipalTag,
            Arrival = SendsArrivals ? DepartedWrites.CreateArrival(pending, _nowMs) : null,
        };
        if (request.Arrival is { } arrival)
            _arrivals.Add(request.Id.Number, arrival.ArrivedUs);
        DepartedWrites.Enqueue(route.Outbox[to], request);
    }

    private void StartNextAttempt(PendingRequest pending, MemberSet excludedMembers)
    {
        if (!pending.Operation.IsRead && _rules.AtMostOnce.CannotExecute(pending.Attempt, pending.FirstAttemptBallot))
        {
            // The previous attempt cannot execute. Start over as a new request, because a retry would keep an outdated version
            // floor. The new ID keeps late replies from being mistaken for current ones.
            _pending.Remove(pending.Id);
            pending.Id = NextRequestId();
            _pending.Add(pending.Id, pending);
        }
        else
        {
            pending.MayHaveRun |= !pending.Operation.IsRead;
            pending.Attempt++;
        }
        pending.Hops = 0;
        pending.MembersWithoutQuorum = [];
        pending.Mode &= ~RequestMode.MustOwn;
        var route = pending.Route;
        if (route.Shards.GetOwner(pending.Shard) == pending.Target)
            route.Shards.ForgetOwner(pending.Shard);
        var others = route.Responsive - excludedMembers;
        var canAvoidExcluded = !excludedMembers.IsEmpty && !others.IsEmpty;
        if (!canAvoidExcluded || Router.Select(pending) != route)
            Send(pending);
        else
            Send(pending, route.Configuration.GetPreferredOwner(others));
    }

    // Handles a coordinator's report that it has no quorum. Another coordinator may still reach a quorum over different network
    // links. If this gateway can reach a quorum itself, it keeps retrying instead of refusing the request.
    private void OnNoQuorum(PendingRequest pending, int from, int votes)
    {
        pending.MembersWithoutQuorum = pending.MembersWithoutQuorum.With(from);
        var route = pending.Route;
        var quorum = pending.Route.Configuration.Votes.Quorum;
        pending.IsQuorumSuspected |= votes >= quorum;
        var canReachQuorum = route.Self >= 0 && route.Configuration.Votes.IsQuorum(route.Reachable);
        var isRemoteFailure = canReachQuorum && from != route.Self;
        var shouldTryAnother = route.Self < 0 || isRemoteFailure;
        var next = shouldTryAnother ? route.ChooseCoordinator(pending) : -1;
        if (next >= 0)
        {
            Send(pending, next);
            return;
        }
        // Keep retrying if the request may have been applied, because its outcome can be determined once the quorum returns. Also
        // keep retrying if the silent members have not been declared unreachable yet, because they may respond soon.
        var isInGracePeriod = _nowMs - route.LastQuorumMs < (long)_limits.QuorumGraceMs * TimeoutMultiplier;
        var mayRegainQuorum = pending.IsQuorumSuspected || canReachQuorum || isInGracePeriod;
        if (pending.MayHaveRun || mayRegainQuorum)
        {
            BackOff(pending);
            _queue.EndTransfer(pending, _nowMs);
            return;
        }
        Finish(pending, FailureResults.NoQuorum(pending, Router, from, votes, quorum));
    }

    private void OnNoCoordinatorAvailable(PendingRequest pending)
    {
        // Every coordinator has reported that it has no quorum. Make them all candidates again, because any of them may regain a
        // quorum before the next retry.
        pending.MembersWithoutQuorum = [];
        var route = pending.Route;
        if (route.Self >= 0)
        {
            OnNoQuorum(pending, route.Self, route.Configuration.Votes.CountVotes(route.Reachable));
            return;
        }
        pending.Target = -1;
        pending.RetryAtMs = _nowMs + _limits.BackoffMs;
        _queue.EndTransfer(pending, _nowMs);
        if (!Router.HasSeveralCells)
            return;
        if (!pending.MayHaveRun && _nowMs - route.LastQuorumMs > ConnectGraceMs * TimeoutMultiplier)
            Finish(pending, FailureResults.CellUnreachable(pending, Router));
        else
            _queue.YieldWindow(pending, _nowMs); // Free capacity, or queued requests would be misleadingly refused as busy.
    }

    // Schedules a retry after a delay. The retry may go to any coordinator, including those that reported no quorum.
    private void BackOff(PendingRequest pending)
    {
        pending.Target = -1;
        pending.MembersWithoutQuorum = [];
        pending.IsQuorumSuspected = false;
        pending.RetryAtMs = _nowMs + _limits.BackoffMs + _jitter.Next(_limits.BackoffMs);
    }

    private void Abandon(PendingRequest pending, RefusalCode reason, string message)
    {
        pending.MayHaveRun |= pending.Target >= 0 && !pending.Operation.IsRead;
        if (!pending.Operation.IsRead)
            pending.Route.Withdraw(pending);
        Finish(pending, FailureResults.Create(pending, reason, message));
    }

    private void Finish(PendingRequest pending, in OperationResult result)
    {
        if (_pending.Remove(pending.Id))
            _queue.Release(pending, isDone: result.Kind == ResultKind.Done);
        if (result.Kind == ResultKind.Refused)
            pending.MarkNotApplied();
        var window = pending.Window;
        Deliver(pending, result.Kind == ResultKind.Unknown ? result with { UnknownWrite = pending.ToUnknownWrite() } : result);
        _queue.StartWaiting(window, _nowMs);
    }

    private RequestId NextRequestId() => new(_gatewayId, ++_lastNumber);

    private bool IsPending(PendingRequest request) => _pending.TryGetValue(request.Id, out var current) && current == request;
}
