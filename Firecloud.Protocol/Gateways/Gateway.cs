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
    private const int MaxHops = 3;
    private const int MaxDoublings = 4;

    private readonly GatewayLimits _limits;
    private readonly ulong _gatewayId;
    private readonly Random _jitter;
    private readonly Rules _rules;
    private readonly Dictionary<RequestId, PendingRequest> _pending = [];
    private readonly GatewayQueue _queue;
    private readonly ShardKnowledge _shards;
    private readonly int _self;
    private readonly BatchWindow[] _windows; // Indexed by the coordinator's member index.
    private Configuration _configuration;
    private ulong _lastNumber;
    private MemberSet _reachable;

    // The reachable members that are not suspected of having failed, or all reachable members if every one is suspected.
    private MemberSet _responsive;
    private long _nowMs;
    private long? _quorumLostMs;
    private long _lastDoneMs = long.MinValue / 2;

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
        _configuration = configuration;
        _self = self;
        _gatewayId = gatewayId;
        _limits = limits;
        _jitter = jitter;
        _queue = new GatewayQueue(limits, Start, Deliver);
        _shards = new ShardKnowledge(configuration.Shards);
        _reachable = _responsive = configuration.Votes.AllMembers;
        Outbox = [.. Enumerable.Range(0, Votes.MaxMembers).Select(_ => new List<Request>())];
        _windows = [.. Enumerable.Range(0, Votes.MaxMembers).Select(_ => new BatchWindow(limits.MaxBatches))];
    }

    /// <summary>Gets the requests that are waiting to be sent, indexed by the coordinator's member index.</summary>
    public List<Request>[] Outbox { get; }

    /// <summary>Gets the queue, which counts the pending requests.</summary>
    public GatewayQueue Queue => _queue;

    /// <summary>Gets or sets the factor for failure detection timeouts, which exceeds 1 while processes are starved.</summary>
    public int TimeoutMultiplier { get; set; } = 1;

    /// <summary>Gets or sets a callback that receives each request and its result before the caller is notified.</summary>
    public RequestCompletedHandler? RequestCompleted { get; set; }

    /// <summary>
    /// Switches to a new cluster configuration. Pending requests keep their identity, so they still take effect at most once. A
    /// request whose coordinator has been removed is retried at another member.
    /// </summary>
    /// <param name="configuration">The new configuration. Its epoch must be higher than the current epoch.</param>
    public void Adopt(Configuration configuration)
    {
        var previousMembers = _configuration.Members;
        _configuration = configuration;
        _shards.ForgetOwnersAndBallots();
        // No quorum exists until enough members have installed the new configuration. Restart the grace period, so that requests
        // wait briefly instead of being refused.
        _quorumLostMs = _nowMs;
        for (var i = 0; i < _windows.Length; i++)
        {
            _windows[i].Clear();
            if (i < previousMembers.Count && i < configuration.Members.Count && configuration.Members[i] == previousMembers[i])
                continue;
            Outbox[i].Clear();
            (_reachable, _responsive) = (_reachable.Without(i), _responsive.Without(i));
            foreach (var pending in _pending.Values.Where(p => p.Target == i).ToArray())
                StartNextAttempt(pending, mayHaveRun: true, excludedMembers: []);
        }
    }

    /// <summary>
    /// Removes and returns the queued requests for a coordinator. Returns an empty array if too many batches to that coordinator
    /// are already in flight.
    /// </summary>
    public Request[] TakeBatch(int member, long nowMs)
    {
        var requests = Outbox[member];
        if (!_windows[member].Poll(nowMs) || requests.Count == 0)
            return [];
        // Only this gateway's own requests count towards the limit on batches in flight. Replies to forwarded requests go
        // directly to the originating gateway, so they never arrive here.
        var firstLocalIndex = requests.FindIndex(r => r.Id.Client == _gatewayId);
        if (firstLocalIndex >= 0)
            _windows[member].OnSent(requests[firstLocalIndex].Id.Number, nowMs);
        Request[] taken = [.. requests];
        requests.Clear();
        return taken;
    }

    /// <summary>Returns the floor of a shard, which is the highest version that the gateway knows to be chosen.</summary>
    public RecordVersion GetFloor(int shard) => _shards.GetFloor(shard);

    /// <summary>
    /// Sets a minimum version for all shards. Writes that are submitted later receive versions above <paramref name="floor"/>.
    /// </summary>
    /// <param name="floor">
    /// The exclusive lower bound for new versions. The nodes must already know the epoch of this version, and its ballot must not
    /// be in use by any coordinator.
    /// </param>
    public void RaiseFloors(RecordVersion floor) => _shards.RaiseFloors(floor);

    /// <summary>Starts a request as soon as it fits into the window. See <see cref="GatewayQueue"/>.</summary>
    public void Submit(PendingRequest pending)
    {
        pending.DeadlineMs = _nowMs + pending.TimeoutMs - pending.QueuedMs;
        _queue.Submit(pending);
    }

    /// <inheritdoc cref="GatewayQueue.StartWaiting"/>
    public void StartWaiting() => _queue.StartWaiting(_nowMs);

    /// <summary>Cancels a pending request. The result is unknown if an attempt may already have been applied.</summary>
    public void Cancel(PendingRequest pending)
    {
        _queue.Refuse(pending, FailureResults.Cancelled);
        if (IsPending(pending))
            Abandon(pending, RefusalCode.Cancelled, "The request was cancelled.");
    }

    /// <summary>Completes a get with the result of a later get of the same key, unless it has already completed.</summary>
    public void CompleteGet(PendingRequest get, in OperationResult result)
    {
        if (IsPending(get))
            Finish(get, result);
    }

    /// <summary>Passes the result of a request that is not pending to <see cref="RequestCompleted"/> and to the caller.</summary>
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
    }

    public void OnReply(int from, Reply reply)
    {
        _shards.OnReply(from, reply);
        _windows[from].OnResponse(reply.Id.Number, isExecuted: reply.Status == ReplyStatus.Done);
        if (!_pending.TryGetValue(reply.Id, out var pending))
            return;
        if (reply.Status == ReplyStatus.Done)
        {
            _lastDoneMs = _nowMs;
            OnDone(pending, reply);
            return;
        }
        if (reply.Attempt != pending.Attempt || from != pending.Target)
            return; // The reply belongs to a superseded attempt.
        switch (reply.Status)
        {
            case ReplyStatus.BallotMismatch:
                Send(pending, from);
                break;
            case ReplyStatus.Redirect:
                OnRedirect(pending, from, reply.Ballot);
                break;
            case ReplyStatus.Deposed:
                // The owner lost the shard after it assigned a version to the first attempt, and no retry can receive a lower
                // version. Raise the request's lower bound (Floor), so that duplicate detection can ignore all older writes.
                if (pending.Attempt == 1 && !reply.AssignedVersion.IsNone)
                    pending.Floor = RecordVersion.Max(pending.Floor, reply.AssignedVersion.Predecessor);
                StartNextAttempt(pending, mayHaveRun: true, excludedMembers: []);
                break;
            case ReplyStatus.NoQuorum:
                OnNoQuorum(pending, from, reply.VotesReachable);
                break;
            case ReplyStatus.DiskFull:
                Finish(pending, FailureResults.DiskFull(pending, reply.VotesReachable, _configuration.Votes.Quorum));
                break;
            case ReplyStatus.Invalid:
                Finish(pending, FailureResults.Create(pending, RefusalCode.BadRequest, $"{GetMemberName(from)}: {reply.Reason}"));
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
            case ReplyStatus.Waiting:
                pending.RetryAtMs = _nowMs + TransactionLock.MaxWaitMs + _limits.AttemptTimeoutMs;
                _queue.ReleaseCharge(pending);
                StartWaiting();
                break;
            default:
                BackOff(pending);
                break;
        }
    }

    public void OnAnnouncement(int from, Announcement announcement) => _shards.OnAnnouncement(from, announcement);

    /// <summary>
    /// Updates the sets of reachable and suspected members. Requests that were sent to an unreachable or suspected member are
    /// immediately retried at another member.
    /// </summary>
    /// <param name="members">The reachable members.</param>
    /// <param name="suspected">The reachable members that have recently stopped responding.</param>
    public void SetReachable(MemberSet members, MemberSet suspected = default)
    {
        var hadQuorum = _configuration.Votes.IsQuorum(_reachable);
        var responsive = members - suspected.Without(_self);
        (_reachable, _responsive) = (members, responsive.IsEmpty ? members : responsive);
        foreach (var window in _windows)
            window.Clear();
        if (hadQuorum && !_configuration.Votes.IsQuorum(members))
            _quorumLostMs = _nowMs;
        foreach (var pending in _pending.Values.ToArray())
        {
            if (pending.Target >= 0 && !_responsive.Contains(pending.Target))
                StartNextAttempt(pending, mayHaveRun: true, excludedMembers: []);
        }
    }

    /// <summary>Advances the clock, fails requests whose deadline has passed, and retries attempts that have timed out.</summary>
    public void OnTick(long nowMs)
    {
        _nowMs = nowMs;
        // A new gateway cannot know how long the quorum has been missing, so it assumes that the quorum was lost just now.
        // Requests then wait for the grace period before they are refused.
        _quorumLostMs ??= nowMs;
        _queue.OnTick(nowMs);
        foreach (var pending in _pending.Values.ToArray())
        {
            if (pending.DeadlineMs <= nowMs)
                Abandon(pending, RefusalCode.TimedOut, $"No response arrived within {pending.TimeoutMs} ms.");
            else if (pending.RetryAtMs > nowMs)
                continue;
            else if (pending.Target < 0)
                Send(pending);
            else
            {
                pending.TimedOutAttempts++;
                StartNextAttempt(pending, mayHaveRun: true, excludedMembers: [pending.Target]);
            }
        }
    }

    private void Start(PendingRequest pending)
    {
        if (!pending.TryMarkSent())
        {
            _queue.Release(pending);
            return;
        }
        pending.Id = pending.RetryOf?.Id ?? new RequestId(_gatewayId, ++_lastNumber);
        pending.Shard = pending.Key.Shard(_configuration.Shards);
        pending.Attempt = pending.RetryOf is null ? 1 : 2;
        pending.Floor = pending.RetryOf?.Floor ?? RecordVersion.None;
        if (_pending.TryAdd(pending.Id, pending))
        {
            Send(pending);
            return;
        }
        _queue.Release(pending);
        Deliver(pending, FailureResults.AlreadyInProgress());
    }

    private void OnBusy(PendingRequest pending, int from)
    {
        BackOff(pending);
        // Back off exponentially, because immediate retries would add to the coordinator's overload.
        pending.RetryAtMs += _jitter.Next(_limits.BackoffMs << Math.Min(++pending.BusyRejections, MaxDoublings));
        // An attempt that is still in flight at the deadline has an unknown outcome, so a refusal now is more useful.
        var remainingMs = pending.DeadlineMs - pending.RetryAtMs;
        if (!pending.MayHaveRun && remainingMs < Math.Min(pending.TimeoutMs / 2, _limits.AttemptTimeoutMs))
            Finish(pending, FailureResults.Busy($"{GetMemberName(from)} is overloaded."));
    }

    private void OnDone(PendingRequest pending, Reply reply)
    {
        // The failure of a conditional write is final only if the shard owner stored it or the request was never retried.
        // Otherwise, another attempt may still succeed, so ignore this reply. The conflict of a Lock's last attempt is final.
        var isLastConflict = reply.Outcome == Outcome.Conflict && reply.Attempt == pending.Attempt;
        var isConditionFailed = reply.Outcome != Outcome.Applied && !isLastConflict;
        if (isConditionFailed && !pending.Operation.IsRead && !_rules.AtMostOnce.IsFailedConditionFinal(reply, pending.Attempt))
            return;
        Finish(pending, reply.ToResult());
    }

    private void Send(PendingRequest pending) => Send(pending, ChooseCoordinator(pending));

    private void Send(PendingRequest pending, int to)
    {
        if (to < 0)
        {
            OnNoCoordinatorAvailable(pending);
            return;
        }
        if (pending.Attempt == 1)
        {
            // This is the first attempt, so the request cannot have executed yet. Any version that it writes will therefore be
            // higher than the latest chosen version, which is recorded as a lower bound.
            pending.FirstAttemptBallot = _shards.GetBallot(to, pending.Shard);
            pending.Floor = RecordVersion.Max(_shards.GetFloor(pending.Shard), pending.MinFloor);
        }
        pending.Target = to;
        // Double the timeout after each attempt without a reply. Otherwise, a slow coordinator's reply would always arrive after
        // its attempt had been superseded. Starvation adds only one doubling, so that a retry still fits before the deadline.
        var doublings = Math.Min(pending.TimedOutAttempts + (TimeoutMultiplier > 1 ? 1 : 0), MaxDoublings);
        pending.RetryAtMs = _nowMs + ((long)_limits.AttemptTimeoutMs << doublings) + _jitter.Next(_limits.BackoffMs);
        // If some member is unreachable or suspected, the gateway may be unable to follow a redirect to the owner, so the
        // coordinator must forward the request instead.
        var forwardMode = _responsive == _configuration.Votes.AllMembers ? RequestMode.Any : RequestMode.Forward;
        pending.MayBeReordered |= forwardMode != RequestMode.Any;
        var orderingMode = pending.MayBeReordered ? RequestMode.RequireHigherBallot : RequestMode.Any;
        var waitMode = _self < 0 && pending.DeadlineMs - _nowMs < _limits.AttemptTimeoutMs ? RequestMode.NoWait : RequestMode.Any;
        Outbox[to]
            .Add(
                new Request(
                    pending.Id,
                    pending.Key,
                    pending.Operation,
                    pending.Attempt,
                    pending.FirstAttemptBallot,
                    pending.Floor,
                    pending.Mode | forwardMode | orderingMode | waitMode
                )
                {
                    TraceParent = pending.TraceParent,
                    PrincipalTag = _self < 0 ? default : pending.Flow.PrincipalTag,
                }
            );
    }

    // Gets are sent to the local coordinator, which performs a quorum read if it does not own the shard. All other operations are
    // sent to the shard owner.
    private int ChooseCoordinator(PendingRequest pending)
    {
        var usable = _responsive - pending.MembersWithoutQuorum;
        if (usable.IsEmpty)
            usable = _reachable - pending.MembersWithoutQuorum;
        if (_self >= 0 && pending.Operation.IsGet && (pending.Mode & RequestMode.AsOwner) == 0)
            return _self;
        var owner = _shards.GetOwner(pending.Shard);
        if (owner >= 0 && usable.Contains(owner))
            return owner;
        return _configuration.GetPreferredOwner(pending.Shard, usable);
    }

    // Resends a redirected attempt to the shard owner. The attempt number stays the same, because the attempt was not executed.
    private void OnRedirect(PendingRequest pending, int from, Ballot ballot)
    {
        pending.Mode |= RequestMode.AsOwner;
        var owner = _configuration.GetOwner(pending.Shard, ballot, _responsive);
        if (++pending.Hops > MaxHops || !_responsive.Contains(owner))
        {
            pending.Mode |= RequestMode.MustOwn;
            pending.Hops = 0;
            _shards.ForgetOwner(pending.Shard);
            owner = _configuration.GetPreferredOwner(pending.Shard, _responsive - pending.MembersWithoutQuorum);
        }
        else if (owner != from)
        {
            _shards.SetOwner(pending.Shard, owner);
        }
        Send(pending, owner);
    }

    private void StartNextAttempt(PendingRequest pending, bool mayHaveRun, MemberSet excludedMembers)
    {
        pending.MayHaveRun |= mayHaveRun && !pending.Operation.IsRead;
        pending.Attempt++;
        pending.Hops = 0;
        pending.MembersWithoutQuorum = [];
        pending.Mode &= ~RequestMode.MustOwn;
        if (_shards.GetOwner(pending.Shard) == pending.Target)
            _shards.ForgetOwner(pending.Shard);
        var others = _responsive - excludedMembers;
        var next =
            excludedMembers.IsEmpty || others.IsEmpty
                ? ChooseCoordinator(pending)
                : _configuration.GetPreferredOwner(pending.Shard, others);
        Send(pending, next);
    }

    // Handles a coordinator's report that it has no quorum. Another coordinator may still reach a quorum over different network
    // links. If this gateway can reach a quorum itself, it keeps retrying instead of refusing the request.
    private void OnNoQuorum(PendingRequest pending, int from, int votes)
    {
        pending.MembersWithoutQuorum = pending.MembersWithoutQuorum.With(from);
        pending.IsQuorumSuspected |= votes >= _configuration.Votes.Quorum;
        var canReachQuorum = _self >= 0 && _configuration.Votes.IsQuorum(_reachable);
        var next = _self < 0 || (canReachQuorum && from != _self) ? ChooseCoordinator(pending) : -1;
        if (next >= 0)
        {
            Send(pending, next);
            return;
        }
        // Keep retrying if the request may have been applied, because its outcome can be determined once the quorum returns. Also
        // keep retrying if the silent members have not been declared unreachable yet, because they may respond soon.
        var lastQuorumMs = Math.Max(_quorumLostMs ?? _lastDoneMs, _lastDoneMs);
        var isInGracePeriod = _nowMs - lastQuorumMs < (long)_limits.QuorumGraceMs * TimeoutMultiplier;
        if (pending.MayHaveRun || pending.IsQuorumSuspected || canReachQuorum || isInGracePeriod)
        {
            BackOff(pending);
            return;
        }
        Finish(pending, FailureResults.NoQuorum(pending, GetMemberName(from), votes, _configuration.Votes.Quorum));
    }

    private void OnNoCoordinatorAvailable(PendingRequest pending)
    {
        // Every coordinator has reported that it has no quorum. Make them all candidates again, because any of them may regain a
        // quorum before the next retry.
        pending.MembersWithoutQuorum = [];
        if (_self < 0)
        {
            pending.Target = -1;
            pending.RetryAtMs = _nowMs + _limits.BackoffMs;
            return;
        }
        OnNoQuorum(pending, _self, _configuration.Votes.CountVotes(_reachable));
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
        Finish(pending, FailureResults.Create(pending, reason, message));
    }

    private void Finish(PendingRequest pending, in OperationResult result)
    {
        if (_pending.Remove(pending.Id))
            _queue.Release(pending);
        if (result.Kind == ResultKind.Refused)
            pending.MarkNotApplied();
        Deliver(pending, result);
        StartWaiting();
    }

    private bool IsPending(PendingRequest request) => _pending.TryGetValue(request.Id, out var current) && current == request;

    private string GetMemberName(int member) => _configuration.Members[member].ToString();
}
