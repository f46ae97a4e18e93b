using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>Holds what a gateway knows about the members of one cell, and the requests that it has queued for them.</summary>
/// <param name="configuration">The members and votes of the cell.</param>
/// <param name="self">The index of the member whose coordinator runs in the same actor, or -1 if there is none.</param>
/// <param name="gatewayId">The ID of the gateway.</param>
/// <param name="maxBatches">The maximum number of unacknowledged batches per member.</param>
/// <param name="requestWindow">The window that limits the requests in flight to the cell.</param>
internal sealed class CellRoute(Configuration configuration, int self, ulong gatewayId, int maxBatches, CellWindow requestWindow)
{
    private const int FailedAfterMs = 1000;

    private readonly BatchWindow[] _windows = [.. Enumerable.Range(0, Votes.MaxMembers).Select(_ => new BatchWindow(maxBatches))];
    private readonly Dictionary<RequestId, int> _withdrawnAttempts = [];

    // The request number of the write that each member has completed last, and the time of its reply.
    private readonly (ulong Number, long DoneMs)?[] _lastWrites = new (ulong, long)?[Votes.MaxMembers];

    // The times of the first and the latest "cannot serve" reply since the cell last completed a request.
    private (long FirstMs, long LastMs)? _refusals;

    public Configuration Configuration { get; private set; } = configuration;

    /// <summary>Gets the index of the member whose coordinator runs in the same actor, or -1 if there is none.</summary>
    public int Self => self;

    public CellWindow Window => requestWindow;

    public ShardKnowledge Shards { get; } = new(configuration.Shards);

    /// <summary>Gets the requests that are waiting to be sent, indexed by the coordinator's member index.</summary>
    public List<Request>[] Outbox { get; } = [.. Enumerable.Range(0, Votes.MaxMembers).Select(_ => new List<Request>())];

    public MemberSet Reachable { get; private set; } = configuration.Votes.AllMembers;

    /// <summary>
    /// Gets the reachable members that are not suspected of having failed, or all reachable members if every one is suspected.
    /// </summary>
    public MemberSet Responsive { get; private set; } = configuration.Votes.AllMembers;

    /// <summary>Gets or sets the members whose replies are delayed by a full link.</summary>
    public MemberSet Congested { get; set; }

    /// <summary>Gets or sets the member whose ballot the gateway has seen last, or null if it has seen none.</summary>
    public int? LastOwner { get; set; }

    /// <summary>Gets or sets the time at which the reachable members last stopped forming a quorum, in milliseconds.</summary>
    public long? QuorumLostMs { get; set; }

    /// <summary>Gets or sets the time at which the cell last completed a request, in milliseconds.</summary>
    public long LastDoneMs { get; set; } = long.MinValue / 2;

    /// <summary>Gets the last time at which the cell is known to have had a quorum, in milliseconds.</summary>
    public long LastQuorumMs => Math.Max(QuorumLostMs ?? LastDoneMs, LastDoneMs);

    /// <summary>Switches to a new configuration of the cell.</summary>
    /// <returns>The member slots that now hold a different member. Their queued requests have been discarded.</returns>
    public MemberSet Adopt(Configuration next, long nowMs)
    {
        var previous = Configuration.Members;
        var changed = MemberSet.Empty;
        Configuration = next;
        Shards.ForgetOwnersAndBallots();
        // No quorum exists until enough members have installed the new configuration. Restart the grace period, so that requests
        // wait briefly instead of being refused.
        QuorumLostMs = nowMs;
        for (var i = 0; i < _windows.Length; i++)
        {
            _windows[i].Clear();
            var isSameMember = i < previous.Count && i < next.Members.Count && next.Members[i] == previous[i];
            if (isSameMember)
                continue;
            Outbox[i].Clear();
            changed = changed.With(i);
        }
        Reachable -= changed;
        Responsive -= changed;
        return changed;
    }

    public void SetReachable(MemberSet members, MemberSet suspected, long nowMs)
    {
        if (Configuration.Votes.IsQuorum(Reachable) && !Configuration.Votes.IsQuorum(members))
            QuorumLostMs = nowMs;
        var responsive = members - suspected;
        Reachable = members;
        Responsive = responsive.IsEmpty ? members : responsive;
        foreach (var window in _windows)
            window.Clear();
    }

    /// <summary>
    /// Removes and returns the queued requests for a coordinator. Returns an empty array if too many batches to that coordinator
    /// are already in flight.
    /// </summary>
    public Request[] TakeBatch(int member, long nowMs)
    {
        RemoveWithdrawn();
        var requests = Outbox[member];
        if (!_windows[member].Poll(nowMs) || requests.Count == 0)
            return [];
        // Only this gateway's own requests count towards the limit on batches in flight. Replies to forwarded requests go
        // directly to the originating gateway, so they never arrive here.
        var firstLocalIndex = requests.FindIndex(r => r.Id.Client == gatewayId);
        if (firstLocalIndex >= 0)
            _windows[member].OnSent(requests[firstLocalIndex].Id.Number, nowMs);
        Request[] taken = [.. requests];
        requests.Clear();
        return taken;
    }

