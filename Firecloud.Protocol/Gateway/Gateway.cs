// The gateway assigns request IDs, tracks floors and retries requests for a node or a client (see "At-most-once execution" in
// docs/protocol.md). A shard's floor is the highest version that the gateway knows to be chosen.
//
// The gateway performs no I/O and reads no clock. It queues outgoing requests per coordinator in Outbox, in the order in which
// they must arrive, and returns results through PendingRequest. Replies may arrive late or never. All jitter comes from the
// supplied Random, so a seed reproduces a run.
//
// A reply that reports "not executed" applies to one attempt only. PendingRequest.MayHaveRun records whether an earlier attempt
// may have been applied.
namespace Firecloud.Protocol;

/// <summary>The capacity limits and timeouts of a gateway.</summary>
/// <param name="MaxPending">The maximum number of pending requests. Further requests are refused as busy.</param>
/// <param name="AttemptMs">
/// The time to wait for a reply from a reachable coordinator before the next attempt, in milliseconds.
/// </param>
/// <param name="BackoffMs">
/// The delay before a retry when no coordinator is known to be available, in milliseconds. A random jitter of up to the same
/// duration is added.
/// </param>
/// <param name="QuorumGraceMs">
/// The time for which requests wait for a lost quorum to return before they are refused, in milliseconds. The time counts from
/// the last completed request or the last moment at which a quorum was reachable.
/// </param>
public sealed record GatewayLimits(int MaxPending, int AttemptMs, int BackoffMs, int QuorumGraceMs)
{
    /// <summary>
    /// Gets the maximum number of unacknowledged batches per coordinator. Further requests are queued and later sent as one
    /// batch.
    /// </summary>
    public int MaxBatches { get; init; } = int.MaxValue;

    /// <summary>
    /// Gets the approximate maximum total size of pending requests, in bytes. Further requests are refused as busy.
    /// </summary>
    public long Memory { get; init; } = long.MaxValue;
}

/// <summary>Handles the result of a completed request. See <see cref="Gateway.Answered"/>.</summary>
internal delegate void RequestAnswered(PendingRequest request, in OperationResult result);

/// <summary>
/// Sends client requests to coordinators and retries them until they complete or time out. Each request takes effect at most
/// once.
/// </summary>
internal sealed class Gateway
{
    private const int MaxHops = 3;
    private const int MaxDoublings = 4;
    private const int Large = 64 << 10;

    private readonly GatewayLimits _limits;
    private readonly ulong _client;
    private readonly Random _jitter;
    private readonly Rules _rules;
    private readonly Dictionary<RequestId, PendingRequest> _pending = [];
    private readonly EntryVersion[] _floors;
    // The ballot that each coordinator is believed to hold, indexed by [coordinator, shard].
    private readonly Ballot[,] _ballots;
    private readonly int[] _holders; // The owner of each shard according to the last redirect, or -1 if unknown.
    private readonly int _self;
    private readonly BatchWindow[] _windows; // Indexed by the coordinator's member index.
    private Configuration _configuration;
    private long _pendingBytes;
    private ulong _lastNumber;
    private uint _reachable;
    // The reachable members that are not suspected, or all reachable members if every one is suspected.
    private uint _responsive;
    private long _nowMs;
    private long? _quorumLostMs;
    private long _lastDoneMs = long.MinValue / 2;

    /// <summary>Creates a gateway for the given cluster configuration.</summary>
    /// <param name="configuration">The initial cluster configuration.</param>
    /// <param name="self">
    /// The index of the member whose coordinator runs in the same actor, or -1 if the gateway belongs to a client.
    /// </param>
    /// <param name="client">A random ID that is unique among all gateways. The ID is the first part of each request ID.</param>
    /// <param name="limits">The capacity limits and timeouts.</param>
    /// <param name="jitter">The random number generator for retry jitter.</param>
    /// <param name="rules">The protocol rules, or null for the standard rules. Tests pass mutants here.</param>
    public Gateway(Configuration configuration, int self, ulong client, GatewayLimits limits, Random jitter, Rules? rules = null)
    {
        _rules = rules ?? Rules.Protocol;
        _configuration = configuration;
        _self = self;
        _client = client;
        _limits = limits;
        _jitter = jitter;
        _floors = new EntryVersion[configuration.Shards];
        _ballots = new Ballot[Votes.MaxMembers, configuration.Shards];
        _holders = new int[configuration.Shards];
        Array.Fill(_holders, -1);
        _reachable = _responsive = configuration.Votes.AllMembers;
        Outbox = [.. Enumerable.Range(0, Votes.MaxMembers).Select(_ => new List<Request>())];
        _windows = [.. Enumerable.Range(0, Votes.MaxMembers).Select(_ => new BatchWindow(limits.MaxBatches))];
    }

