using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>The outcome and latency of one client request, as recorded in a node's request metrics.</summary>
/// <param name="Kind">The kind of the operation.</param>
/// <param name="Result">The final outcome, after all retries.</param>
/// <param name="Reason">The reason for a refusal, or <see cref="RefusalCode.None"/> for any other outcome.</param>
/// <param name="LatencyMicros">The time from the submission of the request to its result, in microseconds.</param>
internal readonly record struct CompletedRequest(OperationKind Kind, ResultKind Result, RefusalCode Reason, int LatencyMicros)
{
    /// <summary>The highest latency that is recorded. Ten minutes is the longest allowed operation timeout.</summary>
    public const int MaxLatencyMicros = 600_000_000;

    public static CompletedRequest From(OperationKind kind, in OperationResult result, TimeSpan latency) =>
        new(kind, result.Kind, result.Reason, (int)Math.Min(latency.Ticks / TimeSpan.TicksPerMicrosecond, MaxLatencyMicros));
}

/// <summary>
/// Reports requests that completed outside a node's gateway, so that the node adds them to its request metrics. A report has no
/// response and no effect on the stored data.
/// </summary>
/// <param name="Requests">The completed requests, of which there are at most <see cref="MaxRequests"/>.</param>
internal sealed record RequestReport(IReadOnlyList<CompletedRequest> Requests)
{
    /// <summary>The maximum number of requests in a report, which limits the time that a node spends on one report.</summary>
    public const int MaxRequests = 512;
}
