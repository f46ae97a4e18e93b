// ShardOwner holds one coordinator's ballot, cached keys and in-flight requests for one shard (see "Reads and writes" and
// "At-most-once execution" in docs/internals/protocol.md). Requests and replica responses may arrive late, twice or never.
//
// The cached keys and in-flight requests are discarded when the ballot is lost. The gateways then resolve those requests by
// retrying them.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Executes the requests for one shard. <see cref="CellOwner"/> decides when the coordinator owns it.</summary>
internal sealed class ShardOwner(ProposerContext context, int shard)
{
    private readonly ShardKeys _keys = new(context.Cache, context.Rules);
    private readonly ReorderedAttempts _reorderedAttempts = new();
    private readonly ShardBallot _ballot = new(context, shard);
    private readonly LeaseStarts _leaseStarts = new(context);
    private readonly List<PendingOperation> _waitingForOpen = [];
    private int _consecutiveReads; // The number of consecutive quorum reads. At a threshold, this node retakes the shard.

    // The request that asks a quorum to confirm this node's ballot. It is set only if the node retook the shard to serve reads.
    private ConfirmCall? _reclaimCall;

    public int Shard { get; } = shard;

    /// <summary>Gets the role that this node's cell has for the shard in the current epoch, such as importing it.</summary>
    public ShardRole Role { get; } = context.Configuration.GetRole(shard);

    /// <summary>Gets the highest ballot that this coordinator has seen for the shard.</summary>
    public Ballot HighestSeen => _ballot.HighestSeen;

    /// <summary>Gets the coordinator's current ballot, or the empty ballot if it does not own the shard.</summary>
    public Ballot Ballot => IsOwner ? _ballot.Local : Ballot.None;

    /// <inheritdoc cref="ShardBallot.Next" path="/summary"/>
    public Ballot NextBallot => _ballot.Next;

    public ShardState State { get; private set; }

    public bool IsOwner => State != ShardState.NotOwned;

    public bool IsOpen => State == ShardState.Open;

    /// <summary>Gets a value indicating whether the keys may be locked in memory and committed through the log.</summary>
    public bool LogsCommits { get; } = context.Configuration.Placement.LogsCommits(shard);

    /// <summary>Gets a value indicating whether the requests that the takeover interrupted may still be retried.</summary>
    public bool ExpectsRetries => !_ballot.AllowsBlindWrites;

    /// <summary>Gets a value indicating whether stepping down would leave the outcome of a request open.</summary>
    public bool HasUndecidedWrites
    {
        get
        {
            var call = LastCall;
            while (call is not (null or AcceptCall { IsDone: false, PendingOperation: not null }))
                call = call.Previous;
            return call is not null;
        }
    }

    /// <summary>
    /// Gets a value indicating whether this node serves reads as the shard owner. While the node is reacquiring a shard, reads go
    /// to a quorum instead, so that they do not wait for the replicas to sync the new ballot to disk.
    /// </summary>
    public bool ServesGets => IsOpen && _reclaimCall is not { IsDone: false };

    /// <summary>Gets the latest version of the shard that is known to be chosen.</summary>
    public RecordVersion NewestChosen { get; private set; }

    public int CachedKeyCount => _keys.Count;

    /// <summary>
    /// Gets or sets the last node in the linked list of this owner's quorum calls. <see cref="QuorumCallTable"/> maintains the
    /// list.
    /// </summary>
    public QuorumCall? LastCall { get; set; }

    public OwnerReplies Replies => field ??= new OwnerReplies(context, this);

    public DeferredReplyQueue DeferredReplies => context.DeferredReplies;

    public KeyLoader Loader => field ??= new KeyLoader(context, this, _keys, _leaseStarts);

    public KeySettler Settler => field ??= new KeySettler(context, this);

    public TransactionExecutor Transactions => field ??= new TransactionExecutor(context, this);

