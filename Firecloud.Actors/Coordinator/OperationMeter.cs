using System.Diagnostics;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using HdrHistogram;

namespace Firecloud.Actors.Coordinator;

/// <summary>Counts the operations of a gateway and measures their latency. This type is not thread-safe.</summary>
internal sealed class OperationMeter
{
    private const int WindowMs = 10_000;
    private const int SummaryMs = 1000;
    private const long MostMicros = 600_000_000; // This value equals the longest allowed operation timeout.

    private readonly OperationTimes?[] _kinds = new OperationTimes?[Enum.GetValues<OperationKind>().Max(k => (int)k) + 1];
    private long _windowMs;
    private long _summaryMs;
    private bool _isNew;

    public void Count(PendingRequest request, in OperationResult result)
    {
        var kind = request.Operation.Kind;
        var times = _kinds[(int)kind] ??= new OperationTimes($"{kind}");
        var took = Stopwatch.GetElapsedTime(request.TakenAt);
        times.Window.RecordValue(Math.Clamp((long)took.TotalMicroseconds, 1, MostMicros));
        times.Answers[(int)result.Kind]++;
        _isNew = true;
        NodeTelemetry.Record(times.Kind, result, took);
    }

    /// <summary>
    /// Returns the statistics for each operation kind, at most once per second. Returns null if no summary is due or nothing has
    /// changed.
    /// </summary>
    public IReadOnlyList<OperationStatus>? Summary(long nowMs)
    {
        var isOver = nowMs - _windowMs >= WindowMs;
        if (nowMs - _summaryMs < SummaryMs || (!_isNew && !isOver))
            return null;
        (_summaryMs, _isNew) = (nowMs, false);
        OperationStatus[] summary = [.. _kinds.OfType<OperationTimes>().Select(k => k.Status)];
        if (isOver)
        {
            _windowMs = nowMs;
            foreach (var times in _kinds)
                times?.Window.Reset();
        }
        return summary;
    }

    private sealed class OperationTimes(string kind)
    {
        public string Kind { get; } = kind;

        /// <summary>Gets the latency histogram of the current window, in microseconds with two significant digits.</summary>
        public LongHistogram Window { get; } = new(MostMicros, 2);

        /// <summary>Gets the number of completed operations, indexed by <see cref="ResultKind"/>.</summary>
        public long[] Answers { get; } = new long[Enum.GetValues<ResultKind>().Length + 1];

        public OperationStatus Status =>
            new(
                Kind,
                Answers[(int)ResultKind.Done],
                Answers[(int)ResultKind.Refused],
                Answers[(int)ResultKind.Unknown],
                At(50),
                At(99)
            );

        private long? At(double percentile) => Window.TotalCount == 0 ? null : Window.GetValueAtPercentile(percentile);
    }
}
