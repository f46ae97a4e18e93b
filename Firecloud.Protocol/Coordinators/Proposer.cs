// The proposer routes each request to a shard owner or to a quorum read, and processes replica responses (see "Reads and writes"
// in docs/internals/protocol.md). ShardOwner contains the per-shard logic, QuorumCallTable tracks the in-flight calls, and
// ProposerContext holds their shared state.
//
// Responses may arrive late, twice or never, and the decoder has already checked their ranges. Outgoing messages accumulate in
// the outbox until the hosting actor flushes them after a batch of inputs.
//
// The proposer uses no sockets, clocks, randomness or Akka, so CoordinatorActor, the tests and the simulator all run the same
// code.
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Transactions;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Coordinators;

/// <summary>
/// Executes requests on a coordinator. The proposer acts as the owner of the shards for which it holds a ballot, and serves gets
/// for other shards with quorum reads.
/// </summary>
internal sealed class Proposer
{
    private readonly CrashVectorInterner _crashVectors;
    private readonly TombstonePurger _purger;

    // The last gap number of each member's replica, and the last call that started before this node knew the number.
    private readonly (ulong Number, ulong LastCallId)[] _gaps = new (ulong, ulong)[Votes.MaxMembers];

    // The time since which the holder of the highest ballot has not responded, or null if it responds.
    private long? _ownerFailedMs;

    public Proposer(Configuration configuration, int self, ulong boot, ProposerLimits limits, Rules? rules = null)
        : this(new ProposerContext(configuration, self, boot, limits, rules ?? Rules.Protocol, new ProposerNode(boot, limits)))
    { }

    private Proposer(ProposerContext context)
    {
        Context = context;
        _purger = new TombstonePurger(Context);
        _crashVectors = new CrashVectorInterner(Configuration.Members.Count);
    }

    public ProposerContext Context { get; }

    public ProposerOutbox Outbox => Context.Outbox;

    public RefreshBatches Refreshes => field ??= new RefreshBatches(this);

    public int PendingPurgeCount => _purger.PendingCount;

    public int OwnedShardCount => Context.OwnedShards.Count();

    /// <inheritdoc cref="ShardOwner.HasUndecidedWrites"/>
    public bool HasUndecidedWrites => Context.Log.HasUndecidedWrites;

    public int CachedKeyCount => Context.OwnedShards.Sum(shard => shard.CachedKeyCount);

    private Configuration Configuration => Context.Configuration;

    private Rules Rules => Context.Rules;

    private QuorumCallTable Calls => Context.Calls;

    private Reachability Reachability => Context.Reachability;

    /// <summary>Gets a value indicating whether a quorum responds, but the holder of the highest ballot does not.</summary>
    public bool MustReplaceOwner =>
        Context.Cell.HighestSeen is { IsNone: false } ballot
        && !Reachability.Responding.Contains(ballot.Node)
        && Reachability.HasQuorum;

    /// <summary>
    /// Updates the sets of reachable and suspected members. If no quorum remains, the proposer gives up all shards and
    /// immediately refuses the requests that have not written anything.
    /// </summary>
    /// <param name="members">The reachable members.</param>
    /// <param name="suspected">The members that have recently stopped responding.</param>
    /// <param name="ineligible">The members that respond but should own no shards.</param>
    public void SetReachable(MemberSet members, MemberSet suspected = default, MemberSet ineligible = default)
    {
        var hadQuorum = Reachability.HasQuorum;
        var reconnected = Reachability.Update(members, suspected, ineligible);
        if (!hadQuorum && Reachability.HasQuorum)
            Context.QuorumRegainedMs = Context.NowMs;
        Outbox.Window.Clear();
        Context.DelayedAccepts.Reset();
        Calls.HedgedReads.Window.Clear();
        if (!Reachability.HasQuorum)
            OnQuorumLost();
        else if (Reachability.IsDemoted && Context.Cell.IsOwner)
            Context.HandOvers.Release(claimants: [], successor: Ballot.None);
        Calls.HedgedReads.Hedge();
        if (reconnected.IsEmpty)
            return;
        Calls.Retransmit(reconnected, sentUntilMs: long.MaxValue, Reachability.DroppingValues);
        // Announce the latest chosen version of every owned shard, because a reconnected member has missed the announcements.
        // Its gateway needs recent versions to determine whether a retried request was already applied.
        foreach (var owner in Context.OwnedShards)
            Outbox.Announce(owner);
    }

