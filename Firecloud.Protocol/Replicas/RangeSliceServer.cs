using System.IO.Hashing;
using System.Runtime.InteropServices;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Replicas;

/// <summary>Reads slices of a replica's records for range reads and streams.</summary>
internal static class RangeSliceServer
{
    /// <summary>
    /// The maximum number of records in a slice of a range. The replica cannot serve other requests while it reads the slice,
    /// which takes about a millisecond.
    /// </summary>
    public const int MaxEntries = 1024;

    // Slices that are ordered by Merkle tree leaf instead of by key are smaller, because each record costs an index seek and a
    // random read.
    private const int MaxLeafOrderEntries = 64;

    // The maximum number of value bytes that are loaded from the store for a keys-only slice.
    private const int MaxOmittedValueBytes = 1 << 20;
    private const int ShortSliceEntries = 32;
    private const int EntryOverheadBytes = 32;
    private const int KeyBatchSize = 32;

    // The slice size multiplier for record streams and bulk reads. Their slices can be larger, because those reads are throttled.
    private const int BulkSliceFactor = 3;

    // The maximum slice size. The transport drops any message that is more than 2 MiB larger than the maximum record size.
    private const int MaxSliceBytes = 1 << 20;

    // An observed slice is a whole page for its client, so it holds as much as the rounds of another page do together.
    private const int MaxObservedEntries = 4096;
    private const int ObservedSliceBytes = 192 << 10;

    /// <summary>Returns the slice size for bulk reads, given the slice size for ordinary reads, in bytes.</summary>
    public static int GetBulkSliceBytes(int maxBytes) => Math.Min(BulkSliceFactor * maxBytes, MaxSliceBytes);

    /// <summary>Reads the first records of an interval.</summary>
    /// <param name="store">The replica's record store.</param>
    /// <param name="configuration">The cluster configuration.</param>
    /// <param name="self">The replica's member index.</param>
    /// <param name="request">The request, which specifies the interval and whether to include values.</param>
    /// <param name="maxBytes">The approximate maximum size of the slice, in bytes.</param>
    /// <param name="rules">The protocol's safety rules.</param>
    /// <param name="marks">The marks of the commit log.</param>
    /// <param name="refilled">The keys that remain in the deleted ranges, or null if they are not known.</param>
    public static RangeSlice ReadSlice(
        IRecordStore store,
        Configuration configuration,
        int self,
        RangeSliceRequest request,
        int maxBytes,
        Rules rules,
        LogMarks marks,
        RefilledKeys? refilled = null
    )
    {
        maxBytes =
            request.IsObserved ? ObservedSliceBytes
            : request.Reader == SliceReader.Client ? Math.Min(maxBytes, MaxSliceBytes)
            : GetBulkSliceBytes(maxBytes);
        if (request.Content == RangeSliceContent.Records)
            return ReadRecords(store, configuration, self, request, maxBytes);
        if (request.Content is RangeSliceContent.Summary or RangeSliceContent.Unchanged)
            return DescribeParts(store, configuration, self, request, marks);
        var entries = new List<SliceEntry>();
        var maxEntries = request.InLeafOrder ? MaxLeafOrderEntries : MaxEntries;
        var maxRecords = Math.Clamp(request.MaxRecords, 1, request.IsObserved ? MaxObservedEntries : maxEntries);
        var keyBytes = 0;
        var valueBytes = 0;
        var loadedBytes = 0;
        var skipped = 0;
        Key? lastSkipped = null;
        var hasMore = false;
        var deleted = configuration.DeletedRanges;
        var withValues = request.Content == RangeSliceContent.Values;
        var parts = withValues ? RecordParts.HeaderAndValue : RecordParts.Header;
        // One additional record shows whether the slice is the last one, which saves the reader a round trip.
        var records = request.InLeafOrder
            ? ReadLeaves(store, request.Interval, configuration.Shards)
            : refilled?.Read(request.Interval, request.IsReverse)
                ?? store.GetRange(request.Interval, request.IsReverse, deleted.IsEmpty ? maxRecords + 1 : int.MaxValue, parts);
        var order = new RangeOrder(request.IsReverse, request.InLeafOrder, configuration.Shards);
        foreach (var (key, stored) in marks.AddTo(records, request.Interval, order))
        {
            var sliceBytes = keyBytes + (request.Content == RangeSliceContent.Keys ? 0 : valueBytes);
            hasMore = entries.Count == maxRecords || sliceBytes >= maxBytes || loadedBytes >= MaxOmittedValueBytes;
            hasMore |= skipped == maxEntries;
            if (hasMore)
                break;
            loadedBytes += (stored.Record.Value?.Length ?? 0) + (stored.Record.Previous?.Length ?? 0);
            lastSkipped = deleted.Covers(key, stored.Record.Version) ? key : null;
            if (lastSkipped is not null)
            {
                skipped++;
                continue;
            }
            // Most slices are either very short or full, so once a slice is no longer short, allocate the full capacity.
            if (entries.Count == ShortSliceEntries)
                entries.Capacity = maxRecords;
            entries.Add(CreateEntry(key, stored, withValues, configuration, rules));
            keyBytes += key.Length + EntryOverheadBytes;
            valueBytes += (stored.Record.Value?.Length ?? 0) + stored.UnreadBytes;
        }
        var slice = new RangeSlice(self, configuration.Epoch, request.Nonce, store.CrashVector, entries, hasMore)
        {
            Totals = store.Totals with { Locked = store.Totals.Locked + marks.Count },
            Databases = RangeRequest.IsForStatistics(request.Interval) ? CountDatabases(store, marks) : null,
            GapNumber = marks.GapNumber,
            LastSkipped = lastSkipped,
            Promises = request.WithPromises ? HashPromises(store, configuration) : null,
        };
        if (request.IsObserved)
            store.Observations.Start(request.Nonce, [request.Interval.Through(slice.End, request.IsReverse)]);
        return slice;
    }