    /// <summary>Gets the requests that are waiting to be sent, indexed by the coordinator's member index.</summary>
    public List<Request>[] Outbox { get; }

    public int Pending => _pending.Count;

    /// <summary>Gets or sets a callback that receives each request and its result before the caller is notified.</summary>
    public RequestAnswered? Answered { get; set; }

    /// <summary>
    /// Switches to a new cluster configuration. Pending requests keep their ID and floor. Requests that were sent to a member
    /// that has left its slot are retried at another member.
    /// </summary>
    /// <param name="configuration">The new configuration, which must have a later epoch.</param>
    public void Adopt(Configuration configuration)
    {
        var before = _configuration.Members;
        _configuration = configuration;
        Array.Clear(_ballots);
        Array.Fill(_holders, -1);
        // Start the grace period, because requests cannot complete until a quorum has installed the new configuration.
        _quorumLostMs = _nowMs;
        for (var i = 0; i < _windows.Length; i++)
        {
            _windows[i].Clear();
            if (i < before.Count && i < configuration.Members.Count && configuration.Members[i] == before[i])
                continue;
            Outbox[i].Clear();
            (_reachable, _responsive) = (_reachable & ~(1u << i), _responsive & ~(1u << i));
            foreach (var pending in _pending.Values.Where(p => p.Target == i).ToArray())
                NextAttempt(pending, mayHaveRun: true, exhausted: 0);
        }
    }

    /// <summary>
    /// Removes and returns the queued requests for a coordinator. Returns an empty array if too many batches to that coordinator
    /// are already in flight.
    /// </summary>
    public Request[] Take(int member)
    {
        var requests = Outbox[member];
        if (requests.Count == 0 || !_windows[member].IsOpen)
            return [];
        // Only this gateway's own requests count for the batch window, because replies to forwarded requests go to the gateways
        // that issued them.
        var own = requests.FindIndex(r => r.Id.Client == _client);
        if (own >= 0)
            _windows[member].Sent(requests[own].Id.Number, _nowMs);
        Request[] taken = [.. requests];
        requests.Clear();
        return taken;
    }

    /// <summary>Returns the floor of a shard, which is the highest version that the gateway knows to be chosen.</summary>
    public EntryVersion Floor(int shard) => _floors[shard];

    /// <summary>
    /// Raises the floor of every shard, so that all requests submitted afterwards receive versions above
    /// <paramref name="floor"/>.
    /// </summary>
    /// <param name="floor">
    /// The new floor. Its epoch must be known to the nodes, and its ballot must not be held by any coordinator.
    /// </param>
    public void RaiseFloors(EntryVersion floor)
    {
        for (var shard = 0; shard < _floors.Length; shard++)
            Raise(shard, floor);
    }

    public void Submit(PendingRequest pending)
    {
        if (WhyBusy() is { } why)
        {
            pending.Complete(
                OperationResult.Refused(RefusalReason.Busy, $"{why} Nothing was written. Retry with fewer concurrent requests.")
            );
            return;
        }
        if (!pending.TryMarkSent())
            return;
        pending.Id = pending.Repeated?.Id ?? new RequestId(_client, ++_lastNumber);
        pending.Shard = pending.Key.Shard(_configuration.Shards);
        pending.Attempt = pending.Repeated is null ? 1 : 2;
        pending.Floor = pending.Repeated?.Floor ?? EntryVersion.None;
        pending.DeadlineMs = _nowMs + pending.TimeoutMs - pending.WaitedMs;
        if (!_pending.TryAdd(pending.Id, pending))
        {
            pending.Complete(OperationResult.Unknown("A request with the same ID is already in progress on this node. The result of that request determines the outcome."));
            return;
        }
        _pendingBytes += pending.Operation.BytesHeld;
        Send(pending);
    }

    /// <summary>Cancels a pending request. The result is unknown if an attempt may already have been applied.</summary>
    public void Cancel(PendingRequest pending)
    {
        if (_pending.TryGetValue(pending.Id, out var present) && present == pending)
            GiveUp(pending, RefusalReason.Cancelled, "The request was cancelled.");
    }

