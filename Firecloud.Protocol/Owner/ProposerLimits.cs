namespace Firecloud.Protocol.Owner;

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
/// The time that an inconclusive quorum read waits for further responses, in milliseconds. The get is then redirected to the
/// shard owner.
/// </param>
/// <param name="BlindWriteDelayMs">
/// The time after a takeover from another owner during which blind writes are disabled, in milliseconds.
/// </param>
/// <param name="TombstonePurgeDelayMs">
/// The delay before a tombstone that every member has accepted is purged, in milliseconds.
/// </param>
public sealed record ProposerLimits(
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
    /// Gets the approximate memory budget for records and requests, in bytes. Half is for in-flight calls, and requests beyond
    /// that are refused as busy. A quarter is for the key cache, and a quarter for chosen Accept calls that await retransmission
    /// or purging.
    /// </summary>
    public long MaxMemoryBytes { get; init; } = long.MaxValue;

    /// <summary>
    /// Gets the minimum time that a Prepare, Read or Confirm call waits for its initial quorum before it is sent to the other
    /// members, in milliseconds. If 0, calls go to all members immediately.
    /// </summary>
    public int HedgeAfterMs { get; init; }

    /// <summary>
    /// Gets the number of consecutive quorum reads after which a shard's last owner reclaims the shard. If 0, reads never cause a
    /// shard to be reclaimed.
    /// </summary>
    public int ReclaimAfterGets { get; init; }

    /// <summary>
    /// Gets the maximum number of unacknowledged batches, which applies separately to writes and to reads. Further operations are
    /// queued and later sent as one batch.
    /// </summary>
    public int MaxBatches { get; init; } = int.MaxValue;
}
