namespace Firecloud.Protocol;

/// <summary>A key for which a member has logged a write that has not been reported to watchers yet.</summary>
internal sealed class PendingKey(Key key)
{
    public Key Key { get; } = key;

    /// <summary>
    /// Gets or sets the newest version that any member has logged. The key is settled once this version or a newer one has been
    /// read.
    /// </summary>
    public EntryVersion Newest { get; set; }

    /// <summary>
    /// Gets or sets the time at which the latest log entry for the key arrived from any member, in milliseconds.
    /// </summary>
    public long LastEntryMs { get; set; }

    /// <summary>Gets or sets the time at which the latest read of the key started, in milliseconds.</summary>
    public long ReadStartedMs { get; set; }

    /// <summary>Gets or sets a value indicating whether a read of the key is queued or in flight.</summary>
    public bool IsAsked { get; set; }

    /// <summary>Gets or sets a value indicating whether a newer version was logged while the key was being read.</summary>
    public bool IsRaised { get; set; }

    public bool IsSettled { get; set; }

    /// <summary>Gets or sets the number of reads that failed or returned a version older than <see cref="Newest"/>.</summary>
    public int Tries { get; set; }

    public long RetryAtMs { get; set; }
}

/// <summary>The local copy of one member's <see cref="ChangeLog"/>, together with the state for polling that log.</summary>
internal sealed class ChangeFeed
{
    private const int MostKept = 64 * 1024;

    private readonly Ring<Change> _kept = new();
    // The unsettled log entries, ordered by log position.
    private readonly PriorityQueue<PendingKey, long> _open = new();

    /// <summary>Gets the ID of the member's log, or 0 before the first response.</summary>
    public ulong Log { get; private set; }

    /// <summary>
    /// Gets or sets a value indicating whether the hub has missed no log entry of this member since the watchers last read all
    /// their keys. Only such members count towards the watch quorum, which guarantees that watchers miss no change.
    /// </summary>
    public bool Counts { get; set; }

    /// <summary>Gets or sets the time of the member's last response, in milliseconds.</summary>
    public long HeardMs { get; set; } = long.MinValue / 2;

    /// <summary>Gets or sets the send time of the poll request in flight, in milliseconds, or null if there is none.</summary>
    public long? AskedMs { get; set; }

    /// <summary>
    /// Gets or sets the earliest time for the next poll, in milliseconds, or null if the member can be polled immediately.
    /// </summary>
    public long? RestsUntilMs { get; set; }

    /// <summary>Gets or sets the nonce of the last poll request whose response reached the end of the member's log.</summary>
    public ulong AnsweredNonce { get; set; }

    /// <summary>Gets the log position of the next entry.</summary>
    public long Next => _kept.Next;

    /// <summary>
    /// Gets the log position of the first unsettled entry. An entry is settled once the hub has read its version or a newer one.
    /// </summary>
    public long Settled
    {
        get
        {
            while (_open.TryPeek(out var oldest, out _) && oldest.IsSettled)
                _open.Dequeue();
            return _open.TryPeek(out _, out var place) ? place : _kept.Next;
        }
    }

    /// <summary>
    /// Restarts the feed at a log position, because the log is polled for the first time or entries were missed.
    /// </summary>
    public void Begin(ulong log, long place)
    {
        Log = log;
        _kept.BeginAt(place);
        _open.Clear();
    }

    /// <summary>Appends the next log entry.</summary>
    /// <returns>The log position of the entry.</returns>
    public long Add(in Change change)
    {
        if (_kept.Count == MostKept)
            _kept.RemoveFirst();
        _kept.Add(change);
        return _kept.Next - 1;
    }

    /// <summary>Marks the entry at a log position as unsettled until its key has been settled.</summary>
    public void Open(long place, PendingKey key) => _open.Enqueue(key, place);

    /// <summary>
    /// Removes settled entries from the queue, including those behind an entry that stays unsettled for a long time.
    /// </summary>
    public void Tidy()
    {
        if (Settled == Next || _open.Count <= MostKept)
            return;
        var open = _open.UnorderedItems.Where(o => !o.Element.IsSettled).ToArray();
        _open.Clear();
        _open.EnqueueRange(open);
    }

    /// <summary>Returns true if all entries from the given log position onwards are still retained.</summary>
    public bool HasFrom(long place) => place >= _kept.First && place <= _kept.Next;

    /// <summary>Enumerates the retained entries from the given log position onwards, together with their positions.</summary>
    public IEnumerable<(long Place, Change Change)> From(long place)
    {
        for (var at = Math.Max(place, _kept.First); at < _kept.Next; at++)
            yield return (at, _kept[at]);
    }
}
