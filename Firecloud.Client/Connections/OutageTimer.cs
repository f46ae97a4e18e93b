using Firecloud.Common.Timing;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Connections;

/// <summary>
/// Decides when a client that can reach no node stops waiting for one. Without this limit, every operation during an outage would
/// block for its full timeout. Only one thread may call <see cref="Update"/>, and the other members are thread-safe.
/// </summary>
/// <param name="seeds">The configured nodes, which the error message lists.</param>
/// <param name="options">The options that specify how long to wait before and after the first connection.</param>
/// <param name="getRemedy">Returns the text that tells the user what to check while no node responds.</param>
/// <param name="time">The clock that measures the outage.</param>
internal sealed class OutageTimer(
    IReadOnlyList<Member> seeds,
    FirecloudClientOptions options,
    Func<string> getRemedy,
    TimeProvider time
)
{
    private const long NoOutage = long.MaxValue;

    private long _refuseFromMs = time.MonotonicMs() + (long)options.ConnectTimeout.TotalMilliseconds;
    private volatile bool _hasOperationFailed;

    /// <summary>Gets the result with which new operations are refused, or null if they may be submitted.</summary>
    public OperationResult? Refusal =>
        _hasOperationFailed && time.MonotonicMs() >= Volatile.Read(ref _refuseFromMs)
            ? OperationResult.Refused(
                RefusalCode.NotReady,
                $"No node is reachable. Nothing was written. The client keeps trying to connect to {string.Join(", ", seeds)}. "
                    + getRemedy()
            )
            : null;

    /// <summary>
    /// Records an operation's result. The client starts to fail fast only after an operation has timed out or ended with an
    /// unknown outcome during the outage. A client that was idle during a cluster restart therefore gets time to reconnect.
    /// </summary>
    public void OnResult(in OperationResult result)
    {
        if (
            result is { Kind: ResultKind.Unknown } or { Reason: RefusalCode.TimedOut }
            && Volatile.Read(ref _refuseFromMs) != NoOutage
        )
            _hasOperationFailed = true;
    }

    /// <summary>Returns the error message for a wait during which no node has responded.</summary>
    public string DescribeTimeout(double timeoutMs) =>
        $"None of the nodes {string.Join(", ", seeds)} responded within {timeoutMs:0} ms. {getRemedy()}";

    /// <summary>Records whether any node is reachable, and starts or stops the timer when that changes.</summary>
    public void Update(bool isAnyNodeReachable)
    {
        if (isAnyNodeReachable == (_refuseFromMs == NoOutage))
            return;
        _hasOperationFailed = false;
        Volatile.Write(
            ref _refuseFromMs,
            isAnyNodeReachable ? NoOutage : time.MonotonicMs() + (long)options.QuorumGrace.TotalMilliseconds
        );
    }
}
