using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Finds expired values that are still stored because no client has accessed them. The replica reports their keys to the shard
/// owners, which delete the values.
/// </summary>
/// <remarks>
/// Some keys stay due for a long time, such as those of a sealed shard. They must not hide the later keys, so a scan first takes
/// the keys that have never been reported, and fills the rest of its batch by cycling through all due keys.
/// </remarks>
/// <param name="store">The replica's record store.</param>
/// <param name="maxKeys">The maximum number of keys to return from one scan.</param>
internal sealed class ExpirationScanner(IRecordStore store, int maxKeys)
{
    /// <summary>
    /// The time in milliseconds that the scanner waits after a value expires before reporting it. The wait tolerates small clock
    /// differences and gives a client request the chance to delete the value first.
    /// </summary>
    public const long GraceMs = 1000;

    private const long ScanIntervalMs = 200;

    private long _nextScanMs;
    private (long At, Key Key)? _lastNew;
    private (long At, Key Key)? _lastRepeated;

    /// <summary>Returns the expired keys to report to their owners, or an empty list if the next scan is not due yet.</summary>
    /// <param name="configuration">The configuration, which determines the roles of the shards.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="wallMs">
    /// The replica's wall-clock time, in milliseconds since the Unix epoch. It is used only to find candidates. The shard owner's
    /// clock decides whether a value has expired.
    /// </param>
    public IReadOnlyList<Key> FindExpiredKeys(Configuration configuration, long nowMs, long wallMs)
    {
        if (nowMs < _nextScanMs)
            return [];
        _nextScanMs = nowMs + ScanIntervalMs;
        var untilMs = wallMs - GraceMs;
        if (_lastNew?.At > untilMs)
            _lastNew = null; // The clock has been set back.
        var fresh = store.GetExpiredKeys(untilMs, maxKeys, _lastNew);
        _lastNew = GetEnd(fresh) ?? _lastNew;
        var repeated = store.GetExpiredKeys(untilMs, maxKeys - fresh.Count, _lastRepeated);
        _lastRepeated = fresh.Count + repeated.Count < maxKeys ? null : GetEnd(repeated) ?? _lastRepeated;
        // A shard that is moving to another cell is read-only here, so its expired keys are reported only once.
        return fresh.Count + repeated.Count == 0 ? [] : [.. repeated.Where(IsServed).Union(fresh)];

        bool IsServed(Key key) =>
            configuration.GetRole(key.Shard(configuration.Shards)) is ShardRole.Serving or ShardRole.Importing;

        (long, Key)? GetEnd(IReadOnlyList<Key> keys) =>
            keys is [.., var last] ? (store.GetMetadata(last.Shard(configuration.Shards), last).Expires, last) : null;
    }
}
