using System.IO.Hashing;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Ranges;

/// <summary>The pages that a snapshot has listed of one interval, and their correction by the owners' changes.</summary>
/// <param name="request">The request for the interval.</param>
/// <param name="scope">The keys that the client may read.</param>
/// <param name="seed">The secret seed of the hashes that stand for counted keys.</param>
internal sealed class ListedRange(RangeRequest request, RangeScope scope, long seed)
{
    /// <summary>The memory that an entry takes in addition to its key and its value, in bytes.</summary>
    public const int EntryOverheadBytes = 128;

    private readonly List<RangeEntry> _entries = [];
    private readonly List<ulong[]> _hashes = [];
    private long _missingCount;

    public RangeRequest Request => request;

    /// <summary>Gets the part of the interval that has not been listed, or null.</summary>
    public KeyInterval? Unlisted { get; private set; } = request.Interval;

    /// <summary>Gets the part of the interval that has been listed, or null.</summary>
    public KeyInterval? Listed => Unlisted is null ? request.Interval : request.Interval.After(Unlisted, !request.IsReverse);

    /// <summary>Gets the number of further keys to list, which is 0 if the request is satisfied.</summary>
    public int WantedCount =>
        Unlisted is null ? 0
        : request.IsOnlyCount ? int.MaxValue
        : (int)Math.Clamp(request.Limit + _missingCount - ListedCount, 0, int.MaxValue);

    public long ListedCount { get; private set; }

    public long SizeInBytes { get; private set; }

    public static long GetSize(Key key, byte[]? value) => EntryOverheadBytes + key.Length + (value?.Length ?? 0);

    public void Add(RangeResponse page)
    {
        Unlisted = page.Remaining;
        ListedCount += page.Entries.Count;
        if (request.IsOnlyCount)
        {
            _hashes.Add([.. page.Entries.Select(entry => Hash(entry.Key))]);
            SizeInBytes += sizeof(ulong) * page.Entries.Count;
            return;
        }
        _entries.AddRange(page.Entries);
        SizeInBytes += page.Entries.Sum(entry => GetSize(entry.Key, entry.Value));
    }

    /// <summary>
    /// Returns the listed keys as they are after the changes. If deletes have left too few, more become wanted.
    /// </summary>
    /// <param name="changes">The latest state of every key that has changed since the marks were opened.</param>
    /// <param name="maxBytes">The size after which the response omits further entries.</param>
    public RangeResponse Apply(Dictionary<Key, RangeEntry?> changes, long maxBytes)
    {
        var listed = Listed;
        var own = changes.Where(change => listed?.Contains(change.Key.Span) == true && scope.Contains(change.Key)).ToList();
        if (request.IsOnlyCount)
        {
            var changed = own.Select(change => Hash(change.Key)).ToHashSet();
            var replaced = changed.Count == 0 ? 0 : _hashes.Sum(page => (long)page.Count(changed.Contains));
            var count = ListedCount - replaced + own.Count(change => change.Value is not null);
            return new RangeResponse([], Unlisted) { IsSnapshot = true, Omitted = count };
        }
        if (own.Count == 0)
            return new RangeResponse(_entries, Unlisted) { IsSnapshot = true };
        var order = new RangeOrder(request.IsReverse, IsByLeaf: false, Shards: 0);
        var current = order.Overlay(
            _entries.Select(entry => (entry.Key, (RangeEntry?)entry)),
            own.Select(change => (change.Key, change.Value))
        );
        List<RangeEntry> entries = [];
        foreach (var entry in current.Select(item => item.Value).OfType<RangeEntry>())
        {
            if (entries.Count == request.Limit || maxBytes <= 0)
                return new RangeResponse(entries, order.After(request.Interval, entries[^1].Key)) { IsSnapshot = true };
            entries.Add(request.WithValues ? entry : entry with { Value = null });
            maxBytes -= RangeRead.GetSize(entries[^1]);
        }
        _missingCount = Math.Max(_missingCount, 2 * (ListedCount - entries.Count));
        return new RangeResponse(entries, Unlisted) { IsSnapshot = true };
    }

    private ulong Hash(Key key) => XxHash3.HashToUInt64(key.Span, seed);
}
