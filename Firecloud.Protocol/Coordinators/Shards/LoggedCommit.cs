using Firecloud.Common.Primitives;
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>A Commit request, which holds its keys from its validation until its log slot is chosen.</summary>
/// <param name="context">The state that all shard owners share.</param>
/// <param name="slotOwner">The state of the commit slot's shard.</param>
/// <param name="slot">The state of the client's commit slot.</param>
/// <param name="pending">The first attempt of the request.</param>
internal sealed class LoggedCommit(ProposerContext context, ShardOwner slotOwner, KeyState slot, PendingOperation pending)
{
    // The throttles delay a whole gateway. This limit spares a small commit, whose client may now hold a lock that expires.
    private const int MaxDelayMsPerItem = 10;

    private readonly Record _slotRecord = slot.Latest!;
    private readonly CommitRecord? _commit = pending.Request.DecodeCommit();
    private readonly List<HeldKey> _held = [];
    private KeyClaim? _claim;
    private RecordVersion _slotVersion;
    private ReplyStatus? _settlementFailure;
    private int _delayMs;

    /// <summary>Gets the writes, including that of the commit slot. They exist after a successful validation.</summary>
    public List<LoggedWrite> Writes { get; } = [];

    /// <summary>Gets an upper bound on the encoded size of <see cref="Writes"/>, in bytes.</summary>
    public long SizeInBytes { get; private set; }

    public int RequestBytes => pending.Request.Operation.Value?.Length ?? 0;

    public bool WritesInto(RangeMark mark) => _commit?.Writes.Any(write => mark.Covers(write.Key)) == true;

    /// <summary>Claims the keys if the commit is blind. Without the claim, such a commit fails its validation.</summary>
    public void ClaimKeys() => _claim = _commit is { IsBlind: true } ? KeyClaim.TryCreate(context, pending, _commit) : null;

    /// <summary>Starts to settle the keys that the transaction has tried to write but left unchanged.</summary>
    /// <returns>False if the commit must wait, and the caller must call this method again.</returns>
    public bool TrySettle(CommitLog log)
    {
        if (_claim?.CheckTurn() == false || (_commit is not null && context.Marks.Holds.Delays(_commit)))
            return false;
        var isSettled = true;
        for (var i = 0; i < _commit?.SettledReadCount && _settlementFailure is null; i++)
        {
            var (key, version) = _commit.Reads[i];
            var owner = log.GetOwner(key);
            if (FindUnchanged(owner, key, version) is not { } state)
                return true; // The validation fails.
            _settlementFailure = owner.Settler.Start(state);
            state.CountAccess(); // Evicting the key from the cache would abort the transaction.
            isSettled &= owner.Settler.IsSettled(state);
        }
        return isSettled || _settlementFailure is not null;
    }

    /// <summary>Holds the keys and creates the writes, or else responds that nothing was written.</summary>
    public bool TryValidate(CommitLog log)
    {
        if (_settlementFailure is { } status)
        {
            Abandon(status);
            return false;
        }
        var maxBytes = new SizeLimits(0, context.MaxValueBytes).MaxLoggedBytes;
        var outcome =
            _commit is not { Leader: null } || !TryHoldSlot() ? Outcome.NotMatched
            : !slotOwner.LogsCommits || !TryHoldKeys(log, _commit) ? Outcome.Conflict
            : SizeInBytes > maxBytes ? Outcome.TooLarge
            : Outcome.Applied;
        if (outcome == Outcome.Applied)
            return TryReserveSpace();
        Release(removesLocks: false);
        context.Node.TransactionCounters.Conflicts++;
        context.Outbox.Reply(pending.Origin, slotOwner.Replies.WithoutValue(pending.Request, slotOwner.NewestChosen, outcome));
        return false;
    }

    /// <summary>Starts the writes of the keys. A shard that has been lost meanwhile replays its writes instead.</summary>
    public void Apply()
    {
        foreach (var (owner, state, write, request) in _held)
        {
            if (write is null || write.Record.Version.Ballot != owner.Ballot)
                continue;
            if (state != slot)
                _delayMs = Math.Max(_delayMs, Throttle(state, write.Record));
            context.Node.History.OnWritten(
                state.Key,
                pending.Request,
                _claim is null ? request!.Scope : WriteScope.Replaces,
                state.Latest,
                storesRecord: true,
                context.NowMs
            );
            write.Owner.AcceptLogged(state, write.Record, request!, write.DeltaBase);
            write.Track(state);
        }
        if (_delayMs > 0)
            _delayMs = (int)Math.Min(_delayMs, MaxDelayMsPerItem * _commit!.Writes.Sum(CountItems));
    }

    /// <summary>Responds, and resumes the requests that wait for the keys.</summary>
    public void Complete()
    {
        context.Node.TransactionCounters.Commits++;
        context.Node.TransactionCounters.LoggedCommits++;
        var reply = slotOwner.Replies.WithoutValue(pending.Request, slotOwner.NewestChosen);
        context.Outbox.Reply(pending.Origin, reply with { VisibleVersion = _slotVersion, DelayMs = _delayMs });
        Release(removesLocks: !_commit!.KeepsLocks);
    }

    /// <summary>Responds that this node cannot complete the commit.</summary>
    public void Abandon(ReplyStatus status) =>
        context.Outbox.Reply(pending.Origin, slotOwner.Replies.NotExecuted(pending.Request, status));

    private static long CountItems(TransactionWrite write) =>
        1L + WriteThrottle.CountItems(write.Value) + TreeRoot.GetPageCount(write.ValueKind, write.Value);

