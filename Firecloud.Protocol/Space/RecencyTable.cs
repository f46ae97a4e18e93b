// Each key maps to two buckets, and each bucket holds the time at which any of its keys was last used. As in a count-min sketch
// (Cormode and Muthukrishnan, 2005), the earlier of the two times is the estimate. A collision can therefore make an unused key
// appear recent, but never the reverse. Tables merge by taking the later time, so reports may arrive twice and in any order.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Space;

/// <summary>
/// Estimates the last access time of each cache entry across all members. <see cref="GetLastUseMs"/> and <see cref="OnStored"/>
/// may be called from any thread, but the other methods must be called from a single thread. A data race can only make an
/// estimate less accurate.
/// </summary>
/// <param name="caches">The cache keys whose accesses are tracked.</param>
internal sealed class RecencyTable(CacheKeys caches)
{
    private const long Never = long.MinValue;

    // The table is transferred in 32 steps, one per tick, so that a restarted member receives all of it before its warm-up ends.
    private const int BucketsPerTransferStep = RecentUse.BucketCount / 32;

    private readonly long[] _lastUseMs = [.. Enumerable.Repeat(Never, RecentUse.BucketCount)];
    private readonly HashSet<int> _unreported = [];
    private int _nextBucket;
    private int _remainingBuckets;

    /// <summary>Gets the members that are currently receiving a full copy of the recency table.</summary>
    public MemberSet Recipients { get; private set; }

    /// <summary>Returns the time of a key's last use, or <see cref="long.MinValue"/> if none is known.</summary>
    public long GetLastUseMs(Key key) => Math.Min(_lastUseMs[GetFirstBucket(key)], _lastUseMs[GetSecondBucket(key)]);

    /// <summary>
    /// Marks a cache entry as accessed when the local replica stores it, and returns false if the key is not a cache entry. The
    /// access is not reported to other members, because their replicas receive the same write.
    /// </summary>
    public bool OnStored(Key key, long nowMs)
    {
        if (!caches.Contains(key.Span))
            return false;
        _lastUseMs[GetFirstBucket(key)] = nowMs;
        _lastUseMs[GetSecondBucket(key)] = nowMs;
        return true;
    }

    /// <summary>Records a client's access to a key, and includes it in the next report to the other members.</summary>
    public void OnRequest(Key key, long nowMs)
    {
        if (!OnStored(key, nowMs))
            return;
        _unreported.Add(GetFirstBucket(key));
        _unreported.Add(GetSecondBucket(key));
    }

    public void OnReport(RecentUse report, long nowMs)
    {
        foreach (var (bucket, ageMs) in report.Buckets)
            _lastUseMs[bucket] = Math.Max(_lastUseMs[bucket], nowMs - ageMs);
    }

    /// <summary>Returns a report of the cache accesses since the previous call, or null if there were none.</summary>
    public RecentUse? TakeReport(long nowMs)
    {
        var report = CreateReport(_unreported, nowMs);
        _unreported.Clear();
        return report;
    }

    /// <summary>Starts sending the whole recency table to members that may have restarted or missed access reports.</summary>
    public void StartTransfer(MemberSet members)
    {
        if (members.IsEmpty)
            return;
        Recipients |= members;
        _remainingBuckets = RecentUse.BucketCount;
    }

    /// <summary>
    /// Returns the next chunk of the recency table to send to <see cref="Recipients"/>, or null if the chunk is empty or the
    /// transfer is complete.
    /// </summary>
    public RecentUse? TakeTransferStep(long nowMs)
    {
        if (_remainingBuckets == 0)
        {
            Recipients = [];
            return null;
        }
        var report = CreateReport(Enumerable.Range(_nextBucket, BucketsPerTransferStep), nowMs);
        _nextBucket = (_nextBucket + BucketsPerTransferStep) % RecentUse.BucketCount;
        _remainingBuckets -= BucketsPerTransferStep;
        return report;
    }

    private static int GetFirstBucket(Key key) => (int)(key.Hash % RecentUse.BucketCount);

    private static int GetSecondBucket(Key key) => (int)(key.Hash / RecentUse.BucketCount % RecentUse.BucketCount);

    private RecentUse? CreateReport(IEnumerable<int> buckets, long nowMs)
    {
        List<(int, long)> used = [];
        foreach (var bucket in buckets)
        {
            if (_lastUseMs[bucket] != Never)
                used.Add((bucket, Math.Max(0, nowMs - _lastUseMs[bucket])));
        }
        return used.Count == 0 ? null : new RecentUse(used);
    }
}
