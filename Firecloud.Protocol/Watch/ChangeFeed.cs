namespace Firecloud.Protocol;

/// <summary>A key of which some member has accepted a write that nobody has been told of yet.</summary>
internal sealed class PendingKey(Key key)
{
    public Key Key { get; } = key;

    /// <summary>
    /// The newest version that a member has accepted. Once this one or a newer one is read, everything is told.
    /// </summary>
    public EntryVersion Newest { get; set; }

    /// <summary>The time at which the latest log entry for the key arrived, from any member.</summary>
    public long LastEntryMs { get; set; }

    /// <summary>The time at which the latest read of the key started.</summary>
    public long ReadStartedMs { get; set; }

    /// <summary>It waits to be read, or for the answer.</summary>
    public bool IsAsked { get; set; }

    /// <summary>A newer version came while it was being read.</summary>
    public bool IsRaised { get; set; }

    public bool IsSettled { get; set; }

    /// <summary>How often what was read was older.</summary>
    public int Tries { get; set; }

    public long RetryAtMs { get; set; }
}

/// <summary>One member's <see cref="ChangeLog"/>, as it is followed here.</summary>
internal sealed class ChangeFeed
{
    private const int MostKept = 64 * 1024;

    private readonly Ring<Change> _kept = new();
    private readonly PriorityQueue<PendingKey, long> _open = new(); // by its place

    /// <summary>The log's number; 0 while nothing has come.</summary>
    public ulong Log { get; private set; }

    /// <summary>
    /// True if the hub has missed no log entry of this member since the watchers last read all their keys. Only such members
    /// count towards the watch quorum, which is the quorum of logs that guarantees that watchers miss no change.
    /// </summary>
    public bool Counts { get; set; }

    /// <summary>When the member answered last.</summary>
    public long HeardMs { get; set; } = long.MinValue / 2;

    /// <summary>When the question under way was sent; null for none.</summary>
    public long? AskedMs { get; set; }

    /// <summary>It is not asked before then; null where it need not wait.</summary>
    public long? RestsUntilMs { get; set; }

    /// <summary>The last question that was answered with all that there was.</summary>
    public ulong AnsweredNonce { get; set; }

    /// <summary>The place of the next entry.</summary>
    public long Next => _kept.Next;

    /// <summary>All entries before this place are settled.</summary>
    public long Settled
    {
        get
        {
            while (_open.TryPeek(out var oldest, out _) && oldest.IsSettled)
                _open.Dequeue();
            return _open.TryPeek(out _, out var place) ? place : _kept.Next;
        }
    }

    /// <summary>The log begins here: it is followed for the first time, or something of it was missed.</summary>
    public void Begin(ulong log, long place)
    {
        Log = log;
        _kept.BeginAt(place);
        _open.Clear();
    }

    /// <summary>The next entry.</summary>
    /// <returns>Its place.</returns>
    public long Add(in Change change)
    {
        if (_kept.Count == MostKept)
            _kept.RemoveFirst();
        _kept.Add(change);
        return _kept.Next - 1;
    }

    /// <summary>An entry waits until its key is settled.</summary>
    public void Open(long place, PendingKey key) => _open.Enqueue(key, place);

    /// <summary>Forgets what is settled: also behind an entry that is open for long.</summary>
    public void Tidy()
    {
        if (Settled == Next || _open.Count <= MostKept)
            return;
        var open = _open.UnorderedItems.Where(o => !o.Element.IsSettled).ToArray();
        _open.Clear();
        _open.EnqueueRange(open);
    }

    /// <summary>Everything from a place on is kept.</summary>
    public bool HasFrom(long place) => place >= _kept.First && place <= _kept.Next;

    /// <summary>What is kept from a place on, with its places.</summary>
    public IEnumerable<(long Place, Change Change)> From(long place)
    {
        for (var at = Math.Max(place, _kept.First); at < _kept.Next; at++)
            yield return (at, _kept[at]);
    }
}