    /// <summary>
    /// Executes a request if this node has a ballot under which the request cannot be applied twice. Otherwise, rejects the
    /// request, redirects it, or replies with the current ballot.
    /// </summary>
    public void Submit(Request request, IRequestOrigin origin)
    {
        if (context.HandOvers.IsActive)
        {
            context.HandOvers.Hold(request, origin);
            return;
        }
        if (context.Deleter.Delays(request))
        {
            context.Outbox.Reply(origin, Replies.NotExecuted(request, ReplyStatus.Busy));
            return;
        }
        var minBallot = context.Rules.AtMostOnce.GetMinBallot(_reorderedAttempts.Track(request, Ballot));
        if (minBallot.Epoch > context.Configuration.Epoch)
        {
            context.Outbox.Reply(origin, Replies.NotExecuted(request, ReplyStatus.NotReady));
            return;
        }
        ObserveBallot(minBallot);
        if (!context.Cell.TryAdmit(this, request, origin))
            return;
        var isReordered = _reorderedAttempts.Contains(request.Id);
        var isFirstAttempt = context.Rules.AtMostOnce.IsFirstAttempt(request, Ballot, isReordered);
        var expectsOtherBallot = request.Attempt == 1 && !isFirstAttempt && !isReordered;
        if (expectsOtherBallot && !request.Operation.IsRead)
        {
            context.Outbox.Reply(origin, Replies.NotExecuted(request, ReplyStatus.BallotMismatch));
            return;
        }
        if (IsOpen)
            Execute(new PendingOperation(request, origin, isFirstAttempt));
        else
            _waitingForOpen.Add(new PendingOperation(request, origin, isFirstAttempt));
    }

    /// <summary>Enters the next stage of a takeover.</summary>
    public void Become(ShardState next)
    {
        Invariant.That(next == State + 1);
        State = next;
    }

    /// <summary>Starts to execute requests under the current ballot.</summary>
    public void Open()
    {
        Become(ShardState.Open);
        foreach (var pending in _waitingForOpen)
        {
            if (context.Calls.IsFull)
                context.Outbox.Reply(pending.Origin, Replies.NotExecuted(pending.Request, ReplyStatus.Busy));
            else if (context.Rules.Settlement.MayExecuteAfterTakeover(pending.Request.Operation))
                Execute(pending);
            else
                context.Outbox.Reply(pending.Origin, Replies.NotExecuted(pending.Request, ReplyStatus.BallotMismatch));
        }
        _waitingForOpen.Clear();
        context.Outbox.Announce(this);
    }

    /// <summary>Returns the ballot to report for a request that was not executed. A redirect follows that ballot.</summary>
    public Ballot GetBallotFor(ReplyStatus status) => status == ReplyStatus.Redirect ? context.Cell.HighestSeen : HighestSeen;

    /// <summary>Returns the state of a key if its record is cached, and otherwise null.</summary>
    public KeyState? FindLoaded(Key key) => _keys.Find(key) is { Latest: not null, PendingPrepare: null } state ? state : null;

    /// <summary>Returns the state of a key, whose record need not be known.</summary>
    public KeyState GetState(Key key) => _keys.GetOrAdd(key);

    /// <summary>Starts to load a key that is not cached.</summary>
    public KeyState Load(Key key)
    {
        var state = _keys.GetOrAdd(key);
        Loader.Start(state);
        return state;
    }

    /// <summary>
    /// Records a ballot that was seen for the shard, and steps down if that ballot is higher than the current one.
    /// </summary>
    public void ObserveBallot(Ballot ballot)
    {
        _ballot.Observe(ballot);
        if (Ballot < HighestSeen)
            context.Cell.Release(this);
    }

