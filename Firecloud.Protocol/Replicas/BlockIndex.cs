using System.Runtime.InteropServices;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Summarizes intervals of a store. It remembers the summary of each block of records that it has read, and keeps it current, so
/// that a later summary reads only the records at its two ends.
/// </summary>
/// <param name="blockRecords">The number of records in a new block.</param>
/// <param name="maxBytes">The memory for all blocks. The default holds more than a million keys of 100 bytes.</param>
internal sealed class BlockIndex(int blockRecords = 128, int maxBytes = 2 << 20)
{
    // The replica cannot vote while it reads records, so one request adds only a little more than the longest page has.
    private const int MaxNewBlocks = 36;
    private const int MaxGrowthFactor = 4;
    private const int MinIdleWrites = 1 << 16;
    private const int BlockOverheadBytes = 144;

    // Each such amount of a long key, or of a large value that is loaded with its header, counts as another record.
    private const int LoadedBytesPerRecord = 4096;

    private readonly List<Block> _blocks = []; // The blocks are disjoint, and sorted by their keys.
    private long _bytes;
    private long _idleWrites;
    private int _newBlocks;

    /// <summary>Updates the block of a key. The store must call this method for every change of a record.</summary>
    public void OnReplaced(Key key, in RecordMetadata before, in RecordMetadata after)
    {
        if (_blocks.Count == 0)
            return;
        // By now, the updates since the last summary have cost as much as reading all blocks again.
        if (++_idleWrites > Math.Max(MinIdleWrites, (long)_blocks.Count * blockRecords))
        {
            KeepOnly([]);
            return;
        }
        var index = Find(key.Bytes);
        if (index == _blocks.Count || Compare(key.Span, _blocks[index].Start) < 0)
            return;
        var block = _blocks[index];
        var updated = block.Summary.Remove(Summarize(key, before))?.Add(Summarize(key, after));
        if (updated is { } summary && summary.Records <= MaxGrowthFactor * blockRecords)
        {
            block.Summary = summary;
            return;
        }
        _blocks.RemoveAt(index);
        _bytes -= block.SizeInBytes;
    }

    /// <summary>Summarizes disjoint intervals of the store.</summary>
    /// <returns>
    /// The summary, <see cref="RangeSummary.Unknown"/> if the intervals have too many records for the index, or null if this call
    /// has indexed only some of them.
    /// </returns>
    public RangeSummary? Summarize(IRecordStore store, IReadOnlyList<KeyInterval> parts)
    {
        _idleWrites = 0;
        _newBlocks = 0;
        if (_bytes > maxBytes)
            KeepOnly(parts);
        if (_bytes > maxBytes)
            return RangeSummary.Unknown;
        var total = default(RangeSummary);
        foreach (var part in parts)
        {
            if (Summarize(store, part) is not { } summary)
                return null;
            total = total.Add(summary);
        }
        return total;
    }

    private static RangeSummary Summarize(Key key, in RecordMetadata record) =>
        record.Exists
            ? RangeSummary.Of(key, record.Version, record.IsTombstone, record.IsUnaccepted || record.IsLocked, record.Expires)
            : default;

    private static RangeSummary Summarize(Key key, in StoredRecord stored)
    {
        var (record, isUnaccepted) = stored;
        return RangeSummary.Of(
            key,
            record.Version,
            record.IsTombstone,
            isUnaccepted || record.Lock is not null,
            record.ExpiresAt
        );
    }

    private static IEnumerable<(Key Key, StoredRecord Stored)> Read(IRecordStore store, KeyInterval interval) =>
        store.GetRange(interval, isReverse: false, int.MaxValue, RecordParts.Header);

    private static RangeSummary ReadEdge(IRecordStore store, KeyInterval edge) =>
        Read(store, edge).Aggregate(default(RangeSummary), (total, row) => total.Add(Summarize(row.Key, row.Stored)));

    private static int Compare(ReadOnlySpan<byte> left, ReadOnlySpan<byte> right) => left.SequenceCompareTo(right);

    private RangeSummary? Summarize(IRecordStore store, KeyInterval part)
    {
        var total = default(RangeSummary);
        var start = part.Start;
        for (var index = Find(start); part.Contains(start); index++)
        {
            var next =
                index < _blocks.Count && (part.End is null || Compare(_blocks[index].Start, part.End) < 0)
                    ? _blocks[index]
                    : null;
            if (next is null || Compare(start, next.Start) < 0)
            {
                if (ReadGap(store, new KeyInterval(start, next?.Start ?? part.End), next is not null, ref index) is not { } gap)
                    return null;
                total = total.Add(gap);
            }
            if (next is null)
                break;
            var isInside = Compare(start, next.Start) <= 0 && (part.End is null || Compare(next.End, part.End) <= 0);
            total = total.Add(isInside ? next.Summary : ReadEdge(store, part.Intersect(new KeyInterval(next.Start, next.End))!));
            start = next.End;
        }
        return total;
    }

    // Reads an interval that has no block, and inserts blocks at the index. Its last records form a block only if another one
    // follows, so that short reads leave no trace.
    private RangeSummary? ReadGap(IRecordStore store, KeyInterval gap, bool precedesBlock, ref int index)
    {
        if (_newBlocks >= MaxNewBlocks)
            return null;
        var total = default(RangeSummary);
        var current = default(RangeSummary);
        byte[] start = [.. gap.Start]; // The caller may reuse its array.
        var cost = 0;
        foreach (var (key, stored) in Read(store, gap))
        {
            if (cost >= blockRecords)
            {
                Insert(index++, new Block(start, key.Bytes) { Summary = current });
                if (++_newBlocks >= MaxNewBlocks)
                    return null;
                total = total.Add(current);
                current = default;
                start = key.Bytes;
                cost = 0;
            }
            current = current.Add(Summarize(key, stored));
            cost += 1 + (key.Length + (stored.Record.Value?.Length ?? 0)) / LoadedBytesPerRecord;
        }
        if (precedesBlock)
        {
            Insert(index++, new Block(start, gap.End!) { Summary = current });
            _newBlocks++;
        }
        return total.Add(current);
    }

    private void Insert(int index, Block block)
    {
        _blocks.Insert(index, block);
        _bytes += block.SizeInBytes;
    }

    private void KeepOnly(IReadOnlyList<KeyInterval> parts)
    {
        _blocks.RemoveAll(block => !parts.Any(part => part.Contains(block.Start)));
        _bytes = _blocks.Sum(block => block.SizeInBytes);
    }

    // Returns the index of the first block that ends after a key.
    private int Find(byte[] key) => ~CollectionsMarshal.AsSpan(_blocks).BinarySearch(new Position(key));

    // Equals no block, so that a search returns where it would be inserted.
    private readonly struct Position(byte[] key) : IComparable<Block>
    {
        public int CompareTo(Block? other) => Compare(key, other!.End) < 0 ? -1 : 1;
    }

    private sealed class Block(byte[] start, byte[] end)
    {
        public byte[] Start => start;

        public byte[] End => end;

        public RangeSummary Summary { get; set; }

        public long SizeInBytes => BlockOverheadBytes + end.Length;
    }
}