    /// <summary>Completes all pending requests as refused or unknown. No requests may be submitted afterwards.</summary>
    /// <param name="why">The human-readable reason, as a complete sentence.</param>
    public void Close(string why)
    {
        foreach (var pending in _pending.Values.ToArray())
            GiveUp(pending, RefusalReason.NotReady, why);
    }

    public void OnReply(int from, Reply reply)
    {
        Note(from, reply);
        _windows[from].Answered(reply.Id.Number);
        if (!_pending.TryGetValue(reply.Id, out var pending))
            return;
        if (reply.Status == ReplyStatus.Done)
        {
            _lastDoneMs = _nowMs;
            OnDone(pending, reply);
            return;
        }
        if (reply.Attempt != pending.Attempt || from != pending.Target)
            return; // Ignore the reply, because a newer attempt is in flight.
        switch (reply.Status)
        {
            case ReplyStatus.OtherBallot:
                Send(pending, from);
                break;
            case ReplyStatus.AskHolder:
                AskHolder(pending, from, reply.Ballot);
                break;
            case ReplyStatus.Deposed:
                // The first attempt executes only once, so no attempt of this request can receive a lower version than the
                // assigned one. The floor can therefore be raised to just below that version.
                if (pending.Attempt == 1 && !reply.Given.IsNone)
                    pending.Floor = EntryVersion.Max(pending.Floor, reply.Given.Before);
                NextAttempt(pending, mayHaveRun: true, exhausted: 0);
                break;
            case ReplyStatus.NoQuorum:
                NoQuorum(pending, from, reply.VotesReachable);
                break;
            case ReplyStatus.NoRoom:
                NoRoom(pending, reply.VotesReachable);
                break;
            case ReplyStatus.Invalid:
                Finish(pending, Refuse(pending, RefusalReason.BadRequest, $"{Name(from)}: {reply.Why}"));
                break;
            case ReplyStatus.Unknown:
                Finish(
                    pending,
                    OperationResult.Unknown(
                        "The outcome is unknown, because an earlier attempt may have been applied and later writes to the key have evicted its deduplication entry. "
                            + "Read the key before retrying."
                    )
                );
                break;
            default:
                BackOff(pending);
                // Back off exponentially for large values, because resending them immediately would itself keep the coordinator
                // busy.
                var isLarge = reply.Status == ReplyStatus.Busy && pending.Operation.BytesHeld > Large;
                if (isLarge)
                    pending.RetryAtMs += _jitter.Next(_limits.BackoffMs << Math.Min(++pending.Refused, MaxDoublings));
                break;
        }
    }

    public void OnAnnouncement(int from, Announcement announcement)
    {
        _ballots[from, announcement.Shard] = announcement.Ballot;
        Raise(announcement.Shard, announcement.Chosen);
    }

    /// <summary>
    /// Updates the sets of reachable and suspected members. Requests that were sent to an unreachable or suspected member are
    /// immediately retried at another member.
    /// </summary>
    /// <param name="members">The reachable members, as a bit mask in which bit i represents member i.</param>
    /// <param name="suspected">
    /// The bit mask of the reachable members that have recently stopped responding. See <see cref="Coordinator.SetReachable"/>.
    /// </param>
    public void SetReachable(uint members, uint suspected = 0)
    {
        var had = _configuration.Votes.IsQuorum(_reachable);
        if (_self >= 0)
            suspected &= ~(1u << _self);
        (_reachable, _responsive) = (members, (members & ~suspected) != 0 ? members & ~suspected : members);
        foreach (var window in _windows)
            window.Clear();
        if (had && !_configuration.Votes.IsQuorum(members))
            _quorumLostMs = _nowMs;
        foreach (var pending in _pending.Values.ToArray())
        {
            if (pending.Target >= 0 && !Reaches(pending.Target))
                NextAttempt(pending, mayHaveRun: true, exhausted: 0);
        }
    }

    /// <summary>Advances the clock, fails requests whose deadline has passed, and retries attempts that have timed out.</summary>
    public void OnTick(long nowMs)
    {
        _nowMs = nowMs;
        // Start with the grace period, because a new gateway cannot know whether the quorum was lost only briefly, for example
        // during a membership change.
        _quorumLostMs ??= nowMs;
        foreach (var window in _windows)
            window.OnTick(nowMs);
        foreach (var pending in _pending.Values.ToArray())
        {
            if (pending.DeadlineMs <= nowMs)
                GiveUp(pending, RefusalReason.TimedOut, $"No response within {pending.TimeoutMs} ms.");
            else if (pending.RetryAtMs > nowMs)
                continue;
            else if (pending.Target < 0)
                Send(pending);
            else
            {
                pending.Unanswered++;
                NextAttempt(pending, mayHaveRun: true, exhausted: 1u << pending.Target);
            }
        }
    }