    /// <summary>Drops the ballot, the cached keys and the requests in flight. Only <see cref="CellOwner"/> calls this.</summary>
    public void ReleaseBallot(ReplyStatus unsentStatus)
    {
        Invariant.That(IsOwner);
        State = ShardState.NotOwned;
        context.Marks.Clear();
        foreach (var pending in _waitingForOpen)
            context.Outbox.Reply(pending.Origin, Replies.NotExecuted(pending.Request, unsentStatus));
        _waitingForOpen.Clear();
        context.DistributedLocks.OnStepDown(this, context.NowMs);
        context.Calls.RemoveAll(this);
        foreach (var state in _keys.States)
            Replies.Abandon(state, unsentStatus);
        _keys.Clear();
        _reorderedAttempts.Clear();
    }

    /// <inheritdoc cref="ShardBallot.IsFromEarlierCell"/>
    public bool IsFromEarlierCell(Ballot ballot) => _ballot.IsFromEarlierCell(ballot);

    /// <summary>Continues the work that was waiting for the record of a key.</summary>
    /// <param name="state">The state of the key.</param>
    /// <param name="initiator">The request that started the Prepare call, if any.</param>
    public void OnLoaded(KeyState state, Request? initiator)
    {
        if (state.NeedsRewrite)
            RefreshCached(state);
        if (state.NeedsExpiryCheck)
            CheckReportedExpiry(state);
        // The request that started the Prepare call needs no separate Confirm call, because a quorum promised the ballot after
        // that request arrived.
        foreach (var pendingOperation in state.TakeWaiting())
        {
            // Check the capacity again, because each request may copy the value, whose size was unknown at admission.
            if (context.Calls.IsFull)
                context.Outbox.Reply(pendingOperation.Origin, Replies.NotExecuted(pendingOperation.Request, ReplyStatus.Busy));
            else
                ExecuteCached(state, pendingOperation, confirmed: ReferenceEquals(pendingOperation.Request, initiator));
        }
    }

    /// <summary>
    /// Handles an Accept call that has reached a quorum. This also commits all earlier in-flight writes to the same key.
    /// </summary>
    public void OnAccepted(AcceptCall call)
    {
        var state = call.State;
        var version = call.Record.Version;
        UpdateNewestChosen(version);
        state.ChosenUpTo = RecordVersion.Max(state.ChosenUpTo, version);
        if (state.Logged?.Version <= version)
            state.Logged = null;
        var decided = 0;
        while (decided < state.InFlight.Count && state.InFlight[decided].Record.Version <= version)
        {
            var accept = state.InFlight[decided];
            decided++;
            accept.IsDone = true;
            if (accept.PendingOperation is { } pendingOperation)
            {
                context.BulkWrites.OnWritten(pendingOperation.Request.Operation, context.NowMs - accept.StartedMs);
                var reply = Replies.ForWrite(pendingOperation.Request, accept);
                context.Outbox.Reply(
                    pendingOperation.Origin,
                    accept.DelayMs == 0 ? reply : reply with { DelayMs = accept.DelayMs }
                );
                // The retransmission backlog counts only the record, which can be far smaller than the request.
                accept.PendingOperation = null;
            }
        }
        state.InFlight.RemoveFirst(decided);
        DeferredReplies.SendReady(state);
    }

    /// <summary>
    /// Handles a replica's rejection of a write whose version is not above the replica's highest purged version. If the rejected
    /// record is still the key's latest, it is rewritten under a new version.
    /// </summary>
    public void OnTooOld(AcceptCall call)
    {
        // If the write has already reached a quorum, stop retransmitting it, because the replica that rejected it as too old
        // would do so again. If the key is no longer cached here, that replica will request a rewrite during anti-entropy.
        if (call.IsDone)
            context.Calls.Remove(call);
        if (call.State.IsCommitting)
            return; // The commit's record has its version already, and a rewrite would supersede it.
        // Rewriting a superseded record would undo the writes that followed it.
        if (_keys.Contains(call.State) && call.State.Latest!.Version == call.Record.Version)
            Rewrite(call.State, call.Record);
    }

