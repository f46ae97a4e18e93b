using System.Diagnostics;

namespace Firecloud.Transport.Timing;

/// <summary>
/// The transport's monotonic clock, which has an arbitrary origin. Names with the suffix Us denote a timestamp of this clock or a
/// duration, in microseconds.
/// </summary>
internal static class MonotonicClock
{
    public static long NowUs => Stopwatch.GetTimestamp() / (Stopwatch.Frequency / 1_000_000);
}
