// Reads every key of a running cluster by merging pages from the members and applying the quorum read rule to each key (see reads
// and writes in docs/protocol.md). A scan is not a snapshot, because each key is read at some moment during the scan. It blocks
// no writes, and the members keep no state between pages.
//
// A key is decided if a quorum of the counted members has accepted its newest version. That version is chosen, and no write that
// completed before the scan can be newer, because any two quorums intersect.
//
// Any other key is undecided, for example because a write is in flight, a member is behind, or only some members have purged a
// tombstone. The caller must read such a key with a normal get, because the union of the pages could resurrect a deleted value.
//
// Pages may be delayed, duplicated or lost.
namespace Firecloud.Protocol;

/// <summary>The result of a scan for one key.</summary>
/// <param name="Key">The scanned key.</param>
/// <param name="Version">The version of the value as reported to clients.</param>
/// <param name="ExpiresAt">The expiration time in milliseconds since the Unix epoch, or 0 if the value never expires.</param>
/// <param name="Value">The value, or null if values were not requested or the value is unknown.</param>
/// <param name="IsDecided">
/// True if a quorum has accepted this version. If false, the caller must read the key with a normal get.
/// </param>
internal readonly record struct ScannedKey(Key Key, EntryVersion Version, long ExpiresAt, byte[]? Value, bool IsDecided)
{
    /// <summary>The duration of the value's lease or sliding expiration in milliseconds, or 0 if it has neither.</summary>
    public long LeaseMs { get; init; }
}

/// <summary>Merges the pages that the members return for one scan.</summary>
/// <param name="configuration">The cluster configuration.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
/// <param name="from">The position after which the scan starts. The default scans all keys.</param>
internal sealed class Scan(Configuration configuration, Rules? rules = null, ScanPosition from = default)
{
    // The limit per member, which allows one page to be merged while the next is in flight or queued.
    private const int PagesAhead = 2;

    private readonly Rules _rules = rules ?? Rules.Protocol;
    private readonly Lane?[] _lanes = new Lane?[configuration.Members.Count];
    private uint _counted;
    private bool _frontsChanged = true;

    /// <summary>Gets the position up to which all keys have been merged.</summary>
    public ScanPosition At { get; private set; } = from;

    public bool IsDone => At.Shard >= configuration.Shards;

    /// <summary>Gets the completed fraction of the scan, from 0 to 1.</summary>
    public double Fraction => (At.Shard + (double)At.Leaf / HashTree.Leaves) / configuration.Shards;

    /// <summary>
    /// Gets the highest promised ballot in any page. No version that was chosen before the scan started has a higher ballot.
    /// </summary>
    public Ballot Promised { get; private set; }

    /// <summary>Gets a bit mask of the members that participate in the scan. Bit i represents member i.</summary>
    public uint Members { get; private set; }

    /// <summary>
    /// Gets a value indicating whether the participating members form a quorum. The scan cannot advance without one.
    /// </summary>
    public bool HasQuorum => _rules.IsQuorum(configuration.Votes, Members);

    /// <summary>Adds a member to the scan, starting at the current position.</summary>
    public void Join(int member)
    {
        _lanes[member] ??= new Lane { Next = At };
        Change(Members | 1u << member);
    }

    /// <summary>Removes a member from the scan, because the member is unresponsive or cannot serve pages.</summary>
    public void Leave(int member)
    {
        _lanes[member] = null;
        Change(Members & ~(1u << member));
    }

    /// <summary>Returns true if the caller should request the page at <see cref="Next"/> from the member.</summary>
    public bool Wants(int member) =>
        _lanes[member] is { } lane && lane.Pages.Count < PagesAhead && lane.Next.Shard < configuration.Shards;

    /// <summary>Returns the position after which the member's next page starts.</summary>
    public ScanPosition Next(int member) => _lanes[member]!.Next;

    /// <summary>Adds a page that a member has returned.</summary>
    /// <returns>False if the page is invalid, because it belongs to another epoch or its keys are out of order.</returns>
    public bool Add(ScanAnswer page)
    {
        if (!_rules.SameEpoch(page.Epoch, configuration.Epoch) || !IsInOrder(page))
            return false;
        if (_lanes[page.From] is not { } lane || lane.Next != page.After)
            return true; // A late or duplicate page is ignored.
        Promised = Promised >= page.Promised ? Promised : page.Promised;
        lane.Pages.Enqueue(page);
        lane.Next = page.UpTo;
        _frontsChanged |= lane.Pages.Count == 1;
        return true;
    }

