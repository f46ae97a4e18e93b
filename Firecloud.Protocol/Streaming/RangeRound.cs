using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Streaming;

/// <summary>Collects one slice from each member of a quorum and merges the slices, for a range read or a stream.</summary>
/// <param name="request">The request that the members receive.</param>
/// <param name="configuration">The cluster configuration.</param>
/// <param name="rules">The protocol rules.</param>
internal sealed class RangeRound(RangeSliceRequest request, Configuration configuration, Rules rules)
{
    // Writes in flight rarely explain a larger difference, and nothing shows which of the replicas is behind.
    private const int MaxCountDifference = 1024;

    private readonly RangeSlice?[] _slices = new RangeSlice?[configuration.Members.Count];
    private readonly RangeOrder _order = new(request.IsReverse, request.InLeafOrder, configuration.Shards);
    private Tally _tally;

    public RangeSliceRequest Request => request;

    public Configuration Configuration => configuration;

    /// <summary>Gets or sets the time at which the request was first sent, on a monotonic clock in milliseconds.</summary>
    public long StartedMs { get; set; }

    /// <summary>Gets or sets the time at which the request is sent to all members whose slices are missing.</summary>
    public long RetryAtMs { get; set; }

    /// <summary>Gets the last <see cref="RangeSlice.GapNumber"/> that the reader had from each member at the start.</summary>
    public ulong[] GapNumbers { get; init; } = [];

    /// <summary>Gets or sets the members that were chosen to receive the request.</summary>
    public MemberSet Selected { get; set; }

    /// <summary>
    /// Gets or sets the additional members that were queried because the first responses showed no quorum for many keys. The
    /// round waits for them until <see cref="RetryAtMs"/>.
    /// </summary>
    public MemberSet Consulted { get; set; }

    /// <summary>Gets the members that have returned a valid slice.</summary>
    public MemberSet Responded => _tally.Responded;

    /// <summary>
    /// Gets the members whose responses count towards a quorum, which excludes any that have since lost their state.
    /// </summary>
    public MemberSet Counted { get; private set; }

    public bool HasQuorum => rules.Quorums.IsQuorum(configuration.Votes, Counted);

    /// <summary>Adds a member's slice, or returns false if the slice is malformed or from another epoch.</summary>
    public bool Add(RangeSlice slice)
    {
        if (!rules.Reconfiguration.IsSameEpoch(slice.Epoch, configuration.Epoch) || !IsWellFormed(slice))
            return false;
        _slices[slice.From] = slice;
        _tally.Add(slice.From, slice.CrashVector);
        Counted = _tally.GetCountedMembers(configuration.Votes, rules);
        return true;
    }

    public RangeSlice[] GetCountedSlices() => [.. Counted.Select(member => _slices[member]!)];

    /// <summary>Returns the members that reported the given list of entries and count towards a quorum.</summary>
    public MemberSet GetSendersOf(IReadOnlyList<SliceEntry> entries)
    {
        var senders = MemberSet.Empty;
        foreach (var member in Counted)
        {
            if (_slices[member]!.Entries == entries && !_slices[member]!.HasMore)
                senders = senders.With(member);
        }
        return senders;
    }

    /// <summary>Merges the slices, and omits the keys that are known to be deleted. The slices must form a quorum.</summary>
    /// <returns>The keys in read order, and the last key that all slices cover, or null if no slice is incomplete.</returns>
    public (List<MergedKey> Keys, Key? Last) Merge() =>
        Merge<MergedKey>((merge, key) => merge.GetResult(key, configuration.Votes));

    /// <summary>Merges slices of whole records, including the tombstones.</summary>
    /// <inheritdoc cref="Merge()" path="/returns"/>
    public (List<StreamedRecord> Records, Key? Last) MergeRecords() =>
        Merge<StreamedRecord>((merge, key) => merge.GetRecord(key, configuration.Votes));

    /// <summary>Returns the statistics of the cell. The slices must form a quorum.</summary>
    public RangeStatistics GetStatistics()
    {
        KeyTotals[] totals = [.. Counted.Select(member => _slices[member]!.Totals)];
        var isCurrent = totals[0].Locked == 0 && Array.TrueForAll(totals, other => other == totals[0]);
        // Use the highest count, because a lagging replica has usually missed more new keys than deletes.
        var largest = totals.MaxBy(other => other.Keys);
        return new RangeStatistics(configuration.Epoch, configuration.Epoch, largest.Keys, largest.Expiring, isCurrent)
        {
            HasDuplicates =
                configuration.Placement.Map.IsMoving(configuration.Placement.Cell)
                || Counted.Any(member => _slices[member]!.IsErasing),
            Databases = GetDatabaseSizes(isCurrent),
        };
    }

