// The scan reads the index of expirations in passes. Each pass selects the entries whose last use is not after a cutoff, and
// samples the others. The oldest fifth of that sample defines the next cutoff, so the first pass only measures.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Protocol.Space;

/// <summary>A cache entry that may be deleted.</summary>
/// <param name="Key">The key.</param>
/// <param name="Version">The version that the entry must still have.</param>
/// <param name="Bytes">The estimated space that the entry takes.</param>
internal readonly record struct EvictionCandidate(Key Key, RecordVersion Version, long Bytes);

/// <summary>Finds the least recently used cache entries of a store, in steps of bounded cost.</summary>
/// <param name="caches">The keys that hold caches.</param>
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
    private (long At, Key Key)? _position;

    /// <summary>Gets a value indicating whether the last step has completed a pass.</summary>
    public bool IsAtEnd { get; private set; }

    /// <summary>Gets the number of keys that the current or just completed pass has read, including those of no cache.</summary>
    public long ReadKeys { get; private set; }

    /// <summary>Gets the estimated size of the entries that the last complete pass has retained.</summary>
    public long RetainedBytes { get; private set; }

    /// <summary>Returns the next entries to evict. The list can be empty before the pass is complete.</summary>
    /// <param name="store">The store.</param>
    /// <param name="wantedBytes">The total entry size at which the batch is complete.</param>
    public List<EvictionCandidate> TakeBatch(IRecordStore store, long wantedBytes)
    {
        ReadKeys = IsAtEnd ? 0 : ReadKeys;
        IsAtEnd = false;
        List<EvictionCandidate> batch = [];
        var valueBytes = 0L;
        var page = store.GetDueKeys(long.MaxValue, KeysPerStep, _position);
        foreach (var row in page)
        {
            if (wantedBytes <= 0 || valueBytes >= MaxValueBytesPerStep)
                return batch;
            _position = row;
            ReadKeys++;
            if (!caches.Contains(row.Key.Span))
                continue;
            var lastUseMs = recency.GetLastUseMs(row.Key);
            var isRetained = _cutoffMs is null || lastUseMs > _cutoffMs;
            if (isRetained && _retainedKeys++ % _keysPerSample != 0)
                continue;
            var record = store.Get(row.Key.Shard(shards), row.Key).Record;
            var bytes = SpacePolicy.GetOverheadBytes(row.Key) + TreeRoot.GetDataBytes(record.ValueKind, record.Value);
            valueBytes += record.Value?.Length ?? 0;
            if (isRetained)
                AddSample(lastUseMs, bytes);
            else if (CacheKeys.IsEvictable(row.Key, record))
            {
                batch.Add(new EvictionCandidate(row.Key, record.VisibleVersion, bytes));
                wantedBytes -= bytes;
            }
        }
        if (page.Count < KeysPerStep)
            CompletePass();
        return batch;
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
