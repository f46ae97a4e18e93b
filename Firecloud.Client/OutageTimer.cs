using Firecloud.Protocol.Model;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

/// <summary>
/// Decides when a client that can reach no node stops waiting for one. Without this limit, every operation during an outage would
/// block for its full timeout. One thread may report changes while other threads read <see cref="Refusal"/>.
/// </summary>
/// <param name="seeds">The configured nodes, which the error message lists.</param>
/// <param name="options">The options that specify how long to wait before and after the first connection.</param>
/// <param name="time">The clock that measures the outage.</param>
internal sealed class OutageTimer(IReadOnlyList<Member> seeds, FirecloudClientOptions options, TimeProvider time)
{
    private const long NoOutage = long.MaxValue;

    private long _refuseFromMs = time.MonotonicMs() + (long)options.ConnectTimeout.TotalMilliseconds;

    /// <summary>Gets the result with which new operations are refused, or null if they may be submitted.</summary>
    public OperationResult? Refusal =>
        Volatile.Read(ref _refuseFromMs) is not NoOutage and var fromMs && time.MonotonicMs() >= fromMs
            ? OperationResult.Refused(
                RefusalCode.NotReady,
                $"No node is reachable. Nothing was written. The client keeps trying to connect to {string.Join(", ", seeds)}. "
                    + "Check that the nodes are running, that UDP traffic is not blocked, and that the secret is correct."
            )
            : null;

    /// <summary>Starts or ends an outage.</summary>
    public void Update(bool isAnyNodeReachable)
    {
        if (isAnyNodeReachable)
            Volatile.Write(ref _refuseFromMs, NoOutage);
        else if (_refuseFromMs == NoOutage)
            Volatile.Write(ref _refuseFromMs, time.MonotonicMs() + (long)options.QuorumGrace.TotalMilliseconds);
    }
}