    /// <summary>Rewrites the latest record of a key under the current ballot, so that every member can store it.</summary>
    /// <returns>The state of the key, or null if the request was ignored.</returns>
    public KeyState? Refresh(Key key)
    {
        context.Cell.Take(this);
        if (!IsOpen)
            return null;
        var state = _keys.GetOrAdd(key);
        if (!state.IsIdle)
            return null;
        state.NeedsRewrite = true;
        if (state.Latest is null)
            Loader.Start(state);
        else
            RefreshCached(state);
        return state;
    }

    /// <summary>
    /// Handles a replica's report that a value has expired or a lock is overdue. The owner writes a tombstone only if the value
    /// has also expired according to the owner's clock.
    /// </summary>
    /// <returns>The state of the key, or null if the request was ignored.</returns>
    public KeyState? Expire(Key key)
    {
        context.Cell.Take(this);
        if (!IsOpen)
            return null;
        var state = _keys.GetOrAdd(key);
        if (state.PendingPrepare is not null || state.InFlight.Count > 0 || state.AwaitsCommit)
            return null; // The replica will report the key again.
        state.NeedsExpiryCheck = true;
        if (state.Latest is null)
            Loader.Start(state);
        else
            CheckReportedExpiry(state);
        return state;
    }

    /// <summary>
    /// Checks whether a tombstone can be purged, which requires it to still be the key's latest record. If so, the key is also
    /// removed from the cache unless it is in use.
    /// </summary>
    /// <returns>True if the tombstone can be purged.</returns>
    public bool TryReleaseTombstone(AcceptCall call)
    {
        var isCurrentBallot = IsOwner && call.Record.Version.Ballot == Ballot;
        var isNewest = isCurrentBallot && _keys.Contains(call.State) && call.State.Latest == call.Record;
        // The owner keeps using the states of the log slots and of the configuration.
        if (isNewest && call.State is { IsIdle: true, MemoryLock: null } && !Placement.IsLocal(call.State.Key))
            _keys.Remove(call.State);
        return isNewest;
    }

    /// <summary>Takes a ballot above all that have been seen. Only <see cref="CellOwner"/> calls this.</summary>
    public void AcquireBallot()
    {
        Invariant.That(_keys.Count == 0);
        Become(ShardState.ConfirmingShard);
        _ballot.Acquire();
        context.Agreement.Reset();
        _consecutiveReads = 0;
        _reclaimCall = null;
        _leaseStarts.OnBallotAcquired();
    }

    /// <summary>
    /// Counts a quorum read, and takes back ownership of the shard after enough consecutive reads. Otherwise, a shard without
    /// writes would have no owner after a restart or a pause, and every get would need a quorum read.
    /// </summary>
    /// <param name="version">The version that the quorum read returned.</param>
    /// <param name="isLarge">
    /// True if the value is large. A large value resets the count of consecutive reads, because an owner would have to fetch the
    /// value from every member of a quorum.
    /// </param>
    public void OnRead(RecordVersion version, bool isLarge)
    {
        if (IsOwner || context.Limits.ReclaimAfterGets == 0)
            return;
        ObserveBallot(version.Ballot); // This node may have missed the announcement of that ballot.
        var countsTowardsReclaim = !isLarge && context.Reachability.CanReclaim(context.Cell.HighestSeen);
        _consecutiveReads = countsTowardsReclaim ? _consecutiveReads + 1 : 0;
        if (_consecutiveReads < context.Limits.ReclaimAfterGets)
            return;
        context.Cell.Take(this);
        _reclaimCall = context.Calls.StartConfirm(this);
    }