    private bool TryReserveSpace()
    {
        if (context.Reserve.Admit(Writes) is not { } status)
            return true;
        Release(removesLocks: false);
        Abandon(status);
        return false;
    }

    // Any write since the request arrived fails it, because a retry may have stored its failure.
    private bool TryHoldSlot()
    {
        var request = pending.Request;
        if (slot.Latest != _slotRecord || slot.IsCommitting || slot.CommittingReaders > 0)
            return false;
        if (_slotRecord.Value is null || _slotRecord.VisibleVersion != request.Operation.ExpectedVersion)
            return false;
        _slotVersion = slotOwner.NextVersion();
        Hold(slotOwner, slot, _slotVersion, request, Decision.Write(new CommitRecord(_commit!.Attempt, []).Encode(), 0, false));
        return true;
    }

    private bool TryHoldKeys(CommitLog log, CommitRecord commit)
    {
        if (commit.IsBlind)
            return TryHoldClaimedKeys(commit);
        foreach (var write in commit.Writes)
        {
            var owner = log.GetOwner(write.Key);
            if (FindUnchanged(owner, write.Key, write.Version) is not { } state || !HasLock(state, write.Version))
                return false;
            // The write has the version of its lock, so it cannot follow the rewrite that has settled the key.
            if (state.BeforeSettlement is not null && state.Latest!.Version > write.Version)
                return false;
            Hold(owner, state, write.Version, state.MemoryLock!.Request, write.ToDecision());
        }
        for (var i = 0; i < commit.Reads.Count; i++)
        {
            var (key, version) = commit.Reads[i];
            var owner = log.GetOwner(key);
            if (FindUnchanged(owner, key, version) is not { } state)
                return false;
            if (i < commit.SettledReadCount && !owner.Settler.IsSettled(state))
                return false;
            // Overlapping readers must not starve a writer that waits for the key.
            if (state is not { Lock: null, LockQueue: null, Claim: null } && !HasLock(state, version))
                return false;
            if (i < commit.SettledReadCount)
                owner.OnSettled(state, pending.Request, state.MemoryLock?.Request.Scope ?? WriteScope.Unknown);
            state.CommittingReaders++;
            _held.Add(new HeldKey(owner, state, null, null));
        }
        return true;
    }

    // The versions are assigned only now, so that they exceed the read version of everyone who has seen the previous values.
    private bool TryHoldClaimedKeys(CommitRecord commit)
    {
        if (_claim is not { IsLost: false })
            return false;
        for (var i = 0; i < commit.Writes.Count; i++)
        {
            var (owner, state) = _claim[i];
            if (state.Latest is not null)
                owner.ExpireIfDue(state); // The change logs report an expiration by its tombstone.
            Hold(owner, state, owner.NextVersion(), pending.Request, commit.Writes[i].ToDecision());
        }
        return true;
    }

    private KeyState? FindUnchanged(ShardOwner owner, Key key, RecordVersion readVersion) =>
        owner is { IsOpen: true, LogsCommits: true }
        && owner.FindLoaded(key) is { IsCommitting: false } state
        && context.Rules.Transactions.PassesCheck(state.LastChange, readVersion)
            ? state
            : null;

    private bool HasLock(KeyState state, RecordVersion version) =>
        IsLockedByThis(state) && state.MemoryLock!.Lock.Version == version;

    private bool IsLockedByThis(KeyState state) =>
        state.MemoryLock?.Lock.Id == new TransactionId(TransactionKeys.GetSlotName(slot.Key), _commit!.Attempt);

    private void Hold(ShardOwner owner, KeyState state, RecordVersion version, Request request, in Decision decision)
    {
        var record = state.Latest?.Apply(version, request.Id, decision)
            ?? context.Rules.AtMostOnce.CreateBlindWriteRecord(version, request.Id, decision);
        var write = new LoggedWrite(owner, state.Key, record) { DeltaBase = state.DeltaBase };
        Invariant.That(owner.IsOpen && !state.IsCommitting);
        context.Outbox.BeforeWrite(state);
        state.IsCommitting = true;
        Writes.Add(write);
        _held.Add(new HeldKey(owner, state, write, request));
        SizeInBytes += write.Key.Length + write.Record.SizeInBytes;
    }

    private void Release(bool removesLocks)
    {
        foreach (var (_, state, write, _) in _held)
        {
            Invariant.That(write is null ? state.CommittingReaders > 0 : state.IsCommitting);
            if (write is null)
                state.CommittingReaders--;
            else
                state.IsCommitting = false;
            if (removesLocks && IsLockedByThis(state))
                state.MemoryLock = null;
        }
        _claim?.Release();
        foreach (var held in _held)
            held.Owner.Transactions.Resume(held.State);
    }

    // The throttles treat the write like that of a Finish operation.
    private int Throttle(KeyState state, Record record)
    {
        if (record is { Value: not null, ExpiresAt: 0, ValueKind: ValueKind.String })
            return 0;
        var write = new TransactionWrite(
            state.Key,
            record.Version,
            record.Value,
            record.ValueKind,
            record.ExpiresAt,
            record.LeaseMs
        );
        var finish = pending.Request with { Key = state.Key, Operation = TransactionStep.CreateFinish(default, write) };
        return context.Throttle(finish, state.Latest, record);
    }

    // The write and the request are null for a key that is only read.
    private readonly record struct HeldKey(ShardOwner Owner, KeyState State, LoggedWrite? Write, Request? Request);
}
