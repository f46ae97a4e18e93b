using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Finds old tombstones that were not purged, for example because the shard owner changed or a purge message was lost.
/// </summary>
/// <remarks>
/// The batch size doubles as long as the reported tombstones are purged before the next scan. A mass deletion under load can
/// leave 100,000 tombstones behind, and a fixed batch size would take many minutes to remove them.
/// </remarks>
internal sealed class TombstoneScanner
{
    /// <summary>The maximum batch size, as a multiple of the initial batch size.</summary>
    public const int MaxGrowthFactor = 8;

    /// <summary>
    /// The maximum total size in bytes of the keys that one scan returns. The keys for one shard owner must fit into a single
    /// message.
    /// </summary>
    public const int MaxKeyBytesPerScan = 128 << 10;

    private const long ScanIntervalMs = 1000;

    private readonly IRecordStore _store;
    private readonly int _initialBatchSize;
    private Dictionary<Key, RecordVersion> _previousScan = [];
    private HashSet<Key> _lastReported = [];
    private int _batchSize;
    private long _nextScanMs;

    /// <summary>Initializes a scanner for the tombstones of a store.</summary>
    /// <param name="store">The replica's record store.</param>
    /// <param name="initialBatchSize">The maximum number of keys that the first scan returns.</param>
    public TombstoneScanner(IRecordStore store, int initialBatchSize) =>
        (_store, _initialBatchSize, _batchSize) = (store, initialBatchSize, initialBatchSize);

    /// <summary>
    /// Returns the keys whose tombstones have not changed since the previous scan, or an empty list if the next scan is not due
    /// yet.
    /// </summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public IReadOnlyList<Key> FindOldTombstones(long nowMs)
    {
        if (nowMs < _nextScanMs)
            return [];
        _nextScanMs = nowMs + ScanIntervalMs;
        // Two batches are read, because a tombstone is reported only when two consecutive scans have seen it.
        var currentScan = ToSizeLimitedMap(_store.GetTombstones(2 * _batchSize));
        List<Key> unchanged =
        [
            .. currentScan
                .Where(t => _previousScan.TryGetValue(t.Key, out var version) && version == t.Value)
                .Select(t => t.Key)
                .Take(_batchSize),
        ];
        var stillPresentCount = currentScan.Keys.Count(_lastReported.Contains);
        if (stillPresentCount * 2 > _lastReported.Count)
            _batchSize = _initialBatchSize;
        else if (_lastReported.Count > 0)
            _batchSize = Math.Min(2 * _batchSize, MaxGrowthFactor * _initialBatchSize);
        (_previousScan, _lastReported) = (currentScan, [.. unchanged]);
        return unchanged;
    }

    private static Dictionary<Key, RecordVersion> ToSizeLimitedMap(
        IReadOnlyList<(int Shard, Key Key, RecordVersion Version)> tombstones
    )
    {
        var versions = new Dictionary<Key, RecordVersion>();
        var bytes = 0;
        foreach (var (_, key, version) in tombstones)
        {
            bytes += key.Length;
            if (bytes > MaxKeyBytesPerScan && versions.Count > 0)
                break;
            versions[key] = version;
        }
        return versions;
    }
}