    /// <summary>Starts executing a request from a gateway, or rejects it if the node is overloaded or has no quorum.</summary>
    public void Submit(Request request, IRequestOrigin origin)
    {
        var shard = request.Key.Shard(Configuration.Shards);
        if (!IsForThisCell(request))
        {
            Outbox.Reply(origin, NotServed(request, shard));
            return;
        }
        if (GetRejectionReason(request) is { } status)
        {
            Outbox.Reply(origin, NotExecuted(request, shard, status));
            return;
        }
        Context.BulkWrites.OnRequest(request.Operation, Context.NowMs);
        var owner = GetOwner(shard);
        if (CanUseQuorumRead(request, owner) || request.Operation.Kind == OperationKind.Pull)
            Calls.StartRead(shard, new PendingOperation(request, origin, IsFirstAttempt: false));
        else
            owner.Submit(request, origin);
    }

    /// <summary>
    /// Delivers the reply for one key to a waiting atomic read, and resumes the read if it is ready. The atomic read may have
    /// started in an earlier epoch.
    /// </summary>
    public void Resume(AtomicReadAttempt atomicRead, Reply reply)
    {
        if (atomicRead.OnReply(reply) is not var (request, origin, _))
            return;
        // If this node no longer owns the commit log, redirect the client instead of taking ownership back. The retry then passes
        // admission control, which limits how often a client can trigger an ownership change.
        if (Context.Cell.IsOwner)
            Submit(request, origin);
        else
            Outbox.Reply(origin, NotExecuted(request, request.Key.Shard(Configuration.Shards), ReplyStatus.Redirect));
    }

    /// <summary>Returns true if this cell's role for the key's shard allows it to execute the request.</summary>
    public bool IsForThisCell(Request request)
    {
        var placement = Configuration.Placement;
        if (request.Operation.Restore is not null)
            return placement.AcceptsRestore(request.Key.Shard(Configuration.Shards));
        if (!placement.HasOtherCells)
            return request.Operation is not PullOperation;
        var shard = request.Key.Shard(Configuration.Shards);
        return request.Operation is PullOperation pull
            ? Rules.Moves.ServesPull(placement, shard, pull.MoveEpoch)
            : Rules.Moves.Serves(placement, request.Key, shard);
    }

    /// <summary>Rejects a request with the status <see cref="ReplyStatus.NotReady"/>.</summary>
    public void Refuse(Request request, IRequestOrigin origin) =>
        Outbox.Reply(origin, NotExecuted(request, request.Key.Shard(Configuration.Shards), ReplyStatus.NotReady));

    /// <summary>Rejects a request with a status that makes its gateway resend the same attempt immediately.</summary>
    public void RequestResend(Request request, IRequestOrigin origin) =>
        Outbox.Reply(origin, NotExecuted(request, request.Key.Shard(Configuration.Shards), ReplyStatus.BallotMismatch));

    /// <summary>Submits the requests whose shards have been handed over. Call this method after each batch of inputs.</summary>
    public void ResumeHeldRequests()
    {
        var resumed = Context.HandOvers.TakeResumed();
        for (var i = 0; i < resumed.Count; i++)
            Submit(resumed[i].Request, resumed[i].Origin);
    }

    /// <summary>
    /// Ends the current epoch and creates the proposer for the next one. Ballots, in-flight calls and cached keys are discarded.
    /// </summary>
    /// <param name="configuration">The configuration of the new epoch.</param>
    /// <returns>The new proposer, which inherits the unsent replies of this proposer.</returns>
    public Proposer CreateForNextEpoch(Configuration configuration)
    {
        Context.Cell.StepDown();
        foreach (var read in Calls.PendingReads)
            AbortRead(read, ReplyStatus.BallotMismatch); // This status makes the gateway resend the request immediately.
        foreach (var (request, origin) in Context.HandOvers.Held)
            RequestResend(request, origin);
        var next = new Proposer(
            new ProposerContext(configuration, Context.Self, Context.Boot, Context.Limits, Rules, Context.Node)
        );
        next.Outbox.Replies.AddRange(Outbox.Replies);
        for (var shard = 0; shard < Configuration.Shards; shard++)
        {
            // Carry the highest ballot into the new epoch, so that the node knows that the shard had an earlier owner. For a
            // short time after taking over such a shard, the node reads each record before overwriting it. The read preserves
            // the record's request IDs, which are needed to detect retries from the previous epoch.
            if (GetOwner(shard) is { HighestSeen.IsNone: false } owner)
                next.ObserveBallot(shard, owner.HighestSeen);
        }
        return next;
    }

