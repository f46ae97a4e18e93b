using Firecloud.Common.Timing;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Bulk;

/// <summary>Counts the keys of one step of a long operation, and reports its progress at most ten times per second.</summary>
/// <param name="name">The name of the step.</param>
/// <param name="progress">The receiver of the reports, or null.</param>
internal sealed class ProgressStep(string name, IProgress<BulkProgress>? progress)
{
    private const int ReportIntervalMs = 100;

    // Estimates are capped below 100%, because the expected total can be inexact or outdated.
    private const double MaxEstimatedFraction = 0.999;

    private readonly RateEstimator _recordRate = new();
    private readonly RateEstimator _fractionRate = new();
    private readonly Lock _lock = new();
    private long _nextReportMs = long.MinValue;
    private double _fraction;

    public TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>Gets the expected number of keys, or 0 if it is unknown.</summary>
    public long Total { get; init; }

    /// <summary>Gets a function that returns the completed fraction, for a step without a <see cref="Total"/>.</summary>
    public Func<double>? GetFraction { get; init; }

    public long Records { get; private set; }

    public long Bytes { get; private set; }

    /// <summary>Counts keys and bytes, and reports the progress if that is due. This method is thread-safe.</summary>
    public void Add(long records, long bytes)
    {
        lock (_lock)
        {
            Records += records;
            Bytes += bytes;
            if (progress is not null && Time.MonotonicMs() >= _nextReportMs)
                Report(Math.Min(Total > 0 ? (double)Records / Total : GetFraction?.Invoke() ?? 0, MaxEstimatedFraction));
        }
    }

    /// <summary>Reports that the step is complete, and returns the number of keys.</summary>
    public long Complete()
    {
        Report(1);
        return Records;
    }

    private void Report(double fraction)
    {
        var nowMs = Time.MonotonicMs();
        _nextReportMs = nowMs + ReportIntervalMs;
        _fraction = Math.Max(_fraction, fraction);
        _recordRate.Update(nowMs, Records);
        _fractionRate.Update(nowMs, _fraction);
        progress?.Report(
            new BulkProgress(name, _fraction, Records, Bytes)
            {
                RecordsPerSecond = _recordRate.PerSecond,
                RemainingTime = _fractionRate.GetRemainingTime(1 - _fraction),
            }
        );
    }
}