    private void Execute(PendingOperation pendingOperation)
    {
        Invariant.That(IsOpen);
        if (pendingOperation.Request.Operation is { Kind: OperationKind.Snapshot, Value: not null })
        {
            context.Marks.Execute(pendingOperation);
            return;
        }
        var state = _keys.GetOrAdd(pendingOperation.Request.Key);
        if (pendingOperation.Request.Operation is AtomicReadOperation)
        {
            new AtomicReadAttempt(context, this, pendingOperation).Run(state);
            return;
        }
        state.CountAccess();
        // A request must not overtake requests that are waiting for a Prepare call, because writes to one key execute in arrival
        // order.
        if (state.Latest is not null && state.PendingPrepare is null)
            ExecuteCached(state, pendingOperation);
        else if (state.Claim is not null)
            Transactions.Enqueue(state, pendingOperation); // Loading the key could start a rewrite that supersedes the commit.
        else if (CanWriteBlindly(state, pendingOperation))
            AcceptBlind(state, pendingOperation);
        else
            Loader.Wait(state, pendingOperation);
    }

    // The cost of a write to a full store depends on the record that it replaces, and so does whether a write has been overtaken.
    private bool CanWriteBlindly(KeyState state, PendingOperation pending) =>
        _ballot.AllowsBlindWrites
        && pending.Request.Arrival is not { DepartureUs: > 0 }
        && !context.Reserve.IsActive
        && !context.Marks.Holds.Affects(state)
        && context.Rules.Moves.AllowsBlindWrites(Role)
        && context.Rules.KeyCache.CanWriteBlindly(pending.Request, pending.IsFirstAttempt, state.PendingPrepare is not null);

    private void RefreshCached(KeyState state)
    {
        state.NeedsRewrite = false;
        // No rewrite is needed if the latest record is already in flight or is still being retransmitted.
        var isInFlight = state.LastAccept?.Record == state.Latest;
        // Rewrite even an absent key, because one member may still store an old value that the others have deleted and purged.
        // The rewrite then creates a new tombstone, which removes the old value.
        if (!isInFlight)
            Rewrite(state, state.Latest!);
    }

    /// <summary>Executes a request against the cached record of its key.</summary>
    /// <param name="state">The state of the key, whose record must be known.</param>
    /// <param name="pendingOperation">The request.</param>
    /// <param name="confirmed">True if a quorum has confirmed the ballot since the request arrived.</param>
    public void ExecuteCached(KeyState state, PendingOperation pendingOperation, bool confirmed = false)
    {
        var request = pendingOperation.Request;
        var operation = pendingOperation.Request.Operation;
        if (context.Marks.Holds.TryExempt(state, operation))
            Transactions.Resume(state);
        if (operation is CheckOperation check)
            Transactions.Check(state, check, pendingOperation, confirmed);
        else if (operation.Kind == OperationKind.Finish)
            Transactions.Finish(state, pendingOperation, confirmed);
        else if (operation.Restore is not null)
            Loader.Restore(state, pendingOperation, confirmed);
        else if (operation.Step is { IsSpeculative: true } && LogsCommits)
            Transactions.ReadSpeculatively(state, pendingOperation);
        else if (TryReplyToRetry(state, pendingOperation, confirmed))
            return;
        else if (Transactions.TryBlock(state, pendingOperation) || TryRejectAsOvertaken(state, pendingOperation))
            return;
        else if (operation.Kind == OperationKind.DeleteRange && context.Deleter.TryStart(pendingOperation))
            return;
        else if (operation.Kind == OperationKind.Commit && context.Deleter.IsActive) // The log must stay empty.
            context.Outbox.Reply(pendingOperation.Origin, Replies.NotExecuted(request, ReplyStatus.Busy));
        else if (operation.Kind == OperationKind.Commit && pendingOperation.IsFirstAttempt)
            context.Log.Add(new LoggedCommit(context, this, state, pendingOperation));
        else if (operation.Kind == OperationKind.Snapshot && state.Lock is not null)
            Transactions.ReadBeneathLock(state, pendingOperation, confirmed);
        else if (operation.IsRead)
            DeferredReplies.Add(state, pendingOperation, Replies.ForRead(request, ExpireIfDue(state)), confirmed);
        else if (operation.Kind == OperationKind.Lock)
            Transactions.Lock(state, pendingOperation);
        else if (context.Log.IsEarlySeal(request))
            context.Outbox.Reply(pendingOperation.Origin, Replies.NotExecuted(request, ReplyStatus.Busy));
        else
            ExecuteWrite(state, pendingOperation, confirmed);
    }