    /// <summary>Handles a replica's response to a batch of operations.</summary>
    public void OnResponse(ReplicaResponse response)
    {
        if (response.Boot != Context.Boot || !Rules.Reconfiguration.IsSameEpoch(response.Epoch, Configuration.Epoch))
            return;
        var from = response.From; // This is the authenticated sender and not the last relay, so no vote counts twice.
        var crashVector = _crashVectors.Intern(from, response.CrashVector);
        RecordLatency(from, response);
        if (response.GapNumber != _gaps[from].Number)
            _gaps[from] = (response.GapNumber, Calls.LastId);
        foreach (var item in response.Items)
            OnResponse(from, crashVector, item);
    }

    /// <summary>Adds all pending messages to the outbox. Call this method after each batch of incoming messages.</summary>
    public void Flush()
    {
        Context.DeferredReplies.Flush();
        Calls.HedgedReads.HedgeOverdue(Context.NowMs);
        Context.LargeAccepts.SendDue();
        Context.Cache.Evict();
    }

    /// <inheritdoc cref="QuorumCallTable.OnCongested"/>
    public void OnCongested(MemberSet members, long nowMs)
    {
        Calls.OnCongested(members, nowMs);
        Context.LargeAccepts.OnCongested(members);
    }

    /// <summary>
    /// Advances the clock and retransmits the calls whose responses are overdue. Quorum reads that have timed out without
    /// agreement are redirected to the shard owner.
    /// </summary>
    public void OnTick(long nowMs)
    {
        Context.Node.NowMs = nowMs;
        Context.Node.Leases.AddCheckpoint(Context.Node.LastSequence, nowMs);
        Calls.HedgedReads.HedgeOverdue(nowMs);
        _purger.OnTick();
        Context.ContendedKeys.OnTick(nowMs);
        Context.Agreement.OnTick();
        Context.Marks.OnTick();
        Context.LockWaits.OnTick(nowMs);
        Context.DistributedLocks.OnTick(nowMs);
        Calls.Retransmit(
            Reachability.Members,
            sentUntilMs: nowMs - Context.Limits.RetransmitAfterMs,
            Reachability.DroppingValues
        );
        foreach (var call in Calls.PendingRecordCalls)
        {
            if (Calls.Contains(call))
                EndWaitIfOverdue(call, isOverdue: call.SentMs <= nowMs - Context.Limits.ReadQuorumTimeoutMs);
        }
        ReplaceFailedOwner();
    }

    /// <summary>
    /// Rewrites a key's latest record under a new version at a replica's request. The rewrite lets the replica store a record
    /// that it could not safely copy from another replica, or purge an old tombstone.
    /// </summary>
    /// <param name="key">The key to rewrite.</param>
    /// <param name="isTombstone">
    /// True if the record is a tombstone. A tombstone is rewritten only when all members are reachable, because purging it
    /// requires every member.
    /// </param>
    /// <returns>The state of the key, or null if the request was ignored.</returns>
    public KeyState? Refresh(Key key, bool isTombstone)
    {
        if (!ShouldHandleMaintenance(key, out var owner))
            return null;
        if (!isTombstone)
            return owner.Refresh(key);
        var canPurge = Reachability.AreAllReachable && Rules.Moves.AllowsPurge(owner.Role);
        return canPurge ? owner.Refresh(key) : null;
    }

    /// <summary>Handles a replica's report that a value has expired according to the replica's clock.</summary>
    /// <returns>The state of the key, or null if the request was ignored.</returns>
    public KeyState? Expire(Key key) => ShouldHandleMaintenance(key, out var owner) ? owner.Expire(key) : null;