    private string? WhyBusy() =>
        _pending.Count >= _limits.MaxPending
            ? $"The gateway has reached its limit of {_pending.Count} pending requests (firecloud.gateway.max-pending)."
        : _pendingBytes >= _limits.Memory
            ? $"The pending requests use {_pendingBytes} bytes, but the limit is {_limits.Memory} (firecloud.gateway.memory)."
        : null;

    private void OnDone(PendingRequest pending, Reply reply)
    {
        // Ignore a failed condition that is not stored in the record if the request was retried, because another attempt may
        // still succeed (the failed condition rule).
        var isNo = reply.Outcome != Outcome.Applied;
        if (isNo && !pending.Operation.IsGet && !_rules.TakesNo(reply, pending.Attempt))
            return;
        Finish(pending, OperationResult.Of(reply));
    }

    private void Note(int from, Reply reply)
    {
        if (reply.Status is ReplyStatus.Done or ReplyStatus.OtherBallot && !reply.Ballot.IsNone)
        {
            _ballots[from, reply.Shard] = reply.Ballot;
        }
        Raise(reply.Shard, reply.Chosen);
    }

    private void Raise(int shard, EntryVersion chosen)
    {
        if (_floors[shard] < chosen)
            _floors[shard] = chosen;
    }

    private void Send(PendingRequest pending) => Send(pending, Choose(pending));

    private void Send(PendingRequest pending, int to)
    {
        if (to < 0)
        {
            NobodyToAsk(pending);
            return;
        }
        if (pending.Attempt == 1)
        {
            // No attempt of this request has been executed yet, so every version that is currently known to be chosen precedes
            // the request.
            pending.Named = _ballots[to, pending.Shard];
            pending.Floor = EntryVersion.Max(_floors[pending.Shard], pending.Least);
        }
        pending.Target = to;
        // Double the timeout after each attempt without a reply. Otherwise, a slow coordinator's reply would always arrive after
        // its attempt had been superseded.
        pending.RetryAtMs =
            _nowMs + ((long)_limits.AttemptMs << Math.Min(pending.Unanswered, MaxDoublings)) + _jitter.Next(_limits.BackoffMs);
        // If some member is unreachable or suspected, the gateway may be unable to follow a redirect to the owner, so the
        // coordinator must forward the request instead.
        var passOn = _responsive == _configuration.Votes.AllMembers ? RequestMode.Any : RequestMode.PassOn;
        pending.MayOvertake |= passOn != RequestMode.Any;
        var strictly = pending.MayOvertake ? RequestMode.Strictly : RequestMode.Any;
        Outbox[to]
            .Add(
                new Request(
                    pending.Id,
                    pending.Key,
                    pending.Operation,
                    pending.Attempt,
                    pending.Named,
                    pending.Floor,
                    pending.Mode | passOn | strictly
                )
                {
                    TraceParent = pending.TraceParent,
                }
            );
    }

    // Gets are sent to the local coordinator, which performs a quorum read if it does not own the shard. All other operations are
    // sent to the shard owner.
    private int Choose(PendingRequest pending)
    {
        var usable = _responsive & ~pending.WithoutQuorum;
        if (usable == 0)
            usable = _reachable & ~pending.WithoutQuorum;
        if (_self >= 0 && pending.Operation.IsGet && (pending.Mode & RequestMode.AsOwner) == 0)
            return _self;
        var holder = _holders[pending.Shard];
        if (holder >= 0 && (usable >> holder & 1) != 0)
            return holder;
        return _configuration.Preferred(pending.Shard, usable);
    }

    // Handles a redirect. The attempt was not executed, so the same attempt is sent to the shard owner.
    private void AskHolder(PendingRequest pending, int from, Ballot ballot)
    {
        pending.Mode |= RequestMode.AsOwner;
        var holder = _configuration.Holder(pending.Shard, ballot, _responsive);
        if (++pending.Hops > MaxHops || !Reaches(holder))
        {
            pending.Mode |= RequestMode.MustOwn;
            pending.Hops = 0;
            _holders[pending.Shard] = -1;
            holder = _configuration.Preferred(pending.Shard, _responsive & ~pending.WithoutQuorum);
        }
        else if (holder != from)
        {
            _holders[pending.Shard] = holder;
        }
        Send(pending, holder);
    }

