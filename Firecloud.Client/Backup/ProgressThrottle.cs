using System.Diagnostics;

namespace Firecloud.Client.Backup;

/// <summary>Forwards progress updates at most ten times per second.</summary>
internal sealed class ProgressThrottle(IProgress<BackupProgress>? progress)
{
    private readonly Stopwatch _clock = Stopwatch.StartNew();
    private long _nextReportMs;

    public void Report(string step, double fraction, long records, long bytes)
    {
        if (progress is null || _clock.ElapsedMilliseconds < _nextReportMs)
            return;
        _nextReportMs = _clock.ElapsedMilliseconds + 100;
        progress.Report(new BackupProgress(step, fraction, records, bytes));
    }

    public void ReportCompleted(string step, long records, long bytes) =>
        progress?.Report(new BackupProgress(step, 1, records, bytes));
}