    /// <summary>Replies and returns true if an earlier attempt of a write has been or may have been applied.</summary>
    public bool TryReplyToRetry(KeyState state, PendingOperation pendingOperation, bool confirmed)
    {
        var request = pendingOperation.Request;
        if (request.Operation.IsRead)
            return false;
        var latest = pendingOperation.IsFirstAttempt ? state.Latest! : context.ContendedKeys.GetFullyExtended(state);
        if (!pendingOperation.IsFirstAttempt && state.FindInFlight(request.Id) is { } inFlight)
        {
            // An earlier attempt of this request is still in flight. Reply with the result of that attempt as soon as its record
            // is chosen.
            var written = Replies.ForWrite(request, inFlight);
            state.DeferredReplies.Add(
                new DeferredReply(pendingOperation, state, inFlight.Record, written) { IsConfirmed = true }
            );
            return true;
        }
        if (latest.TryFindRequest(request.Id, out var entry))
        {
            DeferredReplies.Add(state, pendingOperation, Replies.ForDuplicate(request, latest, entry), confirmed);
            return true;
        }
        if (pendingOperation.IsFirstAttempt)
            return false;
        var history = context.Rules.AtMostOnce.IsCoveredByHistory(request, Ballot) ? state.History : null;
        if (history is not null && history.TryFindRequest(request.Id, out var evicted))
        {
            DeferredReplies.Add(state, pendingOperation, Replies.ForDuplicate(request, latest, evicted), confirmed);
            return true;
        }
        if (!context.Rules.AtMostOnce.MayHaveBeenEvicted(history?.Loaded ?? latest, request))
            return false;
        // The outcome is unknown, because an earlier attempt may have been applied and then evicted from the deduplication list.
        context.Outbox.Reply(pendingOperation.Origin, Replies.NotExecuted(request, ReplyStatus.Unknown));
        return true;
    }

    /// <summary>Replies and returns true if the client of a write has left, and the key may have been written since.</summary>
    public bool TryRejectAsOvertaken(KeyState state, in PendingOperation pending)
    {
        if (context.Node.History.FindLaterWrite(pending.Request, Shard, state.Latest!, context.NowMs) is not { } other)
            return false;
        var reply = Replies.NotExecuted(pending.Request, ReplyStatus.Overtaken) with { LaterWrite = other };
        context.Outbox.Reply(pending.Origin, reply);
        return true;
    }

    /// <summary>Records that a request has settled a key without changing it, which overtakes the earlier writes too.</summary>
    public void OnSettled(KeyState state, Request request, WriteScope scope)
    {
        context.Node.History.OnWritten(state.Key, request, scope, state.Latest, storesRecord: false, context.NowMs);
        context.Outbox.Announce(this); // No record shows the next owner that the shard was in use.
    }

    /// <summary>Replies and returns true if the stores are full and their reserve cannot take a request's write.</summary>
    public bool TryRejectForSpace(in PendingOperation pending, Record previous, in Decision decision)
    {
        if (context.Reserve.Admit(pending, previous, decision) is not { } status)
            return false;
        context.Outbox.Reply(pending.Origin, Replies.NotExecuted(pending.Request, status));
        return true;
    }

