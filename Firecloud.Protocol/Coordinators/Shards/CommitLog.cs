// A transaction commits with one write to a log slot, a reserved key that every new owner reads. Keys receive only the writes
// that are chosen in the log, so the replicas vote on them as on any other write. See docs/internals/commit-log.md.
//
// The class reacts to no response. The coordinator calls Advance after each batch of inputs, which examines the calls in flight.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Writes the commits of one coordinator to the log slots, and keeps them until their keys have them.</summary>
/// <param name="context">The state that all shard owners share.</param>
internal sealed class CommitLog(ProposerContext context)
{
    /// <summary>
    /// The size up to which commits share a slot. A takeover rewrites all slots before it opens any shard, so larger commits
    /// take turns in the first slot.
    /// </summary>
    public const int MaxBatchBytes = 128 << 10;

    private const int MaxLargeBatchBytes = 1 << 20;

    // A slot whose writes are stored is cleared after this time, unless a commit has reused it.
    private const int ClearAfterMs = 50;

    private readonly List<LogSlot> _slots = [];
    private readonly Queue<LoggedCommit> _settling = new();
    private readonly Queue<LoggedCommit> _waiting = new();
    private readonly Queue<LoggedCommit> _waitingLarge = new();
    private long _lastChosenMs = long.MinValue;
    private bool _expectsCommit;

    /// <summary>Gets the state of the shard that contains the log slots. Its ballot is the log ballot.</summary>
    public ShardOwner Owner => field ??= context.GetOwner(LogSlots.Shard);

    public Placement Placement { get; } = context.Configuration.Placement;

    /// <summary>Gets a value indicating whether <see cref="Advance"/> will have no work until the next request.</summary>
    public bool IsIdle => context.Cell.IsIdle && context.Marks.IsIdle && !context.Deleter.IsActive && !HasUnlogged && IsEmpty;

    public bool IsLoaded => _slots.TrueForAll(slot => slot.IsLoaded);

    public bool IsEmpty => _slots.TrueForAll(slot => slot.IsClear);

    /// <summary>Gets a value indicating whether giving up the log would leave the outcome of a request open.</summary>
    public bool HasUndecidedWrites =>
        HasUnlogged
        || _slots.Exists(slot => slot.Commits.Count > 0)
        || context.OwnedShards.Any(shard => shard.HasUndecidedWrites);

    private bool HasWaiting => _waiting.Count + _waitingLarge.Count > 0;

    private bool HasUnlogged => HasWaiting || _settling.Count > 0;

    /// <inheritdoc cref="CellOwner.Take"/>
    public void Take(ShardOwner shard) => context.Cell.Take(shard);

    public ShardOwner GetOwner(Key key) => context.GetOwner(key.Shard(context.Configuration.Shards));

    /// <summary>
    /// Returns true if a request would seal shards before the log is empty. No other request waits for that, because a full or
    /// superseded store cannot complete the replay.
    /// </summary>
    public bool IsEarlySeal(Request request) =>
        Placement.IsLogPaused
        && request.Key == ConfigurationRecord.Key
        && request.Operation.Value is { } value
        && ConfigurationCodec.Decode(value).Configuration.Placement is { IsExporting: true, IsLogPaused: false }
        && !IsEmpty;

    /// <summary>Starts to read the slots under a new log ballot.</summary>
    public void Load()
    {
        Invariant.That(_slots.Count == 0);
        _slots.AddRange(LogSlots.Keys.Take(context.Limits.LogSlots).Select(key => new LogSlot(this, Owner.Load(key))));
    }

    /// <summary>Returns true if a write of a slot that started before the given call is not chosen yet.</summary>
    public bool IsWriting(QuorumCall before) => _slots.Exists(slot => slot.PendingCallId < before.Id);

    /// <inheritdoc cref="LogSlot.Replay"/>
    public void Replay(ShardOwner owner) => _slots.ForEach(slot => slot.Replay(owner));

    /// <summary>Discards the slots and responds to their commits, because the log ballot has been lost.</summary>
    public void Abandon(ReplyStatus unsentStatus)
    {
        foreach (var commit in _slots.SelectMany(slot => slot.Commits))
            commit.Abandon(ReplyStatus.Deposed);
        while (_waiting.TryDequeue(out var commit) || _waitingLarge.TryDequeue(out commit) || _settling.TryDequeue(out commit))
            commit.Abandon(unsentStatus);
        _slots.Clear();
    }