    private void NextAttempt(PendingRequest pending, bool mayHaveRun, uint exhausted)
    {
        pending.MayHaveRun |= mayHaveRun && !pending.Operation.IsGet;
        pending.Attempt++;
        pending.Hops = 0;
        pending.WithoutQuorum = 0;
        pending.Mode &= ~RequestMode.MustOwn;
        if (_holders[pending.Shard] == pending.Target)
            _holders[pending.Shard] = -1;
        var others = _responsive & ~exhausted;
        var next = exhausted == 0 || others == 0 ? Choose(pending) : _configuration.Preferred(pending.Shard, others);
        Send(pending, next);
    }

    // Handles a coordinator's report that it has no quorum. Another coordinator may still have a quorum, because its network
    // links differ. A gateway that can reach a quorum itself never refuses a request for lack of a quorum.
    private void NoQuorum(PendingRequest pending, int from, int votes)
    {
        pending.WithoutQuorum |= 1u << from;
        pending.QuorumIsDoubted |= votes >= _configuration.Votes.Quorum;
        var seesQuorum = _self >= 0 && _configuration.Votes.IsQuorum(_reachable);
        var next = _self < 0 || (seesQuorum && from != _self) ? Choose(pending) : -1;
        if (next >= 0)
        {
            Send(pending, next);
            return;
        }
        // Keep retrying a request that may have been applied until its deadline, because a restored quorum can still determine
        // the outcome. Also retry while members are only suspected, because they will soon either respond or become unreachable.
        var lastQuorumMs = Math.Max(_quorumLostMs ?? _lastDoneMs, _lastDoneMs);
        if (pending.MayHaveRun || pending.QuorumIsDoubted || seesQuorum || _nowMs - lastQuorumMs < _limits.QuorumGraceMs)
        {
            BackOff(pending);
            return;
        }
        var needed = _configuration.Votes.Quorum;
        Finish(
            pending,
            Refuse(pending, RefusalReason.NoQuorum, $"No quorum: {Name(from)} can reach only {votes} of the {needed} required votes.") with
            {
                VotesReachable = votes,
                VotesNeeded = needed,
            }
        );
    }

    private void NoRoom(PendingRequest pending, int votes)
    {
        var needed = _configuration.Votes.Quorum;
        var what =
            $"Disks are full: the members with free space have only {votes} of the {needed} required votes. "
            + "Gets and deletes still work. Run 'firecloud status' to find the full disks, and free some space.";
        Finish(pending, Refuse(pending, RefusalReason.DiskFull, what) with { VotesReachable = votes, VotesNeeded = needed });
    }

    private void NobodyToAsk(PendingRequest pending)
    {
        // Every coordinator has reported that it has no quorum. Clear that list, because any of them may regain a quorum before
        // the next retry.
        pending.WithoutQuorum = 0;
        if (_self < 0)
        {
            pending.Target = -1;
            pending.RetryAtMs = _nowMs + _limits.BackoffMs;
            return;
        }
        NoQuorum(pending, _self, _configuration.Votes.Of(_reachable));
    }

    // Schedules a retry in which all coordinators are candidates again, because they may have regained a quorum by then.
    private void BackOff(PendingRequest pending)
    {
        pending.Target = -1;
        pending.WithoutQuorum = 0;
        pending.QuorumIsDoubted = false;
        pending.RetryAtMs = _nowMs + _limits.BackoffMs + _jitter.Next(_limits.BackoffMs);
    }

    private void GiveUp(PendingRequest pending, RefusalReason reason, string what)
    {
        pending.MayHaveRun |= pending.Target >= 0 && !pending.Operation.IsGet;
        Finish(pending, Refuse(pending, reason, what));
    }

    private static OperationResult Refuse(PendingRequest pending, RefusalReason reason, string what) =>
        pending.MayHaveRun
            ? OperationResult.Unknown(
                $"{what} An earlier attempt may have been applied or may still be applied. Read the key before retrying."
            )
            : OperationResult.Refused(reason, $"{what} Nothing was written, so it is safe to retry.");

    private void Finish(PendingRequest pending, in OperationResult result)
    {
        if (_pending.Remove(pending.Id))
            _pendingBytes -= pending.Operation.BytesHeld;
        if (result.Kind == ResultKind.Refused)
            pending.MarkNotApplied();
        Answered?.Invoke(pending, result);
        pending.Complete(result);
    }

    private bool Reaches(int member) => (_responsive >> member & 1) != 0;

    private string Name(int member) => _configuration.Members[member].ToString();
}