    private void ExecuteWrite(KeyState state, PendingOperation pendingOperation, bool confirmed)
    {
        var request = pendingOperation.Request;
        var latest = state.Latest!;
        // Evaluate the operation as if an expired value were absent. That value is replaced with a tombstone below even if the
        // operation writes, because the change logs report an expiration by its tombstone.
        var effective = IsExpired(state) ? context.Rules.Expiration.AsExpired(latest) : latest;
        var decision = Decide(request.Operation, effective) with
        {
            RenewsLock = LockOperations.IsRenewal(request.Key, request.Operation),
        };
        var mayWrite = decision.Writes || !pendingOperation.IsFirstAttempt;
        if (mayWrite && TryRejectForSpace(pendingOperation, effective, decision))
            return;
        if (LockNames.IsLockKey(request.Key.Span))
            decision = context.DistributedLocks.Order(this, pendingOperation, decision, context.NowMs);
        // If a conditional write fails on its first attempt, the failure is not stored. A retry must store it in the record, so
        // that an earlier attempt can never take effect.
        if (!decision.Writes && pendingOperation.IsFirstAttempt)
        {
            var reply = Replies.ForFailedCondition(request, ExpireIfDue(state), decision);
            if (request.Operation.IsRenewingGet) // The miss of a cache with sliding expirations must leave no tombstone.
                DeferredReplies.Add(state, pendingOperation, reply, confirmed);
            else
                DeferredReplies.AddAfterSettlement(this, state, pendingOperation, reply, confirmed);
        }
        else
        {
            Accept(state, ExpireIfDue(state).Apply(NextVersion(), request.Id, decision), pendingOperation, decision);
            if (TransactionKeys.IsSlot(request.Key.Span) && CommitRecord.IsCommit(decision.Value))
                context.Node.TransactionCounters.Commits++;
        }
    }

    /// <summary>
    /// Returns the key's latest record, first replacing an expired value with a tombstone. Replies wait until that tombstone is
    /// chosen, so a value that was reported as expired can never reappear.
    /// </summary>
    public Record ExpireIfDue(KeyState state)
    {
        var latest = state.Latest!;
        if (!IsExpired(state))
            return latest;
        Accept(state, latest.CreateExpiryTombstone(NextVersion()), null, default);
        return state.Latest!;
    }

    public bool IsExpired(KeyState state) => context.Rules.Expiration.IsExpired(state.Latest!, GetExpiryClockMs(state));

    // Checks a value or a lock that a replica reported as due. Only the owner's clocks decide whether it is due.
    private void CheckReportedExpiry(KeyState state)
    {
        state.NeedsExpiryCheck = false;
        var rules = context.Rules;
        var latest = state.Latest!;
        if (state.Lock is { } held)
            context.LockWaits.ReportIfOverdue(state, held, principalTag: 0, context.NowMs);
        else if (rules.Expiration.ConfirmsReportedExpiry(latest, GetExpiryClockMs(state)))
            Accept(state, latest.CreateExpiryTombstone(NextVersion()), null, default);
        else if (rules.Expiration.IsLease(state.Key, latest) && latest.EffectiveExpiresAt <= context.Node.WallMs)
        {
            // The stored expiration time has passed, but the lease is still running on this node, so extend the stored time.
            // Otherwise, replicas would keep reporting this key as expired and crowd out the keys that really have expired.
            var remainingMs = latest.LeaseMs - (context.NowMs - state.KnownSinceMs);
            Accept(state, latest.WithVersion(NextVersion(), context.Node.WallMs + remainingMs), null, default);
        }
        else if (latest.DueAt == 0 && latest.Version.Ballot != Ballot)
        {
            // The latest record never expires, so the replica must be reporting an incomplete write by an earlier owner.
            // Supersede that write, or the replica would keep reporting it.
            Rewrite(state, latest);
        }
    }

    private Decision Decide(Operation operation, Record effective) =>
        operation.Decide(effective, context.MaxValueBytes, context.Node.LatestWallMs);

    private long GetExpiryClockMs(KeyState state) =>
        context.Rules.Expiration.GetExpiryClockMs(
            state.Key,
            state.Latest!,
            context.Node.WallMs,
            context.NowMs - state.KnownSinceMs
        );

    private void AcceptBlind(KeyState state, PendingOperation pendingOperation)
    {
        var decision = Decide(pendingOperation.Request.Operation, Record.None);
        Accept(
            state,
            context.Rules.AtMostOnce.CreateBlindWriteRecord(NextVersion(), pendingOperation.Request.Id, decision),
            pendingOperation,
            decision
        );
    }