    public void Add(LoggedCommit commit)
    {
        // A commit that arrives while the writes of the previous one are being stored indicates that a third one will follow.
        _expectsCommit = context.NowMs < _lastChosenMs + ProposerOutbox.MaxDeferralMs && _slots.Exists(slot => !slot.IsFree);
        commit.ClaimKeys();
        Enqueue(commit);
    }

    /// <summary>Returns true if a commit that no hold can delay any longer would write into a mark's intervals.</summary>
    public bool IsCommittingInto(RangeMark mark) =>
        _slots.SelectMany(slot => slot.Commits).Concat(_waiting).Concat(_waitingLarge).Any(commit => commit.WritesInto(mark));

    /// <summary>Returns true if a new owner could find a write in the log that precedes the given Accept call.</summary>
    public bool HasWritesBefore(AcceptCall call)
    {
        foreach (var slot in _slots)
        {
            if (slot.OldestCallId < call.Id)
                return true;
        }
        return false;
    }

    /// <summary>Completes the commits that are chosen, opens the shards that are ready, and logs the waiting commits.</summary>
    public void Advance()
    {
        foreach (var slot in _slots)
        {
            if (slot.Advance(context.NowMs))
                Complete(slot);
        }
        context.Deleter.Advance();
        context.Cell.Advance();
        context.Marks.Advance();
        for (var count = _settling.Count; count > 0; count--)
            Enqueue(_settling.Dequeue());
        while (_waitingLarge.Count > 0 && FindFreeSlot() is not null && _slots[0].IsFree)
            Write(_slots[0], _waitingLarge, MaxLargeBatchBytes);
        while (_waiting.Count > 0 && FindFreeSlot() is { } free)
            Write(free, _waiting, MaxBatchBytes);
        if (HasWaiting)
            context.Outbox.EndDeferral();
        foreach (var slot in _slots)
        {
            if (
                slot is { IsFree: true, IsClear: false }
                && (Placement.IsLogPaused || context.Deleter.IsActive || context.NowMs >= slot.ChosenMs + ClearAfterMs)
            )
                slot.Write([]);
        }
    }

    private void Enqueue(LoggedCommit commit)
    {
        if (!commit.TrySettle(this))
            _settling.Enqueue(commit);
        else if (commit.RequestBytes > MaxBatchBytes)
            _waitingLarge.Enqueue(commit);
        else
            _waiting.Enqueue(commit);
    }

    private void Complete(LogSlot slot)
    {
        var queuedBefore = context.Outbox.ToAll.Count;
        slot.Commits.ForEach(commit => commit.Apply());
        // The next commit would wait for the sync of these writes. Otherwise, they leave now, because watchers wait for them.
        if (_expectsCommit)
            context.Outbox.Defer(context.Outbox.ToAll.Count - queuedBefore, context.NowMs);
        slot.Commits.ForEach(commit => commit.Complete());
        slot.Commits.Clear();
        _lastChosenMs = context.NowMs;
    }

    // Returns the free slot with the oldest writes, because they delay the purging of tombstones.
    private LogSlot? FindFreeSlot()
    {
        LogSlot? found = null;
        foreach (var slot in _slots)
        {
            if (slot is { IsFree: true, Exists: false })
                slot.Write([]);
            if (slot.IsFree && (found is null || slot.OldestCallId < found.OldestCallId))
                found = slot;
        }
        return found;
    }

    private void Write(LogSlot slot, Queue<LoggedCommit> waiting, int maxBytes)
    {
        List<LoggedCommit> commits = [];
        var bytes = 0L;
        while (waiting.TryPeek(out var commit) && (bytes == 0 || bytes + commit.RequestBytes <= maxBytes))
        {
            waiting.Dequeue();
            if (!commit.TryValidate(this))
                continue;
            commits.Add(commit);
            bytes += commit.SizeInBytes;
        }
        if (commits.Count > 0)
            slot.Write(commits);
    }
}
