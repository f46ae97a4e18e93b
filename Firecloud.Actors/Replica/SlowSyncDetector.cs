using System.Globalization;
using Firecloud.Common.Logs;

namespace Firecloud.Actors.Replica;

/// <summary>
/// Produces rate-limited warnings about slow disk syncs. Writes wait for the sync, so the warning helps operators find the cause
/// of high latency.
/// </summary>
internal sealed class SlowSyncDetector
{
    /// <summary>
    /// The threshold for reporting a sync as slow, in milliseconds. The value is hundreds of times the sync latency of a healthy
    /// disk, and a significant part of a client's timeout.
    /// </summary>
    public const long SlowThresholdMs = 100;

    /// <summary>The minimum interval between two warnings, in milliseconds.</summary>
    public const long WarningIntervalMs = 10_000;

    private readonly LogLimiter<string> _warnings = new(WarningIntervalMs);
    private long _longestMs;

    /// <summary>Records the duration of a sync and returns a warning if one is due.</summary>
    /// <param name="durationMs">The duration of the sync, in milliseconds.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    /// <returns>
    /// The warning to log, or null if the sync was fast or a warning was logged recently. Suppressed slow syncs are counted in
    /// the next warning.
    /// </returns>
    public string? RecordSync(long durationMs, long nowMs)
    {
        if (durationMs < SlowThresholdMs)
            return null;
        _longestMs = Math.Max(_longestMs, durationMs);
        if (_warnings.Admit("slow sync", nowMs) is not { Suppressed: var suppressed })
            return null;
        var warning = string.Create(
            CultureInfo.InvariantCulture,
            $"The disk is slow: {suppressed + 1} syncs took {SlowThresholdMs} ms or more since the last warning, and the longest took {_longestMs} ms. Every write waits for a sync. Check whether other processes are using the disk."
        );
        _longestMs = 0;
        return warning;
    }
}
