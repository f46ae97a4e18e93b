using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Finds expired values that are still stored because no client has accessed them. The replica reports their keys to the shard
/// owners, which delete the values.
/// </summary>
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

    /// <summary>Returns the expired keys to report to their owners, or an empty list if the next scan is not due yet.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="wallMs">
    /// The replica's wall-clock time, in milliseconds since the Unix epoch. It is used only to find candidates. The shard owner's
    /// clock decides whether a value has expired.
    /// </param>
    public IReadOnlyList<Key> FindExpiredKeys(long nowMs, long wallMs)
    {
        if (nowMs < _nextScanMs)
            return [];
        _nextScanMs = nowMs + ScanIntervalMs;
        return store.GetExpiredKeys(wallMs - GraceMs, maxKeys);
    }
}