    /// <summary>
    /// Postpones the resolution of overdue locks whose transaction is still replicating a large commit. An attempt to abort such
    /// a transaction would time out behind the commit, and retrying the attempt would replicate the commit a second time.
    /// </summary>
    public void SpareCommittingLocks()
    {
        if (Context.LockWaits.Overdue.Count > 0)
            Context.LockWaits.Overdue.RemoveAll(IsCommitting);

        bool IsCommitting(OverdueLock overdue)
        {
            var slot = TransactionKeys.ForSlot(overdue.Lock.Id.Slot);
            var state = Context.Log.GetOwner(slot).FindLoaded(slot);
            return state is { InFlight.Count: > 0, Latest.Value.Length: >= LargeRequestPacer.MinBytes }
                && overdue.AgeMs < LockRenewals.MaxLockAgeMs;
        }
    }

    /// <summary>Records a ballot that another owner has announced or that the local replica has promised.</summary>
    public void ObserveBallot(int shard, Ballot ballot) => GetOwner(shard).ObserveBallot(ballot);

    /// <summary>
    /// Returns true if the request is a get that this node can serve with a quorum read, without owning the shard.
    /// </summary>
    public static bool CanUseQuorumRead(Request request, ShardOwner owner) =>
        request.Operation.IsGet && !owner.ServesGets && (request.Mode & (RequestMode.AsOwner | RequestMode.MustOwn)) == 0;

    /// <inheritdoc cref="ProposerContext.GetOwner"/>
    public ShardOwner GetOwner(int shard) => Context.GetOwner(shard);

    /// <summary>Returns true if this node currently holds a ballot for the shard.</summary>
    public bool Owns(int shard) => GetOwner(shard).IsOwner;

    // Creates the reply for a shard that this cell does not serve. Even a suspended cell redirects the gateway if the cluster map
    // assigns the shard to another cell.
    private Reply NotServed(Request request, int shard)
    {
        var placement = Configuration.Placement;
        var moved = NotExecuted(request, shard, ReplyStatus.Moved);
        var isElsewhere = placement.Map.IsComplete && placement.Map.Shards[shard].Cell != placement.Cell;
        var reason = placement.SuspensionReason
            ?? (request.Operation.Restore is not null ? $"Cell {placement.Cell} is not being restored." : null);
        var canRedirect = isElsewhere && request.Operation.Kind != OperationKind.Pull;
        if (reason is null || canRedirect)
            return moved;
        return moved with { Status = ReplyStatus.Suspended, Reason = reason };
    }

    // Returns true if this node should handle a replica's maintenance request for the key. The node must be the current or
    // preferred owner, and must have a quorum and spare capacity. If a hand-over is needed first, the replica asks again.
    private bool ShouldHandleMaintenance(Key key, out ShardOwner owner)
    {
        owner = GetOwner(key.Shard(Configuration.Shards));
        if (!Configuration.Placement.Serves(key, owner.Shard))
            return false;
        var isResponsible = owner.IsOwner || Reachability.IsPreferredOwner;
        if (!isResponsible || !Reachability.HasQuorum || Calls.IsHalfFull || Context.HandOvers.IsActive)
            return false;
        return owner.IsOwner || !Context.HandOvers.TryClaim();
    }

    // Ends a call that waits for the members outside a quorum.
    private void EndWaitIfOverdue(QuorumCall call, bool isOverdue)
    {
        var hasQuorum = call.Tally.IsQuorum(Configuration.Votes, Rules);
        switch (call)
        {
            case ExaminationCall examination when isOverdue:
                examination.Owner!.Settler.End(examination);
                break;
            case RecordCall { Owner: null } read when isOverdue && hasQuorum:
                RedirectToOwner(read);
                break;
            case RecordCall { Owner: { } owner } prepare when hasQuorum:
                owner.Loader.OnQuorum(prepare);
                break;
        }
    }

    // Quorum reads need no owner. Without a new ballot, the writes that a failed owner has left behind could still be chosen
    // after those reads, so the preferred member does not wait for a write to take over.
    private void ReplaceFailedOwner()
    {
        if (!MustReplaceOwner)
        {
            _ownerFailedMs = null;
            return;
        }
        _ownerFailedMs ??= Context.NowMs;
        var isDue = Context.NowMs - _ownerFailedMs >= Context.Limits.TakeoverDelayMs;
        if (isDue && ShouldHandleMaintenance(LogSlots.Keys[0], out var owner))
            Context.Cell.Take(owner);
    }

