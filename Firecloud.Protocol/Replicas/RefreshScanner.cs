using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>Collects the keys that a replica asks the shard owners to purge, expire or rewrite.</summary>
/// <param name="store">The replica's record store.</param>
/// <param name="self">The replica's member index.</param>
/// <param name="keysPerScan">The initial maximum number of keys that one scan of the store returns.</param>
internal sealed class RefreshScanner(IRecordStore store, int self, int keysPerScan)
{
    private readonly TombstoneScanner _tombstones = new(store, keysPerScan);
    private readonly ExpirationScanner _expirations = new(store, keysPerScan);

    /// <summary>
    /// Runs the scans that are due. Returns a request that lists the keys for the shard owners to purge, expire or rewrite, or
    /// null if there are none.
    /// </summary>
    /// <param name="configuration">The installed configuration.</param>
    /// <param name="tooOld">The keys whose records anti-entropy did not copy, because they may predate a purge.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="wallMs">The node's wall-clock time, in milliseconds since the Unix epoch.</param>
    public RefreshRequest? Scan(Configuration configuration, IReadOnlyCollection<Key> tooOld, long nowMs, long wallMs)
    {
        var tombstones = _tombstones.FindOldTombstones(nowMs);
        var expired = _expirations.FindExpiredKeys(configuration, nowMs, wallMs);
        return tooOld.Count + tombstones.Count + expired.Count == 0
            ? null
            : new RefreshRequest(self, [.. tooOld], tombstones) { Expired = expired };
    }
}
