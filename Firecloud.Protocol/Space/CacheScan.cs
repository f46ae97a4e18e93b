// Approximates LRU eviction with repeated passes over an index of keys. Each pass selects the entries that were last accessed
// at or before a cutoff time, and samples the access times of the remaining entries. The 20th percentile of that sample becomes
// the next cutoff. The first pass has no cutoff, so it only samples.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Protocol.Space;

/// <summary>A cache entry that has been selected for eviction.</summary>
/// <param name="Key">The key.</param>
/// <param name="Version">The expected version. The entry is evicted only if it still has this version.</param>
/// <param name="Bytes">The estimated size of the entry in the store, in bytes.</param>
internal readonly record struct EvictionCandidate(Key Key, RecordVersion Version, long Bytes);

/// <summary>Scans a store incrementally to find the least recently used cache entries.</summary>
/// <param name="caches">The keys that are treated as cache entries.</param>
/// <param name="recency">The times at which the entries were last used.</param>
/// <param name="shards">The number of shards in the cluster.</param>
internal sealed class CacheScan(CacheKeys caches, RecencyTable recency, int shards)
{
    private const int KeysPerStep = 512;
    private const int MaxValueBytesPerStep = 1 << 20;
    private const int MaxSamples = 256;
    private const int PassesPerTurnover = 5;

    private List<(long LastUseMs, long Bytes)> _samples = [];
    private int _keysPerSample = 1;
    private long _retainedKeys;
    private long? _cutoffMs;

    // The last row that was read. Its order is an expiration time, or the number of a leaf among the leaves of all shards.
    private (long Order, Key Key)? _position;

    /// <summary>Gets a value indicating whether the most recent batch completed a full pass over the store.</summary>
    public bool IsAtEnd { get; private set; }

    /// <summary>
    /// Gets the number of keys read by the current or just completed scan pass, including keys that are not cache entries.
    /// </summary>
    public long ReadKeys { get; private set; }

    /// <summary>
    /// Gets the estimated total size of the cache entries that the last complete scan pass did not select for eviction, in bytes.
    /// </summary>
    public long RetainedBytes { get; private set; }

    /// <summary>
    /// Returns the next batch of entries to evict. An empty batch does not mean that the scan pass is complete.
    /// </summary>
    /// <param name="store">The store.</param>
    /// <param name="wantedBytes">The number of bytes to free. The batch ends when its entries reach this total size.</param>
    public List<EvictionCandidate> TakeBatch(IRecordStore store, long wantedBytes)
    {
        if (IsAtEnd)
            ReadKeys = 0;
        IsAtEnd = false;
        List<EvictionCandidate> batch = [];
        var valueBytes = 0L;
        var rows = 0;
        var page = caches.AllKeys is null
            ? store.GetDueKeys(long.MaxValue, KeysPerStep, _position)
            : GetAllKeys(store, _position);
        foreach (var row in page)
        {
            if (wantedBytes <= 0 || valueBytes >= MaxValueBytesPerStep)
                return batch;
            _position = row;
            rows++;
            ReadKeys++;
            if (!caches.Contains(row.Key.Span))
                continue;
            var lastUseMs = recency.GetLastUseMs(row.Key);
            var isRetained = _cutoffMs is null || lastUseMs > _cutoffMs;
            if (isRetained && _retainedKeys++ % _keysPerSample != 0)
                continue;
            var record = store.Get(row.Key.Shard(shards), row.Key).Record;
            valueBytes += record.Value?.Length ?? 0;
            if (!caches.IsEntry(row.Key, record))
                continue;
            var bytes = SpacePolicy.GetOverheadBytes(row.Key) + TreeRoot.GetDataBytes(record.ValueKind, record.Value);
            if (isRetained)
                AddSample(lastUseMs, bytes);
            else if (CacheKeys.IsEvictable(row.Key, record))
            {
                batch.Add(new EvictionCandidate(row.Key, record.VisibleVersion, bytes));
                wantedBytes -= bytes;
            }
        }
        if (rows < KeysPerStep)
            CompletePass();
        return batch;
    }

    // Reads the next page from the index of the Merkle tree leaves. A range read of a cache's prefix would load every value.
    private IEnumerable<(long At, Key Key)> GetAllKeys(IRecordStore store, (long Order, Key Key)? position)
    {
        var remaining = KeysPerStep;
        var after = position?.Key;
        for (var order = (int)(position?.Order ?? 0); order < shards * MerkleTree.LeafCount && remaining > 0; order++)
        {
            var (shard, leaf) = Math.DivRem(order, MerkleTree.LeafCount);
            var keys = store.GetCount(shard, leaf) == 0 ? [] : store.GetKeys(shard, leaf, after, remaining);
            foreach (var key in keys)
                yield return (order, key);
            remaining -= keys.Count;
            after = null;
        }
    }

    private void AddSample(long lastUseMs, long bytes)
    {
        _samples.Add((lastUseMs, bytes));
        if (_samples.Count < MaxSamples)
            return;
        _samples = [.. _samples.Where((_, index) => index % 2 == 0)];
        _keysPerSample *= 2;
    }

    private void CompletePass()
    {
        _samples.Sort();
        if (_samples.Count > 0)
            _cutoffMs = _samples[_samples.Count / PassesPerTurnover].LastUseMs;
        RetainedBytes = _samples.Sum(sample => sample.Bytes) * _keysPerSample;
        _samples.Clear();
        _keysPerSample = 1;
        _retainedKeys = 0;
        _position = null;
        IsAtEnd = true;
    }
}
