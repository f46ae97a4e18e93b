// Reads every key of a running cluster by merging pages from the members and applying the quorum read rule to each key (see reads
// and writes in docs/internals/protocol.md). A scan is not a snapshot, because each key is read at some moment during the scan.
// It blocks no writes, and the members keep no state between pages.
//
// A key is decided if the pages show that a quorum has accepted its newest version. That version is chosen, and no write that
// completed before the scan can be newer, because any two quorums intersect.
//
// Any other key is undecided, for example because a write is in flight, a member is behind, or only some members have purged a
// tombstone. The caller must read such a key with a normal get, because the union of the pages could resurrect a deleted value.
//
// Pages may be delayed, duplicated or lost.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Cluster;

/// <summary>Merges the pages that the members return for one scan.</summary>
/// <param name="configuration">The cluster configuration.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
/// <param name="from">The position after which the scan starts. The default scans all keys.</param>
/// <param name="order">The order of the scan, which the caller must also specify in its page requests.</param>
internal sealed class Scan(
    Configuration configuration,
    Rules? rules = null,
    ScanPosition from = default,
    ScanOrder order = ScanOrder.Key
)
{
    // The maximum number of pages buffered per member. With two, one page can be merged while the next is fetched.
    private const int MaxBufferedPages = 2;

    // The members together may store more keys than any one of them reports, so the estimate alone must not signal completion.
    private const double MaxEstimatedProgress = 0.99;

    private readonly Rules _rules = rules ?? Rules.Protocol;
    private readonly MemberCursor?[] _cursors = new MemberCursor?[configuration.Members.Count];
    private MemberSet _counted;
    private bool _currentPagesChanged = true;
    private long _mergedCount;
    private long _highestRecordCount = 1;
    private double _estimatedProgress;

    /// <summary>Gets the position up to which all keys have been merged.</summary>
    public ScanPosition Position { get; private set; } = from;

    public bool IsDone => Position.Shard >= configuration.Shards;

    /// <summary>
    /// Gets the completed fraction of the scan, from 0 to 1. It is estimated from the number of merged keys and the size of the
    /// largest store, and it never decreases.
    /// </summary>
    public double Progress => IsDone ? 1 : _estimatedProgress;

    /// <summary>Gets the members that participate in the scan.</summary>
    public MemberSet Members { get; private set; }

    /// <summary>
    /// Gets a value indicating whether the participating members form a quorum. The scan cannot advance without one.
    /// </summary>
    public bool HasQuorum => _rules.Quorums.IsQuorum(configuration.Votes, Members);

    /// <summary>Adds a member to the scan, starting at the current position.</summary>
    public void AddMember(int member)
    {
        _cursors[member] ??= new MemberCursor { NextPosition = Position };
        SetMembers(Members.With(member));
    }

    /// <summary>Removes a member from the scan, because the member is unresponsive or cannot serve pages.</summary>
    public void RemoveMember(int member)
    {
        _cursors[member] = null;
        SetMembers(Members.Without(member));
    }

    /// <summary>Returns true if the caller should request the page at <see cref="GetNextPosition"/> from the member.</summary>
    public bool NeedsPage(int member) =>
        _cursors[member] is { } cursor
        && cursor.Pages.Count < MaxBufferedPages
        && cursor.NextPosition.Shard < configuration.Shards;

    /// <summary>Returns the position after which the member's next page starts.</summary>
    public ScanPosition GetNextPosition(int member) => _cursors[member]!.NextPosition;

    /// <summary>Adds a page that a member has returned.</summary>
    /// <returns>False if the page is invalid, because it belongs to another epoch or its keys are out of order.</returns>
    public bool AddPage(ScanResponse page)
    {
        if (!_rules.Reconfiguration.IsSameEpoch(page.Epoch, configuration.Epoch) || !IsInOrder(page))
            return false;
        if (_cursors[page.From] is not { } cursor || cursor.NextPosition != page.After)
            return true; // Ignore a late or duplicate page, but do not report it as invalid.
        _highestRecordCount = Math.Max(_highestRecordCount, page.RecordCount);
        cursor.Pages.Enqueue(page);
        cursor.NextPosition = page.UpTo;
        _currentPagesChanged |= cursor.Pages.Count == 1;
        return true;
    }

    /// <summary>
    /// Returns the next keys in scan order, omitting keys that are known to be deleted. The result is empty if more pages are
    /// needed or the scan is complete.
    /// </summary>
    /// <param name="maxCount">The maximum number of keys to return.</param>
    public IReadOnlyList<ScannedKey> TakeKeys(int maxCount)
    {
        var found = new List<ScannedKey>();
        while (found.Count < maxCount && !IsDone && HasQuorum && HasCurrentPages() && CurrentPagesFormQuorum())
        {
            var (head, end) = (default(ScanPosition?), ScanPosition.End(configuration.Shards));
            foreach (var cursor in _cursors)
            {
                if (cursor is null)
                    continue;
                if (cursor.Head is { } next && !(head <= next))
                    head = next;
                if (cursor.CurrentPage.UpTo < end)
                    end = cursor.CurrentPage.UpTo;
            }
            Position = head <= end ? head.Value : end;
            if (head <= end && MergeKey(head.Value.Key!.Value) is { } key)
                found.Add(key);
        }
        _estimatedProgress = Math.Clamp((double)_mergedCount / _highestRecordCount, _estimatedProgress, MaxEstimatedProgress);
        return found;
    }

    private void SetMembers(MemberSet members)
    {
        Members = members;
        _currentPagesChanged = true;
    }

    // Discards consumed pages, and returns true if every participating member has a page that extends beyond the current
    // position.
    private bool HasCurrentPages()
    {
        foreach (var cursor in _cursors)
        {
            if (cursor is null)
                continue;
            while (cursor.Pages.Count > 0 && cursor.CurrentPage.UpTo <= Position)
            {
                cursor.Pages.Dequeue();
                cursor.Index = 0;
                _currentPagesChanged = true;
            }
            if (cursor.Pages.Count == 0)
                return false;
            cursor.SkipTo(Position, order, configuration.Shards);
        }
        return true;
    }

    // Returns true if the members that sent the current pages form a quorum. A page does not count if its sender is known to have
    // lost its state since sending it. If the remaining senders do not form a quorum, such pages are requested again.
    private bool CurrentPagesFormQuorum()
    {
        if (!_currentPagesChanged)
            return true;
        var tally = default(Tally);
        for (var i = 0; i < _cursors.Length; i++)
        {
            if (_cursors[i] is { } cursor)
                tally.Add(i, cursor.CurrentPage.CrashVector);
        }
        _counted = tally.GetCountedMembers(configuration.Votes, _rules);
        _currentPagesChanged = !_rules.Quorums.IsQuorum(configuration.Votes, _counted);
        for (var i = 0; i < _cursors.Length && _currentPagesChanged; i++)
        {
            if (_cursors[i] is not null && !_counted.Contains(i))
                _cursors[i] = new MemberCursor { NextPosition = Position };
        }
        return !_currentPagesChanged;
    }

    private ScannedKey? MergeKey(Key key)
    {
        _mergedCount++;
        var merge = new KeyMerge(_rules);
        foreach (var member in _counted)
        {
            if (_cursors[member]?.GetEntry(key) is { } entry)
                merge.Add(member, entry, _counted.Contains(member));
        }
        return merge.GetResult(key, configuration.Votes);
    }

    private bool IsInOrder(ScanResponse page)
    {
        var last = page.After;
        foreach (var entry in page.Entries)
        {
            var position = ScanPosition.ForKey(entry.Key, order, configuration.Shards);
            if (position <= last)
                return false;
            last = position;
        }
        var end = ScanPosition.End(configuration.Shards);
        var isValidEnd = order == ScanOrder.Leaf ? page.UpTo <= end : page.UpTo == end || page.UpTo is { Shard: 0, Leaf: 0 };
        return last <= page.UpTo && page.After < page.UpTo && isValidEnd;
    }

    private sealed class MemberCursor
    {
        public Queue<ScanResponse> Pages { get; } = new();

        public int Index { get; set; }

        public ScanPosition NextPosition { get; set; }

        public ScanResponse CurrentPage => Pages.Peek();

        public ScanPosition? Head { get; private set; }

        // Skips the keys up to the given position. A member that has rejoined the scan may send keys that were already merged.
        public void SkipTo(ScanPosition position, ScanOrder order, int shards)
        {
            if (Head > position)
                return;
            for (Head = null; Index < CurrentPage.Entries.Count; Index++)
            {
                Head = ScanPosition.ForKey(CurrentPage.Entries[Index].Key, order, shards);
                if (Head > position)
                    return;
                Head = null;
            }
        }

        public ScanEntry? GetEntry(Key key)
        {
            if (Head?.Key != key)
                return null;
            return CurrentPage.Entries[Index];
        }
    }
}
