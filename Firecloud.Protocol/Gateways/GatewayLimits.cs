using Firecloud.Protocol.Fairness;

namespace Firecloud.Protocol.Gateways;

/// <summary>The capacity limits and timeouts of a gateway.</summary>
/// <param name="MaxPending">The maximum number of pending requests. Further requests are refused as busy.</param>
/// <param name="AttemptTimeoutMs">
/// The time to wait for a reply from a reachable coordinator before the next attempt, in milliseconds.
/// </param>
/// <param name="BackoffMs">
/// The delay before a retry when no coordinator is known to be available, in milliseconds. A random jitter of up to the same
/// duration is added.
/// </param>
/// <param name="QuorumGraceMs">
/// How long requests wait for a lost quorum to return before they are refused, in milliseconds. The period starts when the quorum
/// was last reachable or when a request last completed, whichever is later.
/// </param>
internal sealed record GatewayLimits(int MaxPending, int AttemptTimeoutMs, int BackoffMs, int QuorumGraceMs)
{
    /// <summary>The default of <c>firecloud.advanced.gateway.window</c>, which remote clients also use.</summary>
    public const long DefaultWindowBytes = 2 << 20;

    /// <summary>Gets the estimated number of bytes in flight at which further requests wait in a fair queue.</summary>
    public long WindowBytes { get; init; } = long.MaxValue;

    /// <summary>
    /// Gets the number of bytes that each principal may have in flight beyond the shared limit, <c>WindowBytes</c>. The default
    /// is 1/32 of that limit.
    /// </summary>
    public long? ReserveBytes { get; init; }

    /// <summary>Gets the sizes of the large values in the local store, or null if this process has no store.</summary>
    public LargeValueSizes? LargeValues { get; init; }

    /// <summary>Gets the detector that the coordinator shares with the node's servers, or null if there are none.</summary>
    public Interruptions? Interruptions { get; init; }

    /// <summary>Gets the pacer that all queues of a node share, or null if large requests are not paced.</summary>
    public LargeRequestPacer? Pacer { get; init; }

    /// <summary>
    /// Gets the maximum number of unacknowledged batches per coordinator. Further requests are queued and later sent as one
    /// batch.
    /// </summary>
    public int MaxBatches { get; init; } = int.MaxValue;

    /// <summary>
    /// Gets the approximate maximum total size of pending requests, in bytes. Further requests are refused as busy.
    /// </summary>
    public long MaxPendingBytes { get; init; } = long.MaxValue;

    /// <summary>Creates a request scheduler that enforces these limits on bytes in flight.</summary>
    public RequestScheduler<T> CreateScheduler<T>()
        where T : class, IScheduledRequest
    {
        var transfers = new TransferWindow(Math.Max(WindowBytes, DefaultWindowBytes) / 32, targetMs: AttemptTimeoutMs / 2);
        return new(WindowBytes, ReserveBytes ?? WindowBytes / 32, LargeValues, Pacer, transfers);
    }
}
