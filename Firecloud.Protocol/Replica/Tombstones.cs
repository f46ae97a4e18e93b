namespace Firecloud.Protocol;

/// <summary>
/// Finds old tombstones that were not purged, for example because the shard owner changed or a purge message was lost.
/// </summary>
/// <remarks>
/// The batch size doubles as long as the reported tombstones are purged before the next scan. A mass deletion under load can
/// leave 100,000 tombstones behind, and a fixed batch size would take many minutes to remove them.
/// </remarks>
internal sealed class Tombstones
{
    /// <summary>The maximum batch size, as a multiple of the initial batch size.</summary>
    public const int Growth = 8;

    /// <summary>
    /// The maximum total size in bytes of the keys from one scan, because each owner receives its keys in a single message.
    /// </summary>
    public const int MostBytes = 128 << 10;

    private const long PauseMs = 1000;

    private readonly IRecordStore _store;
    private readonly int _first;
    private Dictionary<Key, EntryVersion> _before = [];
    private HashSet<Key> _found = [];
    private int _size;
    private long _nextMs;

    /// <summary>Initializes a scanner for the tombstones of a store.</summary>
    /// <param name="store">The replica's record store.</param>
    /// <param name="first">The maximum number of keys that the first scan returns.</param>
    public Tombstones(IRecordStore store, int first) => (_store, _first, _size) = (store, first, first);

    /// <summary>
    /// Returns the keys whose tombstones have not changed since the previous scan, or an empty list if the next scan is not due
    /// yet.
    /// </summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public IReadOnlyList<Key> Look(long nowMs)
    {
        if (nowMs < _nextMs)
            return [];
        _nextMs = nowMs + PauseMs;
        // Two batches are read, because a tombstone is reported only when two consecutive scans have seen it.
        var now = Seen(_store.Tombstones(2 * _size));
        List<Key> left =
        [
            .. now.Where(t => _before.TryGetValue(t.Key, out var version) && version == t.Value).Select(t => t.Key).Take(_size),
        ];
        var stayed = now.Keys.Count(_found.Contains);
        if (stayed * 2 > _found.Count)
            _size = _first;
        else if (_found.Count > 0)
            _size = Math.Min(2 * _size, Growth * _first);
        (_before, _found) = (now, [.. left]);
        return left;
    }

    private static Dictionary<Key, EntryVersion> Seen(IReadOnlyList<(int Shard, Key Key, EntryVersion Version)> tombstones)
    {
        var seen = new Dictionary<Key, EntryVersion>();
        var bytes = 0;
        foreach (var (_, key, version) in tombstones)
        {
            bytes += key.Length;
            if (bytes > MostBytes && seen.Count > 0)
                break;
            seen[key] = version;
        }
        return seen;
    }
}
