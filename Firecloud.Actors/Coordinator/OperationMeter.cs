using System.Diagnostics;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using HdrHistogram;

namespace Firecloud.Actors.Coordinator;

/// <summary>Records the outcome and latency of client requests. This type is not thread-safe.</summary>
/// <param name="counters">The node's counters, which receive the total number of requests.</param>
internal sealed class OperationMeter(NodeCounters counters)
{
    private const int WindowMs = 10_000;
    private const int SummaryIntervalMs = 1000;

    private readonly OperationStatistics?[] _statisticsByKind = new OperationStatistics?[
        Enum.GetValues<OperationKind>().Max(k => (int)k) + 1
    ];
    private long _windowStartMs;
    private long _lastSummaryMs;
    private bool _hasNewSamples;

    /// <summary>Records a request that the node's own gateway has completed.</summary>
    public void Record(PendingRequest request, in OperationResult result)
    {
        if (!request.IsMetered(result.Outcome))
            return;
        var kind = request.Operation.IsRead ? OperationKind.Get : request.Operation.Kind;
        Record(CompletedRequest.From(kind, result, Stopwatch.GetElapsedTime(request.ReceivedTimestamp)));
    }

    /// <summary>Records requests that were measured elsewhere, such as in the gateway of a remote client.</summary>
    public void Record(RequestReport report)
    {
        foreach (var request in report.Requests)
            Record(request);
    }

    /// <summary>
    /// Returns the statistics for each operation kind, at most once per second. Returns null if no summary is due or nothing has
    /// changed.
    /// </summary>
    public IReadOnlyList<OperationStatus>? TakeSummary(long nowMs)
    {
        var hasWindowEnded = nowMs - _windowStartMs >= WindowMs;
        if (nowMs - _lastSummaryMs < SummaryIntervalMs || (!_hasNewSamples && !hasWindowEnded))
            return null;
        _lastSummaryMs = nowMs;
        _hasNewSamples = false;
        OperationStatus[] summary = [.. _statisticsByKind.OfType<OperationStatistics>().Select(k => k.Status)];
        if (hasWindowEnded)
        {
            _windowStartMs = nowMs;
            foreach (var statistics in _statisticsByKind)
                statistics?.Window.Reset();
        }
        return summary;
    }

    private void Record(CompletedRequest request)
    {
        ref var statistics = ref _statisticsByKind[(int)request.Kind];
        statistics ??= new OperationStatistics($"{request.Kind}");
        statistics.Window.RecordValue(Math.Clamp(request.LatencyMicros, 1, CompletedRequest.MaxLatencyMicros));
        statistics.ResultCounts[(int)request.Result]++;
        counters.ClientRequests++;
        _hasNewSamples = true;
        NodeTelemetry.RecordOperation(request);
    }

    private sealed class OperationStatistics(string kind)
    {
        public string Kind { get; } = kind;

        /// <summary>Gets the latency histogram of the current window, in microseconds with two significant digits.</summary>
        public LongHistogram Window { get; } = new(CompletedRequest.MaxLatencyMicros, 2);

        /// <summary>Gets the number of completed operations, indexed by <see cref="ResultKind"/>.</summary>
        public long[] ResultCounts { get; } = new long[Enum.GetValues<ResultKind>().Length + 1];

        public OperationStatus Status =>
            new(
                Kind,
                ResultCounts[(int)ResultKind.Done],
                ResultCounts[(int)ResultKind.Refused],
                ResultCounts[(int)ResultKind.Unknown],
                GetPercentile(50),
                GetPercentile(99)
            );

        private long? GetPercentile(double percentile) => Window.TotalCount == 0 ? null : Window.GetValueAtPercentile(percentile);
    }
}