    /// <summary>
    /// Returns the next existing or undecided keys in scan order. The result is empty if more pages are needed or the scan is
    /// complete.
    /// </summary>
    /// <param name="most">The maximum number of keys to return.</param>
    public IReadOnlyList<ScannedKey> Take(int most)
    {
        var found = new List<ScannedKey>();
        while (found.Count < most && !IsDone && HasQuorum && HasFronts() && CountsFronts())
        {
            var (head, end) = (default(ScanPosition?), new ScanPosition(configuration.Shards, 0, null));
            foreach (var lane in _lanes)
            {
                if (lane is null)
                    continue;
                if (lane.Head is { } next && !(head <= next))
                    head = next;
                if (lane.Front.UpTo < end)
                    end = lane.Front.UpTo;
            }
            At = head <= end ? head.Value : end;
            if (head <= end && Decide(head.Value.Key!.Value) is { } key)
                found.Add(key);
        }
        return found;
    }

    private void Change(uint members)
    {
        Members = members;
        _frontsChanged = true;
    }

    // Discards consumed pages, and returns true if every participating member has a page that extends beyond the current
    // position.
    private bool HasFronts()
    {
        foreach (var lane in _lanes)
        {
            if (lane is null)
                continue;
            while (lane.Pages.Count > 0 && lane.Front.UpTo <= At)
            {
                lane.Pages.Dequeue();
                lane.Index = 0;
                _frontsChanged = true;
            }
            if (lane.Pages.Count == 0)
                return false;
            lane.SkipTo(At, configuration.Shards);
        }
        return true;
    }

    // A page does not count if another page reports a later incarnation of its sender. If no quorum remains, the pages that do
    // not count are requested again.
    private bool CountsFronts()
    {
        if (!_frontsChanged)
            return true;
        var tally = default(Tally);
        for (var i = 0; i < _lanes.Length; i++)
        {
            if (_lanes[i] is { } lane)
                tally.Add(i, lane.Front.Lives);
        }
        _counted = tally.Counted(configuration.Votes, _rules);
        _frontsChanged = !_rules.IsQuorum(configuration.Votes, _counted);
        for (var i = 0; i < _lanes.Length && _frontsChanged; i++)
        {
            if (_lanes[i] is not null && (_counted >> i & 1) == 0)
                _lanes[i] = new Lane { Next = At };
        }
        return !_frontsChanged;
    }

    private ScannedKey? Decide(Key key)
    {
        var newest = default(ScanEntry);
        var holders = 0u;
        byte[]? value = null;
        var telling = _rules.Tells(_counted, Members);
        for (var i = 0; i < _lanes.Length; i++)
        {
            if ((telling >> i & 1) == 0 || _lanes[i]?.Take(key) is not { } entry)
                continue;
            if (entry.Version > newest.Version)
                (newest, holders, value) = (entry, 0, null);
            if (entry.Version != newest.Version)
                continue;
            value ??= entry.Value;
            var counts = (_counted >> i & 1) != 0 && _rules.CountsAsHeld(new StoredRecord(Record.None, entry.Heard));
            if (counts)
                holders |= 1u << i;
        }
        var decided = _rules.ScanDecides(configuration.Votes, holders);
        if (decided && newest.IsTombstone)
            return null;
        return new ScannedKey(key, newest.Modified, newest.ExpiresAt, value, decided) { LeaseMs = newest.LeaseMs };
    }

    private bool IsInOrder(ScanAnswer page)
    {
        var last = page.After;
        foreach (var entry in page.Entries)
        {
            var place = ScanPosition.Of(entry.Key, configuration.Shards);
            if (place <= last)
                return false;
            last = place;
        }
        return last <= page.UpTo && page.After < page.UpTo && page.UpTo.Shard <= configuration.Shards;
    }

    private sealed class Lane
    {
        public Queue<ScanAnswer> Pages { get; } = new();

        public int Index { get; set; }

        public ScanPosition Next { get; set; }

        public ScanAnswer Front => Pages.Peek();

        public ScanPosition? Head { get; private set; }

        // A member that has rejoined the scan may send keys that were already merged.
        public void SkipTo(ScanPosition at, int shards)
        {
            if (Head > at)
                return;
            for (Head = null; Index < Front.Entries.Count; Index++)
            {
                Head = ScanPosition.Of(Front.Entries[Index].Key, shards);
                if (Head > at)
                    return;
                Head = null;
            }
        }

        public ScanEntry? Take(Key key)
        {
            if (Head?.Key != key)
                return null;
            return Front.Entries[Index];
        }
    }
}
