using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Throttling;

/// <summary>The capacity limits and timeouts of a coordinator's proposer.</summary>
/// <param name="MaxInFlightCalls">The maximum number of in-flight quorum calls. Further requests are refused as busy.</param>
/// <param name="MaxCachedKeys">The maximum number of keys whose latest record is cached.</param>
/// <param name="MaxRetransmitBacklog">
/// The maximum number of chosen Accept calls that are kept for retransmission to members that have not responded.
/// </param>
/// <param name="RetransmitAfterMs">
/// The time after which a request is retransmitted to a reachable member that has not responded, in milliseconds.
/// </param>
/// <param name="ReadQuorumTimeoutMs">
/// How long a quorum read waits for further responses when the replicas disagree, in milliseconds. After this time, the get is
/// redirected to the shard owner. An owner that settles a key waits as long for the members outside its quorum.
/// </param>
/// <param name="BlindWriteDelayMs">
/// How long blind writes (writes that skip reading the current record) stay disabled after this node takes over a shard from
/// another owner, in milliseconds.
/// </param>
/// <param name="TombstonePurgeDelayMs">
/// The delay between the last member accepting a tombstone and the purge of that tombstone, in milliseconds.
/// </param>
internal sealed record ProposerLimits(
    int MaxInFlightCalls,
    int MaxCachedKeys,
    int MaxRetransmitBacklog,
    int RetransmitAfterMs,
    int ReadQuorumTimeoutMs,
    int BlindWriteDelayMs,
    int TombstonePurgeDelayMs
)
{
    /// <summary>Gets the maximum length of the value that an update may produce, in bytes.</summary>
    public int MaxValueBytes { get; init; } = int.MaxValue;

    /// <summary>
    /// Gets the approximate memory budget for records and requests, in bytes. In-flight calls may use half of the budget before
    /// new requests are refused as busy. The key cache may use a quarter. Another quarter is for completed writes kept for
    /// retransmission or purging.
    /// </summary>
    public long MaxMemoryBytes { get; init; } = long.MaxValue;

    /// <summary>
    /// Gets the factor by which the cached records may exceed their share of <see cref="MaxMemoryBytes"/>. The other shares do
    /// not grow with the machine, because they bound queues, and longer queues only add delay.
    /// </summary>
    public int CacheScale { get; init; } = 1;

    /// <summary>
    /// Gets the minimum delay before a Prepare, Read or Confirm call is hedged, in milliseconds. A call is first sent to a
    /// minimal quorum, and hedging sends it to the remaining members. If the delay is 0, calls go to all members immediately.
    /// </summary>
    public required int HedgeAfterMs { get; init; }

    /// <summary>
    /// Gets the minimum time between write batches to the members outside the fastest quorum, in milliseconds. If the interval is
    /// 0, every batch goes to all members immediately.
    /// </summary>
    public required int AcceptDelayMs { get; init; }

    /// <summary>
    /// Gets the number of consecutive quorum reads that a node serves for a shard that it used to own before it takes the shard
    /// back. A value of 0 disables this behavior.
    /// </summary>
    public int ReclaimAfterGets { get; init; } = 16;

    /// <summary>Gets the length up to which the deduplication list of a contended key is extended.</summary>
    public int MaxDedupEntries { get; init; } = PackedDedupList.MaxEntries;

    /// <summary>Gets the minimum number of bytes that a delta must copy from an earlier value. It must be positive.</summary>
    public int MinDeltaCopyBytes { get; init; } = 384;

    /// <summary>Gets the number of slots in the commit log, which all members must agree on.</summary>
    public int LogSlots { get; init; } = Model.LogSlots.Count;

    /// <summary>Gets the maximum duration of a hand-over, in milliseconds. With 0, a takeover never waits.</summary>
    public required int HandOverTimeoutMs { get; init; }

    /// <summary>
    /// Gets the time after which the preferred member takes over from an owner that does not respond, even if no request needs
    /// that, in milliseconds.
    /// </summary>
    public int TakeoverDelayMs { get; init; } = 500;

    /// <summary>Gets the number of keys that an owner examines one by one before it tries to settle all keys together.</summary>
    public int ExaminationsBeforeAgreement { get; init; } = 64;

    /// <summary>Gets the time for which expiration or purging must be behind before writers slow down, in milliseconds.</summary>
    public int ThrottleAfterMs { get; init; } = 500;

    /// <summary>
    /// Gets the maximum number of unacknowledged batches. Reads and writes are counted separately. At the limit, further
    /// operations are queued and later sent as one batch.
    /// </summary>
    public int MaxBatches { get; init; } = 1;

    /// <summary>Gets the keys that are cache entries. Writes to these keys wait for eviction when cache space runs out.</summary>
    public CacheKeys Caches { get; init; } = CacheKeys.None;
}