    /// <summary>Writes a record again under a new version of the current ballot.</summary>
    public void Rewrite(KeyState state, Record record) =>
        Accept(state, context.Rules.Transactions.Rewrite(record, NextVersion()), null, default);

    /// <summary>Starts the write of a key's next record.</summary>
    public void Accept(KeyState state, Record record, PendingOperation? pendingOperation, Decision decision)
    {
        var delayMs = pendingOperation is { } write ? context.Throttle(write.Request, state.Latest, record) : 0;
        if (pendingOperation is null && record.IsTombstone)
            context.ExpiredValueItems += WriteThrottle.CountItems(state.Latest?.Value);
        context.ContendedKeys.OnWrite(this, state, record, pendingOperation?.Request, context.NowMs);
        if (pendingOperation is { Request: { Operation.Kind: not OperationKind.Lock } request })
            context.Node.History.OnWritten(state.Key, request, request.Scope, state.Latest, storesRecord: true, context.NowMs);
        if (pendingOperation is { IsFirstAttempt: false } retry)
            state.AddToHistory(new DedupEntry(retry.Request.Id, record.Version, decision.Outcome, decision.Number));
        StartAccept(state, record, pendingOperation, decision, CreateDelta(record, state.DeltaBase)).DelayMs = delayMs;
    }

    /// <summary>Starts the write of a request that learns its result only from a retry.</summary>
    public void AcceptWithoutReply(KeyState state, Record record, Request request)
    {
        context.ContendedKeys.OnWrite(this, state, record, request, context.NowMs);
        StartAccept(state, record, null, default, delta: null);
    }

    /// <summary>Starts the write of a log slot.</summary>
    /// <param name="state">The state of the slot's key.</param>
    /// <param name="record">The record.</param>
    /// <param name="values">The logged values as segments of the record's value, each with its key's previous value.</param>
    public AcceptCall AcceptLogSlot(KeyState state, Record record, (ArraySegment<byte>, DeltaBase)[] values) =>
        StartAccept(state, record, null, default, context.CreateDelta(record.Value!, values));

    /// <summary>Starts the write of a record that is chosen in the commit log. Requests may read it immediately.</summary>
    /// <param name="state">The state of the key.</param>
    /// <param name="record">The record.</param>
    /// <param name="request">The request that has the record's last deduplication entry.</param>
    /// <param name="logged">The record's value within the log slot.</param>
    public void AcceptLogged(KeyState state, Record record, Request request, in DeltaBase logged)
    {
        context.ContendedKeys.OnWrite(this, state, record, request, context.NowMs);
        StartAccept(state, record, null, default, CreateDelta(record, logged));
        state.Logged = record;
        DeferredReplies.SendReady(state);
    }

    private byte[]? CreateDelta(Record record, in DeltaBase source) =>
        record.Value is { } value ? context.CreateDelta(value, (value, source)) : null;

    private AcceptCall StartAccept(KeyState state, Record record, PendingOperation? pending, Decision decision, byte[]? delta)
    {
        Invariant.That(IsOwner && record.Version.Ballot == Ballot);
        context.DistributedLocks.OnWrite(state.Key, record, context.NowMs);
        context.Outbox.BeforeWrite(state);
        context.Marks.Note(state, record);
        state.Latest = record;
        if (record.Modified == record.Version)
            state.KnownSinceMs = context.NowMs;
        var call = context.Calls.StartAccept(this, state, record, pending, decision, delta);
        state.InFlight.Add(call);
        state.LastAccept = call;
        return call;
    }

    /// <inheritdoc cref="ProposerNode.NextVersion"/>
    public RecordVersion NextVersion() => context.Node.NextVersion(Ballot);

    public void UpdateNewestChosen(RecordVersion version)
    {
        if (NewestChosen >= version)
            return;
        NewestChosen = version;
        context.Outbox.Announce(this);
    }
}