    private static RangeSlice DescribeParts(
        IRecordStore store,
        Configuration configuration,
        int self,
        RangeSliceRequest request,
        LogMarks marks
    )
    {
        var slice = new RangeSlice(self, configuration.Epoch, request.Nonce, store.CrashVector, [], HasMore: false)
        {
            GapNumber = marks.GapNumber,
        };
        var hasLoggedWrite = marks.Count > 0 && marks.Keys.Any(key => KeyInterval.AnyContains(request.Parts, key));
        if (request.Content == RangeSliceContent.Unchanged)
            return slice with { IsSame = store.Observations.End(request.Nonce) && !hasLoggedWrite };
        var summary = hasLoggedWrite ? RangeSummary.Unknown : store.Blocks.Summarize(store, request.Parts);
        if (request.IsObserved)
            store.Observations.Start(request.Nonce, request.Parts);
        return slice with { Summary = summary };
    }

    private static KeyTotals[] CountDatabases(IRecordStore store, LogMarks marks)
    {
        var totals = store.Databases.Divide(store.Totals);
        foreach (var key in marks.Keys.Where(key => !ReservedKeys.Contains(key)))
        {
            ref var database = ref totals[DatabaseKeys.GetNumber(key.Span)];
            database = database with { Locked = database.Locked + 1 };
        }
        return totals;
    }

    private static ulong HashPromises(IRecordStore store, Configuration configuration)
    {
        var hash = 0UL;
        for (var shard = 0; shard < configuration.Shards; shard++)
        {
            if (!configuration.Placement.Opens(shard))
                continue;
            var promised = store.GetPromised(shard);
            ReadOnlySpan<ulong> fields = [promised.Epoch, promised.Round, (ulong)promised.Node, promised.Boot];
            hash = XxHash3.HashToUInt64(MemoryMarshal.AsBytes(fields), (long)hash);
        }
        return hash;
    }

