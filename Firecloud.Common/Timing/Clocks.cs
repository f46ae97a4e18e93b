using Akka.Actor;
using Firecloud.Common.Dispatching;

namespace Firecloud.Common.Timing;

/// <summary>Provides extension methods that get the clock of an actor system, read the time and create timers.</summary>
internal static class Clocks
{
    /// <summary>
    /// Returns the clock that drives the timers of an actor system. If the scheduler is not a <see cref="SleepingScheduler"/>,
    /// the result is the system clock.
    /// </summary>
    public static TimeProvider Time(this ActorSystem system) =>
        (system.Scheduler as SleepingScheduler)?.Time ?? TimeProvider.System;

    /// <summary>Returns the monotonic time in milliseconds since an arbitrary origin.</summary>
    /// <remarks>
    /// Actors call this method for every message. For the system clock it therefore reads the tick count, which is coarser and
    /// cheaper than the high-resolution timestamp.
    /// </remarks>
#pragma warning disable RS0030 // This method is the approved wrapper for the banned Environment.TickCount64.
    public static long MonotonicMs(this TimeProvider time) =>
        time == TimeProvider.System ? Environment.TickCount64 : time.GetTimestamp() / (time.TimestampFrequency / 1000);
#pragma warning restore RS0030

    /// <summary>Returns the wall-clock time in milliseconds since the Unix epoch.</summary>
    public static long UnixMs(this TimeProvider time) => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>Returns an equivalent clock whose timers run on the given threads. A test's clock keeps its own timers.</summary>
    public static TimeProvider RunTimersOn(this TimeProvider time, Workers workers) =>
        time == TimeProvider.System ? workers.Timers : time;

    /// <summary>
    /// Creates a timer that is not running and does not capture the caller's async-local state, such as the current trace.
    /// </summary>
    public static ITimer CreateStoppedTimer(this TimeProvider time, TimerCallback callback, object state)
    {
        using AsyncFlowControl? suppressed = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
        return time.CreateTimer(callback, state, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
    }
}