    private DatabaseSize[]? GetDatabaseSizes(bool areAllCurrent)
    {
        KeyTotals[][] members = [.. Counted.Select(member => _slices[member]!.Databases).OfType<KeyTotals[]>()];
        var isErasing = Counted.Any(member => _slices[member]!.IsErasing);
        var exact = DatabaseKeys.Numbers.Where(database => !HasDuplicates(database));
        return members is [] || exact.Any(IsLagging) ? null : [.. DatabaseKeys.Numbers.Select(GetSize)];

        bool HasDuplicates(int database) =>
            configuration.Placement.Map.IsMoving(configuration.Placement.Cell)
            || (isErasing && (configuration.Placement.HasOtherCells || configuration.DeletedRanges.Affects(database)));

        bool IsLagging(int database) =>
            members.Max(totals => totals[database].Keys) - members.Min(totals => totals[database].Keys) > MaxCountDifference;

        DatabaseSize GetSize(int database)
        {
            var largest = members.Select(totals => totals[database]).MaxBy(totals => totals.Keys);
            var isCurrent = largest.Locked == 0 && members.Count(totals => totals[database] == largest) == Counted.Count;
            return new DatabaseSize(largest.Keys, largest.Expiring, isCurrent || areAllCurrent)
            {
                HasDuplicates = HasDuplicates(database),
            };
        }
    }

    private (List<T> Keys, Key? Last) Merge<T>(Func<KeyMerge, Key, T?> getResult)
        where T : struct
    {
        var members = Counted;
        Key? last = null;
        var capacity = 0;
        foreach (var member in members)
        {
            capacity = Math.Max(capacity, _slices[member]!.Entries.Count);
            if (_slices[member]!.End is { } end && EndsEarlier(end, last))
                last = end;
        }
        var keys = new List<T>(capacity);
        Cursor[] cursors =
        [
            .. members.GroupBy(member => _slices[member]!.Entries, (entries, senders) => new Cursor(entries, [.. senders])),
        ];
        while (GetFirst(cursors) is { } first && !(last is { } bound && Precedes(bound, first.Key)))
        {
            var merge = new KeyMerge(rules);
            foreach (var cursor in cursors)
            {
                if (cursor.Current is not { } entry || !(ReferenceEquals(entry, first) || entry.Key == first.Key))
                    continue;
                merge.Add(entry, cursor.Senders);
                cursor.MoveNext();
            }
            if (getResult(merge, first.Key) is { } merged)
                keys.Add(merged);
        }
        return (keys, last);
    }

    // The merge stops at the slice that ends first, because later keys may not have been reported by a full quorum.
    private bool EndsEarlier(Key end, Key? last) => last is not { } other || Precedes(end, other);

    private SliceEntry? GetFirst(Cursor[] cursors)
    {
        SliceEntry? first = null;
        foreach (var cursor in cursors)
        {
            if (cursor.Current is { } entry && (first is null || Precedes(entry.Key, first.Key)))
                first = entry;
        }
        return first;
    }

    private bool Precedes(Key left, Key right) => _order.Compare(left, right) < 0;

    private bool IsWellFormed(RangeSlice slice)
    {
        var entries = slice.Entries;
        if (slice.From >= _slices.Length || slice.Hash.HasValue != (request.Content == RangeSliceContent.Records))
            return false;
        if (slice.HasMore && !(slice.End is { } end && _order.Contains(request.Interval, end)))
            return false;
        // A slice that only confirms the hash of the round's first slice shares its entries, which were already validated.
        if (entries.Count == 0 || (slice.IsSame && request.LeadHash is not null))
            return true;
        for (var i = 1; i < entries.Count; i++)
        {
            if (!Precedes(entries[i - 1].Key, entries[i].Key))
                return false;
        }
        return _order.Contains(request.Interval, entries[0].Key) && _order.Contains(request.Interval, entries[^1].Key);
    }

    // A position in the entries that one or more members have reported.
    private sealed class Cursor(IReadOnlyList<SliceEntry> entries, MemberSet senders)
    {
        private int _index;

        public MemberSet Senders => senders;

        public SliceEntry? Current { get; private set; } = entries.Count > 0 ? entries[0] : null;

        public void MoveNext() => Current = ++_index < entries.Count ? entries[_index] : null;
    }
}
