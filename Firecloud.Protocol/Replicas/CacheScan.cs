using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>A cache entry that may be deleted.</summary>
/// <param name="Key">The key.</param>
/// <param name="Version">The version that the entry must still have.</param>
/// <param name="Bytes">The estimated space that the entry takes.</param>
internal readonly record struct EvictionCandidate(Key Key, RecordVersion Version, long Bytes);

/// <summary>Reads the cache entries of a store in the order of their expiration, in steps of bounded cost.</summary>
/// <param name="caches">The keys that hold caches.</param>
/// <param name="shards">The number of shards in the cluster.</param>
internal sealed class CacheScan(CacheKeys caches, int shards)
{
    /// <summary>The typical size of a page of a collection, in bytes.</summary>
    public const int PageBytes = 3000;

    private const int KeysPerStep = 512;
    private const int MaxValueBytesPerBatch = 1 << 20;
    private const int EntriesPerSample = 32;

    // The approximate size of a record's metadata and index entries.
    private const int OverheadBytes = 200;

    private (long At, Key Key)? _position;

    /// <summary>Gets a value indicating whether the last step has reached the key that expires last.</summary>
    public bool IsAtEnd { get; private set; }

    /// <summary>Gets the number of keys that were read, including those outside the caches.</summary>
    public long ReadKeys { get; private set; }

    /// <summary>Gets the estimated size of the entries that <see cref="MeasurePage"/> has read.</summary>
    public long EstimatedBytes { get; private set; }

    /// <summary>Adds the next entries to <see cref="EstimatedBytes"/>. Only a sample of their records is read.</summary>
    public void MeasurePage(IRecordStore store)
    {
        foreach (var keys in ReadPage(store).Chunk(EntriesPerSample))
            EstimatedBytes += keys.Length * GetBytes(keys[0], Read(store, keys[0]));
    }

    /// <summary>Returns the next entries that may be evicted. The list can be empty before the scan is at its end.</summary>
    /// <param name="store">The store.</param>
    /// <param name="wantedBytes">The total entry size at which the batch is complete.</param>
    public List<EvictionCandidate> TakeBatch(IRecordStore store, long wantedBytes)
    {
        List<EvictionCandidate> batch = [];
        var valueBytes = 0L;
        foreach (var key in ReadPage(store))
        {
            var record = Read(store, key);
            valueBytes += record.Value?.Length ?? 0;
            if (CacheKeys.IsEvictable(key, record))
            {
                batch.Add(new EvictionCandidate(key, record.VisibleVersion, GetBytes(key, record)));
                wantedBytes -= batch[^1].Bytes;
            }
            if (wantedBytes <= 0 || valueBytes >= MaxValueBytesPerBatch)
                break;
        }
        return batch;
    }

    private static long GetBytes(Key key, Record record) =>
        OverheadBytes + key.Length + TreeRoot.GetDataBytes(record.ValueKind, record.Value);

    private Record Read(IRecordStore store, Key key) => store.Get(key.Shard(shards), key).Record;

    private IEnumerable<Key> ReadPage(IRecordStore store)
    {
        var page = store.GetDueKeys(long.MaxValue, KeysPerStep, _position);
        IsAtEnd = false;
        foreach (var row in page)
        {
            _position = row;
            ReadKeys++;
            if (caches.Contains(row.Key.Span))
                yield return row.Key;
        }
        IsAtEnd = page.Count < KeysPerStep;
    }
}