    /// <summary>Prevents the queued attempts of a request from being sent. Later attempts are not affected.</summary>
    public void Withdraw(PendingRequest pending) => _withdrawnAttempts[pending.Id] = pending.Attempt;

    /// <summary>Removes the withdrawn attempts from the outbox. One pass serves all requests that have failed together.</summary>
    public void RemoveWithdrawn()
    {
        if (_withdrawnAttempts.Count == 0)
            return;
        foreach (var requests in Outbox)
            requests.RemoveAll(request => request.Attempt <= _withdrawnAttempts.GetValueOrDefault(request.Id));
        _withdrawnAttempts.Clear();
    }

    /// <summary>
    /// Returns true if the cell has been silent, or has refused all requests, for longer than a failover takes.
    /// </summary>
    public bool HasFailed(long nowMs)
    {
        if (Reachable.IsEmpty)
            return nowMs - LastQuorumMs > FailedAfterMs;
        if (_refusals is not { } refusals)
            return false;
        var isStillRefusing = nowMs - refusals.LastMs < FailedAfterMs;
        return refusals.LastMs - refusals.FirstMs > FailedAfterMs && isStillRefusing;
    }

    public void OnReply(int from, Reply reply, long nowMs)
    {
        if (reply.Status == ReplyStatus.Done)
        {
            LastDoneMs = nowMs;
            _refusals = null;
        }
        else if (reply.Status is ReplyStatus.NoQuorum or ReplyStatus.NotReady or ReplyStatus.Suspended)
        {
            _refusals = (_refusals?.FirstMs ?? nowMs, nowMs);
        }
        Shards.OnReply(from, reply);
        _windows[from].OnResponse(reply.Id.Number, isExecuted: reply.Status == ReplyStatus.Done);
    }

    public void OnWriteDone(int from, PendingRequest write, long nowMs) => _lastWrites[from] = (write.Id.Number, nowMs);

    /// <summary>Returns true if a request's coordinator is working through the writes that were sent before it.</summary>
    public bool HasCompletedEarlierWrite(PendingRequest pending, long sinceMs) =>
        _lastWrites[pending.Target] is { } last && last.Number < pending.Id.Number && last.DoneMs > sinceMs;

    /// <summary>
    /// Returns the member that receives a request, or -1 if none is available. Gets are sent to the local coordinator, which
    /// performs a quorum read if it does not own the shard. All other operations are sent to the shard owner.
    /// </summary>
    public int ChooseCoordinator(PendingRequest pending)
    {
        var usable = Responsive - pending.MembersWithoutQuorum;
        if (usable.IsEmpty)
            usable = Reachable - pending.MembersWithoutQuorum;
        var canReadLocally = self >= 0 && pending.Operation.IsGet && (pending.Mode & RequestMode.AsOwner) == 0;
        if (canReadLocally)
            return self;
        var owner = Shards.GetOwner(pending.Shard);
        if (owner >= 0 && usable.Contains(owner))
            return owner;
        return Configuration.GetPreferredOwner(usable);
    }

    /// <summary>Returns the member that receives a redirected request, or -1 if none is available.</summary>
    /// <param name="pending">The request.</param>
    /// <param name="from">The member that redirected the request.</param>
    /// <param name="ballot">The highest ballot that the member has seen for the shard.</param>
    public int FollowRedirect(PendingRequest pending, int from, Ballot ballot)
    {
        const int MaxHops = 3;
        pending.Mode |= RequestMode.AsOwner;
        var owner = Configuration.GetOwner(ballot, Responsive);
        pending.Hops++;
        if (pending.Hops > MaxHops || !Responsive.Contains(owner))
        {
            pending.Mode |= RequestMode.MustOwn;
            pending.Hops = 0;
            Shards.ForgetOwner(pending.Shard);
            return GetPreferredOwner(pending);
        }
        // Only the preferred member may be forced to take over. Otherwise, two members could depose each other forever.
        pending.Mode &= ~RequestMode.MustOwn;
        if (owner != from)
            Shards.SetOwner(pending.Shard, owner);
        return owner;
    }

    /// <summary>
    /// Stops a request from forcing a member to take over if another member is now preferred. The two members could otherwise
    /// depose each other forever.
    /// </summary>
    public void ReviewTakeover(PendingRequest pending, int member)
    {
        if (member != GetPreferredOwner(pending))
            pending.Mode &= ~RequestMode.MustOwn;
    }

    public string GetMemberName(int member) => Configuration.Members[member].ToString();

    private int GetPreferredOwner(PendingRequest pending) =>
        Configuration.GetPreferredOwner(Responsive - pending.MembersWithoutQuorum);
}
