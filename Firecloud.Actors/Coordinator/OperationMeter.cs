using System.Diagnostics;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using HdrHistogram;

namespace Firecloud.Actors.Coordinator;

/// <summary>Counts the operations of a gateway and measures their latency. This type is not thread-safe.</summary>
internal sealed class OperationMeter
{
    private const int WindowMs = 10_000;
    private const int SummaryIntervalMs = 1000;
    private const long MaxLatencyMicros = 600_000_000; // Ten minutes is the longest allowed operation timeout.

    private readonly OperationStatistics?[] _statisticsByKind = new OperationStatistics?[
        Enum.GetValues<OperationKind>().Max(k => (int)k) + 1
    ];
    private long _windowStartMs;
    private long _lastSummaryMs;
    private bool _hasNewSamples;

    public void RecordOperation(PendingRequest request, in OperationResult result)
    {
        var kind = request.Operation.Kind;
        var statistics = _statisticsByKind[(int)kind] ??= new OperationStatistics($"{kind}");
        var latency = Stopwatch.GetElapsedTime(request.ReceivedTimestamp);
        statistics.Window.RecordValue(Math.Clamp((long)latency.TotalMicroseconds, 1, MaxLatencyMicros));
        statistics.ResultCounts[(int)result.Kind]++;
        _hasNewSamples = true;
        NodeTelemetry.RecordOperation(statistics.Kind, result, latency);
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
        (_lastSummaryMs, _hasNewSamples) = (nowMs, false);
        OperationStatus[] summary = [.. _statisticsByKind.OfType<OperationStatistics>().Select(k => k.Status)];
        if (hasWindowEnded)
        {
            _windowStartMs = nowMs;
            foreach (var statistics in _statisticsByKind)
                statistics?.Window.Reset();
        }
        return summary;
    }

    private sealed class OperationStatistics(string kind)
    {
        public string Kind { get; } = kind;

        /// <summary>Gets the latency histogram of the current window, in microseconds with two significant digits.</summary>
        public LongHistogram Window { get; } = new(MaxLatencyMicros, 2);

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
