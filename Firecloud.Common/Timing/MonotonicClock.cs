using System.Diagnostics;

namespace Firecloud.Common.Timing;

/// <summary>
/// The transport's monotonic clock, which has an arbitrary origin. Names with the suffix Us denote a timestamp of this clock or a
/// duration, in microseconds.
/// </summary>
internal static class MonotonicClock
{
    // GetElapsedTime does the conversion, because on Windows the Stopwatch frequency is not always a multiple of 1 MHz.
    public static long NowUs => Stopwatch.GetElapsedTime(0).Ticks / TimeSpan.TicksPerMicrosecond;
}
