using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>One slot of the commit log, for the duration of one log ballot.</summary>
/// <param name="log">The log.</param>
/// <param name="state">The state of the slot's key, which is being loaded. It is never evicted.</param>
internal sealed class LogSlot(CommitLog log, KeyState state)
{
    private readonly Queue<LoggedWrite> _unstored = new(); // The writes that may still need the log.
    private AcceptCall? _call; // The write of the slot, until it is chosen.
    private bool _hasWrites;

    public bool IsLoaded { get; private set; }

    /// <summary>
    /// Gets a value indicating whether the slot has a value. It must have one before it receives a commit, so a new owner that
    /// finds none has no commit to supersede.
    /// </summary>
    public bool Exists => state.Latest!.Value is not null;

    /// <summary>Gets the commits that wait until the slot is chosen.</summary>
    public List<LoggedCommit> Commits { get; private set; } = [];

    /// <summary>Gets a value indicating whether the slot may be overwritten, because a quorum has all of its writes.</summary>
    public bool IsFree => IsLoaded && _call is null && _unstored.Count == 0;

    /// <summary>Gets a value indicating whether the slot is chosen and empty.</summary>
    public bool IsClear => IsFree && !_hasWrites;

    /// <summary>
    /// Gets the ID of the oldest call whose writes a new owner could find in the slot. It is 0 for the writes of an earlier
    /// owner, and <see cref="ulong.MaxValue"/> if there are none.
    /// </summary>
    public ulong OldestCallId { get; private set; }

    /// <summary>Gets the monotonic time at which the slot was last chosen, in milliseconds.</summary>
    public long ChosenMs { get; private set; }

    /// <summary>Gets the ID of the call that is writing the slot, or null if the slot is chosen.</summary>
    public ulong? PendingCallId => _call?.Id;

    /// <summary>Follows the progress of the slot's calls.</summary>
    /// <returns>True if <see cref="Commits"/> have just been chosen.</returns>
    public bool Advance(long nowMs)
    {
        if (!IsLoaded && state.Latest is not null)
            OnLoaded();
        while (_unstored.TryPeek(out var write) && write.CheckStored())
            _unstored.Dequeue();
        // The slot stays occupied until a lost shard has replayed its writes, so do not wait for a request to take the shard.
        if (_unstored.TryPeek(out var blocking) && log.Placement.Opens(blocking.Owner.Shard))
            log.Take(blocking.Owner);
        if (_call is null || state.ChosenUpTo < _call.Record.Version)
            return false;
        if (!_hasWrites || Commits.Count > 0)
            OldestCallId = _hasWrites ? _call.Id : ulong.MaxValue;
        _call = null;
        ChosenMs = nowMs;
        return Commits.Count > 0;
    }

    /// <summary>Replaces the contents of a free slot.</summary>
    public void Write(List<LoggedCommit> commits)
    {
        Invariant.That(IsFree && Commits.Count == 0);
        Commits = commits;
        foreach (var write in commits.SelectMany(commit => commit.Writes))
            _unstored.Enqueue(write);
        _hasWrites = _unstored.Count > 0;
        _call = StartWrite([.. _unstored]);
        OldestCallId = Math.Min(OldestCallId, _call.Id);
    }

    /// <summary>Replays the writes to a shard that has a new ballot.</summary>
    public void Replay(ShardOwner owner)
    {
        Invariant.That(IsLoaded && owner.State == ShardState.Replaying);
        foreach (var write in _unstored)
        {
            if (write.Owner == owner)
                write.Track(owner.Loader.Replay(write.Key, write.Record));
        }
    }

    // Each key's previous value is a delta base for the slot, and the slot is the delta base for the key's later write.
    private AcceptCall StartWrite(LoggedWrite[] writes)
    {
        var valueEnds = new int[writes.Length];
        var encoded = LogCodec.Encode(Array.ConvertAll(writes, write => (write.Key, write.Record)), valueEnds);
        var record = new Record { Version = log.Owner.NextVersion(), Value = encoded };
        var values = new (ArraySegment<byte>, DeltaBase)[writes.Length];
        for (var i = 0; i < writes.Length; i++)
        {
            var length = writes[i].Record.Value?.Length ?? 0;
            var value = new ArraySegment<byte>(encoded, valueEnds[i] - length, length);
            values[i] = (value, writes[i].DeltaBase);
            writes[i].DeltaBase = new DeltaBase(state.Key, record.Version, value);
        }
        return log.Owner.AcceptLogSlot(state, record, values);
    }

    // Even a chosen slot is rewritten, because a replica outside the quorum may have accepted a later commit of an earlier owner.
    private void OnLoaded()
    {
        IsLoaded = true;
        if (Exists && state.InFlight.Count == 0)
            log.Owner.Rewrite(state, state.Latest!);
        _call = state.InFlight.Count > 0 ? state.LastAccept : null;
        foreach (var (key, record) in LogCodec.Decode(state.Latest!.Value))
        {
            _hasWrites = true;
            if (log.Placement.Replays(key, record))
                _unstored.Enqueue(new LoggedWrite(log.GetOwner(key), key, record));
        }
        OldestCallId = _hasWrites || _call is not null ? 0 : ulong.MaxValue;
    }
}

/// <summary>A write in a log slot.</summary>
/// <param name="Owner">The state of the key's shard.</param>
/// <param name="Key">The key.</param>
/// <param name="Record">The key's new record.</param>
internal sealed record LoggedWrite(ShardOwner Owner, Key Key, Record Record)
{
    private KeyState? _state;
    private Ballot _ballot;
    private RecordVersion? _awaited;

    /// <summary>Gets or sets the latest value that the replicas have received and that resembles the new one.</summary>
    public DeltaBase DeltaBase { get; set; }

    /// <summary>Starts to wait for a key to which the write has been applied or is being replayed.</summary>
    public void Track(KeyState state)
    {
        _state = state;
        _ballot = Owner.Ballot;
        _awaited = null;
    }

    /// <summary>Returns true if the write or a later one is chosen.</summary>
    public bool CheckStored()
    {
        if (_state is null || Owner.Ballot != _ballot || _state.PendingPrepare is not null)
            return false;
        _awaited ??= _state.Latest?.Version ?? RecordVersion.None; // A key is evicted only after its writes are chosen.
        return _state.ChosenUpTo >= _awaited;
    }
}