    private void OnResponse(int from, CrashVector crashVector, in ReplicaResponseItem item)
    {
        Calls.CatchUp.OnResponse(item.CallId, Context.NowMs);
        // Acknowledge the batch even if the response is a rejection or belongs to an abandoned call. Otherwise, the batch would
        // still count as in flight and would delay the next one.
        var isKnown = Calls.TryGetValue(item.CallId, out var call);
        if (!isKnown || item.Status is ReplicaStatus.Refused or ReplicaStatus.TooOld)
            Calls.Acknowledge(item.CallId, hasQuorum: false);
        if (item.Status == ReplicaStatus.BaseMissing)
            Context.DeltaRecipients.OnBaseMissing(from, Calls.LastId);
        else if (item.Status == ReplicaStatus.Ok && !QuorumCallTable.IsReadCall(item.CallId))
            Context.DeltaRecipients.OnAccepted(from, item.CallId);
        if (call is null)
            return;
        // A member with a new gap number may lack a committed write without marking it.
        if (call is RecordCall { Owner: null } read && (item.Status == ReplicaStatus.Marked || call.Id <= _gaps[from].LastCallId))
        {
            Calls.Acknowledge(item.CallId, hasQuorum: false);
            RedirectToOwner(read);
            return;
        }
        switch (item.Status)
        {
            case ReplicaStatus.Refused:
                call.Owner?.ObserveBallot(item.Promised);
                return;
            case ReplicaStatus.TooOld when call is AcceptCall tooOld:
                tooOld.Owner!.OnTooOld(tooOld);
                return;
            case ReplicaStatus.BaseMissing when call is AcceptCall:
                Outbox.ToMember[from].Add(call.Item);
                return;
            case ReplicaStatus.RecordReturned when call is RecordCall { Owner: not null } && item.Stored.IsValueOmitted:
                return; // Only a quorum read can use a record without its value.
            case ReplicaStatus.RecordReturned when call is ExaminationCall examination:
                examination.Owner!.Settler.OnExamined(examination, from, item.Stored.Record.Version);
                return;
            case ReplicaStatus.RecordReturned when call is RecordCall readCall:
                readCall.Add(from, crashVector, item);
                Calls.OnRecordReceived(readCall, item.Stored.Record);
                break;
            case ReplicaStatus.Ok when call is AcceptCall or ConfirmCall:
                call.Tally.Add(from, crashVector);
                break;
            default:
                return; // Ignore a response whose status does not match the kind of call.
        }
        if (!call.IsDone && call.Tally.IsQuorum(Configuration.Votes, Rules))
        {
            Calls.Acknowledge(item.CallId, hasQuorum: true);
            OnQuorumReached(call);
        }
        if (!call.IsDone)
            return;
        if (call is AcceptCall { Record.IsTombstone: true } tombstone)
            _purger.OnResponse(tombstone);
        Calls.Retire(call);
    }

    // Takes one latency sample per response message, because all of its items were requested together.
    private void RecordLatency(int from, ReplicaResponse response)
    {
        foreach (var item in response.Items)
        {
            if (!QuorumCallTable.IsReadCall(item.CallId))
                continue;
            if (Calls.TryGetValue(item.CallId, out var call))
                Calls.HedgedReads.OnResponse(call!, from, Context.NowMs);
            return;
        }
    }

    private void OnQuorumReached(QuorumCall call)
    {
        switch (call)
        {
            case AcceptCall accept:
                Context.DelayedAccepts.OnQuorum(accept.Tally.Responded);
                accept.Owner!.OnAccepted(accept);
                break;
            case ConfirmCall { NeedsAllMembers: true } when call.Tally.Responded != Configuration.Votes.AllMembers:
                Calls.HedgedReads.Hedge(call);
                break;
            case ConfirmCall confirm:
                Context.DeferredReplies.OnConfirmed(confirm);
                break;
            case RecordCall { Owner: { } owner } prepare:
                owner.Loader.OnQuorum(prepare);
                break;
            case RecordCall { ReadOperation.Request.Operation.Kind: OperationKind.Pull } pull:
                OnPullRead(pull);
                break;
            case RecordCall read:
                OnRead(read);
                break;
        }
    }

