using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Replicas;

/// <summary>Reads pages of a replica's records for a full scan or a range read. No state is kept between pages.</summary>
internal static class ScanServer
{
    /// <summary>
    /// The maximum number of records in a page of a range. The replica cannot serve other requests while it reads the page, which
    /// takes about a millisecond.
    /// </summary>
    public const int MaxRangeEntries = 1024;

    private const int MaxKeyOrderEntries = 256;

    // A page in leaf order is smaller, because each record costs a seek in the index and a random read.
    private const int MaxLeafOrderEntries = 64;

    // The maximum size of the values that are read for a range page that does not include them.
    private const int MaxOmittedValueBytes = 1 << 20;
    private const int ShortPageEntries = 32;
    private const int EntryOverheadBytes = 32;
    private const int MaxLeaves = 4096;
    private const int KeyBatchSize = 32;

    /// <summary>
    /// Reads the page of records that follows the requested position. The hosting actor must sync the store before it sends the
    /// response.
    /// </summary>
    /// <param name="store">The replica's record store.</param>
    /// <param name="configuration">The cluster configuration.</param>
    /// <param name="self">The replica's member index.</param>
    /// <param name="request">The request, which specifies the order, the start position and whether to include values.</param>
    /// <param name="maxBytes">The approximate maximum number of bytes to read for the page.</param>
    /// <param name="rules">The protocol's safety rules, or null for the standard rules.</param>
    public static ScanResponse ReadPage(
        IRecordStore store,
        Configuration configuration,
        int self,
        ScanRequest request,
        int maxBytes,
        Rules? rules = null
    )
    {
        var (entries, bytes, shards) = (new List<ScanEntry>(), 0, configuration.Shards);
        var maxEntries = request.Order == ScanOrder.Key ? MaxKeyOrderEntries : MaxLeafOrderEntries;
        var upTo = request.Order == ScanOrder.Key ? ReadInKeyOrder() : ReadInLeafOrder();
        return new ScanResponse(self, configuration.Epoch, request.Nonce, store.CrashVector, request.After, upTo, entries)
        {
            RecordCount = store.Count,
        };

        ScanPosition ReadInKeyOrder()
        {
            var interval = request.After.Key is { } last ? KeyInterval.All.After(last.Span, isReverse: false)! : KeyInterval.All;
            foreach (var (key, stored) in store.GetRange(interval, isReverse: false, MaxKeyOrderEntries))
            {
                Add(key, stored);
                if (IsFull())
                    return ScanPosition.ForKey(key, ScanOrder.Key, shards);
            }
            return ScanPosition.End(shards);
        }

        ScanPosition ReadInLeafOrder()
        {
            var position = request.After;
            for (var leaves = 0; position.Shard < shards && leaves < MaxLeaves; leaves++)
            {
                foreach (var key in KeysAfter(store, position))
                {
                    if (IsFull())
                        return position;
                    Add(key, store.Get(position.Shard, key));
                    position = position with { Key = key };
                }
                position = position.NextLeaf();
            }
            return position;
        }

        void Add(Key key, in StoredRecord stored)
        {
            entries.Add(CreateEntry(key, stored, request.WithValues, configuration, rules ?? Rules.Protocol));
            // Count the value even if the response omits it, so that the page's byte limit also bounds the data read.
            bytes += Batching.SizeOf(key, stored.Record);
        }

        bool IsFull() => entries.Count >= maxEntries || bytes >= maxBytes;
    }

    /// <summary>Reads the first records of an interval in key order.</summary>
    /// <param name="store">The replica's record store.</param>
    /// <param name="configuration">The cluster configuration.</param>
    /// <param name="self">The replica's member index.</param>
    /// <param name="request">The request, which specifies the interval and whether to include values.</param>
    /// <param name="maxBytes">The approximate maximum size of the page, in bytes.</param>
    /// <param name="rules">The protocol's safety rules, or null for the standard rules.</param>
    public static RangePage ReadPage(
        IRecordStore store,
        Configuration configuration,
        int self,
        RangePageRequest request,
        int maxBytes,
        Rules? rules = null
    )
    {
        var (entries, maxRecords) = (new List<ScanEntry>(), Math.Clamp(request.MaxRecords, 1, MaxRangeEntries));
        var (keyBytes, valueBytes, hasMore) = (0, 0, false);
        // One additional record shows whether the page is the last one, which saves the reader a round trip.
        foreach (var (key, stored) in store.GetRange(request.Interval, request.IsReverse, maxRecords + 1))
        {
            var pageBytes = keyBytes + (request.Content == RangePageContent.Keys ? 0 : valueBytes);
            hasMore = entries.Count == maxRecords || pageBytes >= maxBytes || valueBytes >= MaxOmittedValueBytes;
            if (hasMore)
                break;
            // Most pages are either very short or full, so the list grows in one step.
            if (entries.Count == ShortPageEntries)
                entries.Capacity = maxRecords;
            entries.Add(
                CreateEntry(key, stored, request.Content == RangePageContent.Values, configuration, rules ?? Rules.Protocol)
            );
            keyBytes += key.Length + EntryOverheadBytes;
            valueBytes += (stored.Record.Value?.Length ?? 0) + (stored.Record.Previous?.Length ?? 0);
        }
        return new RangePage(self, configuration.Epoch, request.Nonce, store.CrashVector, entries, hasMore)
        {
            Totals = store.Totals,
        };
    }

    // Fetches keys in small batches to bound memory usage, because a malicious client can craft many keys that hash to the same
    // Merkle tree leaf.
    private static IEnumerable<Key> KeysAfter(IRecordStore store, ScanPosition position)
    {
        while (true)
        {
            var keys = store.GetKeys(position.Shard, position.Leaf, position.Key, KeyBatchSize);
            foreach (var key in keys)
                yield return key;
            if (keys.Count < KeyBatchSize)
                yield break;
            position = position with { Key = keys[^1] };
        }
    }

    private static ScanEntry CreateEntry(
        Key key,
        in StoredRecord stored,
        bool withValue,
        Configuration configuration,
        Rules rules
    )
    {
        var record = stored.Record;
        var hasMoved = rules.Moves.IsUndecidedInPage(configuration.GetRole(key.Shard(configuration.Shards)), record);
        return new ScanEntry(
            key,
            record.Version,
            record.Modified,
            // The value of a locked or moved record may be outdated. Marking it as unaccepted makes the reader use a get.
            stored.IsUnaccepted
                || hasMoved
                || rules.Transactions.IsUndecidedInPage(record),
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
