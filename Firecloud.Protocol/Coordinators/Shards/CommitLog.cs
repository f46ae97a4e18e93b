// A transaction commits with one write to a log slot, a reserved key that every new owner reads. Keys receive only the writes
// that are chosen in the log, so the replicas vote on them as on any other write. See docs/internals/commit-log.md.
//
// The class reacts to no response. The coordinator calls Advance after each batch of inputs, which examines the calls in flight.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Writes the commits of one coordinator to the log slots, and replays the log before a shard is opened.</summary>
/// <param name="context">The state that all shard owners share.</param>
/// <param name="getOwner">Returns the state of a shard.</param>
internal sealed class CommitLog(ProposerContext context, Func<int, ShardOwner> getOwner)
{
    // No further commit joins a log record of this size.
    private const int MaxBatchBytes = 256 << 10;

    // A slot whose writes are stored is cleared after this time, unless a commit has reused it.
    private const int ClearAfterMs = 50;

    private readonly List<LogSlot> _slots = [];
    private readonly List<Opening> _openings = [];
    private readonly Queue<LoggedCommit> _waiting = new();
    private long _lastChosenMs = long.MinValue;
    private bool _expectsCommit;

    /// <summary>Gets the state of the shard that contains the log slots. Its ballot is the log ballot.</summary>
    public ShardOwner Owner => field ??= getOwner(LogSlots.Shard);

    /// <inheritdoc cref="Placement.LogsCommits"/>
    public bool AcceptsCommits { get; } = context.Configuration.Placement.LogsCommits;

    /// <summary>Gets a value indicating whether <see cref="Advance"/> will have no work until the next request.</summary>
    public bool IsIdle => _openings.Count == 0 && _waiting.Count == 0 && _slots.TrueForAll(slot => slot.IsClear);

    /// <summary>Gets a value indicating whether giving up the log would leave the outcome of a request open.</summary>
    public bool HasUndecidedWrites =>
        _waiting.Count > 0 || _slots.Exists(slot => slot.Commits.Count > 0) || Shards.Any(shard => shard.HasUndecidedWrites);

    private IEnumerable<ShardOwner> Shards => Enumerable.Range(0, context.Configuration.Shards).Select(getOwner);

    public ShardOwner GetOwner(Key key) => getOwner(key.Shard(context.Configuration.Shards));

    /// <summary>Starts to open a shard. Only the holder of the log ballot may own shards, and it takes all of them.</summary>
    public void OnBallotAcquired(ShardOwner owner)
    {
        _openings.Add(new Opening(owner, context.Calls.StartConfirm(owner)));
        if (owner != Owner)
        {
            Owner.BecomeOwner();
            return;
        }
        _slots.AddRange(LogSlots.Keys.Take(context.Limits.LogSlots).Select(key => new LogSlot(this, Owner.Load(key))));
        foreach (var shard in Shards)
            shard.BecomeOwner();
    }

    /// <summary>Handles the loss of a shard. The loss of the log ballot ends the ownership of all shards.</summary>
    public void OnStepDown(ShardOwner owner, ReplyStatus unsentStatus)
    {
        _openings.RemoveAll(opening => opening.Owner == owner);
        if (owner != Owner)
            return;
        foreach (var commit in _slots.SelectMany(slot => slot.Commits))
            commit.Abandon(ReplyStatus.Deposed);
        while (_waiting.TryDequeue(out var commit))
            commit.Abandon(unsentStatus);
        _slots.Clear();
        _openings.Clear();
        foreach (var shard in Shards)
            shard.StepDown(unsentStatus);
    }

    public void Add(LoggedCommit commit)
    {
        // A commit that arrives while the writes of the previous one are being stored indicates that a third one will follow.
        _expectsCommit = context.NowMs < _lastChosenMs + ProposerOutbox.MaxDeferralMs && _slots.Exists(slot => !slot.IsFree);
        _waiting.Enqueue(commit);
    }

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
        if (_openings.Count > 0 && _slots.TrueForAll(slot => slot.IsLoaded))
            AdvanceOpenings();
        while (_waiting.Count > 0 && FindFreeSlot() is { } free)
            Write(free);
        if (_waiting.Count > 0)
            context.Outbox.EndDeferral();
        foreach (var slot in _slots)
        {
            if (slot is { IsFree: true, IsClear: false } && (!AcceptsCommits || context.NowMs >= slot.ChosenMs + ClearAfterMs))
                slot.Write([]);
        }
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

    private void Write(LogSlot slot)
    {
        List<LoggedCommit> commits = [];
        for (var bytes = 0L; bytes < MaxBatchBytes && _waiting.TryDequeue(out var commit); )
        {
            if (!commit.TryValidate(this))
                continue;
            commits.Add(commit);
            bytes += commit.SizeInBytes;
        }
        if (commits.Count > 0)
            slot.Write(commits);
    }

    // The log ballot is confirmed after the shard's ballot. Any later holder of the log then takes a higher ballot for the shard,
    // and any commit of an earlier holder is in the log or never takes effect.
    private void AdvanceOpenings()
    {
        ConfirmCall? logConfirm = null;
        foreach (var opening in _openings)
        {
            if (opening is { ShardConfirm.IsDone: true, LogConfirm: null })
                opening.LogConfirm = logConfirm ??= context.Calls.StartConfirm(Owner);
            if (opening.HasReplayed || opening.LogConfirm is not { IsDone: true } confirm)
                continue;
            if (_slots.Exists(slot => slot.IsWritingSince(before: confirm)))
                continue;
            _slots.ForEach(slot => slot.Replay(opening.Owner));
            opening.HasReplayed = true;
        }
        // No shard can move before the configuration key is served, so the log is then empty.
        if (!AcceptsCommits && !_slots.TrueForAll(slot => slot.IsClear))
            return;
        foreach (var opening in _openings.FindAll(opening => opening.HasReplayed))
        {
            opening.Owner.Open();
            context.Outbox.Announce(opening.Owner);
        }
        _openings.RemoveAll(opening => opening.HasReplayed);
    }

    private sealed record Opening(ShardOwner Owner, ConfirmCall ShardConfirm)
    {
        public ConfirmCall? LogConfirm { get; set; }

        public bool HasReplayed { get; set; }
    }
}