    // Replies to the target cell of a shard move with a key's latest record. A quorum need not have accepted the record, because
    // the target cell writes it to its own quorum before using it.
    private void OnPullRead(RecordCall call)
    {
        var votes = Configuration.Votes;
        var pull = call.ReadOperation;
        var newest = call.GetNewest(votes, Rules);
        var value = CellCodec.EncodePulled(newest.Record, call.PurgeWatermark(votes, Rules));
        call.IsDone = true;
        Outbox.Reply(pull.Origin, call.CreateReply(Record.None) with { Value = value });
    }

    // Evaluates a quorum read. The latest version is known to be chosen only if the members that have accepted it form a quorum.
    private void OnRead(RecordCall call)
    {
        var stored = call.GetNewest(Configuration.Votes, Rules);
        var newest = stored.Record;
        var isKnown = Rules.Reads.IncludesValue(stored);
        var owner = GetOwner(call.Shard);
        if (owner.IsOwner && Rules.Ballots.HasLostOwnership(newest.Version, owner.Ballot))
            owner.ObserveBallot(newest.Version.Ballot);
        if (isKnown && call.IsAcceptedByQuorum(Configuration.Votes, newest.Version, Rules))
        {
            // Only the shard owner decides the state of a key that is locked, may have expired or has not been imported yet.
            var mayAwaitImport = !newest.Exists && !Rules.Moves.ProvesAbsence(owner.Role);
            var needsOwner = mayAwaitImport || Rules.Transactions.IsBlocked(newest, Operation.Get);
            if (needsOwner || Rules.Expiration.GetQuorumReadResult(newest, Context.Node.WallMs) is not { } result)
            {
                RedirectToOwner(call);
                return;
            }
            call.IsDone = true;
            Outbox.Reply(call.ReadOperation.Origin, call.CreateReply(result));
            foreach (var member in call.GetStaleMembers(newest.Version))
            {
                Outbox.ToMember[member].Add(new ReplicaItem(ReplicaOperation.Repair, 0, call.Shard, default, call.Key, newest));
            }
            owner.OnRead(newest.Version, call.HasOmittedValue);
        }
        else
        {
            // If the value was omitted because of its size, only the local replica can supply it. Responses from other members
            // would not help.
            var usefulMembers = isKnown ? MemberSet.All : MemberSet.Of(Context.Self);
            if (isKnown)
                Calls.HedgedReads.Hedge(call);
            if (((Reachability.Responsive - call.Tally.Responded) & usefulMembers).IsEmpty)
                RedirectToOwner(call);
        }
    }

    private void RedirectToOwner(RecordCall call) => AbortRead(call, ReplyStatus.Redirect);

    private void AbortRead(RecordCall read, ReplyStatus status)
    {
        read.IsDone = true;
        Calls.Remove(read);
        Outbox.Reply(read.ReadOperation.Origin, NotExecuted(read.ReadOperation.Request, read.Shard, status));
    }

    // Returns the reason to reject a request, or null to admit it.
    private ReplyStatus? GetRejectionReason(Request request)
    {
        if (!Reachability.HasQuorum)
            return ReplyStatus.NoQuorum;
        var isLarge = request.Operation.Value is { Length: >= SizeLimits.LargeWriteBytes };
        if (Calls.IsFull || (isLarge && Context.LargeAccepts.IsBusy))
            return ReplyStatus.Busy;
        return Context.Reserve.GetRejectionReason(request);
    }

    private void OnQuorumLost()
    {
        // Keeping the ballots would risk partially accepted writes, because the cell may have another owner when the quorum
        // returns.
        Context.Cell.StepDown(ReplyStatus.NoQuorum);
        foreach (var read in Calls.PendingReads)
            AbortRead(read, ReplyStatus.NoQuorum);
    }

    private Reply NotExecuted(Request request, int shard, ReplyStatus status) =>
        new()
        {
            Id = request.Id,
            Attempt = request.Attempt,
            Status = status,
            Shard = shard,
            Ballot = GetOwner(shard).GetBallotFor(status),
            Chosen = GetOwner(shard).NewestChosen,
            VotesReachable = status == ReplyStatus.DiskFull ? Reachability.VotesWithDiskSpace : Reachability.Votes,
        };
}