    private static RangeSlice ReadRecords(
        IRecordStore store,
        Configuration configuration,
        int self,
        RangeSliceRequest request,
        long maxBytes
    )
    {
        var maxRecords = Math.Clamp(request.MaxRecords, 1, MaxEntries);
        // Raise the limits by a quarter, so that this slice covers the same keys as the slice that it is compared with, even if
        // this member has a few more records.
        if (request.LeadHash is not null)
        {
            maxRecords = maxRecords + maxRecords / 4;
            maxBytes = maxBytes + maxBytes / 4;
        }
        var entries = new List<SliceEntry>();
        var skipped = 0;
        Key? lastSkipped = null;
        var bytes = 0L;
        var hasMore = false;
        foreach (var (key, stored) in store.GetRange(request.Interval, request.IsReverse, maxRecords))
        {
            var isDeleted = configuration.DeletedRanges.Covers(key, stored.Record.Version);
            lastSkipped = isDeleted || request.SkippedShards.Contains(key, configuration.Shards) ? key : null;
            if (lastSkipped is null)
                entries.Add(SliceEntry.FromRecord(key, stored));
            else
                skipped++;
            bytes += key.Length + stored.Record.SizeInBytes;
            if (entries.Count + skipped < maxRecords && bytes < maxBytes)
                continue;
            hasMore = request.Interval.After(key.Span, request.IsReverse) is not null;
            break;
        }
        var hash = SliceHash.Compute(entries);
        var isSame = !hasMore && hash == request.LeadHash;
        return new RangeSlice(self, configuration.Epoch, request.Nonce, store.CrashVector, isSame ? [] : entries, hasMore)
        {
            Totals = store.Totals,
            StoredRecords = store.Count,
            Hash = hash,
            IsSame = isSame,
            SkippedRecords = skipped,
            LastSkipped = lastSkipped,
        };
    }

    // Fetches keys in small batches to bound memory usage, because a malicious client can craft many keys that hash to the same
    // Merkle tree leaf. Records that hold B-tree pages are skipped, but the first one in each Merkle tree leaf is returned, so
    // that the cost of skipping counts toward the record limit.
    private static IEnumerable<(Key Key, StoredRecord Stored)> ReadLeaves(IRecordStore store, KeyInterval interval, int shards)
    {
        var (leaf, end) = LeafOrder.GetLeaves(interval, shards);
        var after = LeafOrder.GetPrecedingKey(interval);
        if (LeafOrder.GetFirstKey(interval) is { } first)
        {
            after = first;
            if (store.Get(first.Shard(shards), first) is { Record.Exists: true } stored)
                yield return (first, stored);
        }
        while (leaf < end)
        {
            var shard = LeafOrder.GetShard(leaf);
            var keys = store.GetKeys(shard, (int)(leaf % MerkleTree.LeafCount), after, KeyBatchSize);
            foreach (var key in keys)
            {
                var isSkipped = IsTreePage(after) && IsTreePage(key);
                if (!isSkipped && interval.Contains(LeafOrder.GetPosition(key, shards)))
                    yield return (key, store.Get(shard, key));
                after = key;
            }
            if (keys.Count < KeyBatchSize)
            {
                leaf++;
                after = null;
            }
            else if (IsTreePage(after))
            {
                after = new Key(PageKeys.Interval.End!);
            }
        }

        static bool IsTreePage(Key? key) => key is { } known && PageKeys.Contains(known.Span);
    }

    private static SliceEntry CreateEntry(
        Key key,
        in StoredRecord stored,
        bool withValue,
        Configuration configuration,
        Rules rules
    )
    {
        var record = stored.Record;
        var hasMoved =
            configuration.Placement.HasOtherCells
            && rules.Moves.IsUndecidedInSlice(configuration.GetRole(key.Shard(configuration.Shards)), record);
        // The value of a locked or moved record may be outdated. The flag makes the reader fetch the key separately.
        var isUndecided = stored.IsUnaccepted || hasMoved || rules.Transactions.IsUndecidedInSlice(record);
        return new SliceEntry(
            key,
            record.Version,
            record.Modified,
            isUndecided,
            record.IsTombstone,
            record.ExpiresAt,
            withValue ? record.Value : null
        )
        {
            LeaseMs = record.LeaseMs,
            ValueKind = record.ValueKind,
        };
    }
}
