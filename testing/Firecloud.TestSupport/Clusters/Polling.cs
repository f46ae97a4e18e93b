using System.Diagnostics;
using System.Globalization;
using System.Runtime.CompilerServices;
using Firecloud.TestSupport.Clients;
using Xunit;

namespace Firecloud.TestSupport.Clusters;

/// <summary>Waits for conditions by polling them, and fails the test after a timeout.</summary>
internal static class Polling
{
    private const double MinDelayMs = 20;
    private const double MaxDelayMs = 250;
    private const int LocalIntervalMs = 5;
    private const int RequestIntervalMs = 20;
    private const double DefaultTimeoutSeconds = 60;

    /// <summary>Gets the factor for the timeouts of all waits. FIRECLOUD_TEST_TIME_FACTOR raises it on a slow machine.</summary>
    public static double TimeFactor { get; } =
        double.Parse(Environment.GetEnvironmentVariable("FIRECLOUD_TEST_TIME_FACTOR") ?? "1", CultureInfo.InvariantCulture);

    /// <summary>Gets the timeout for a task or request that is expected to complete.</summary>
    public static TimeSpan Timeout { get; } = TimeSpan.FromSeconds(DefaultTimeoutSeconds * TimeFactor);

    /// <summary>
    /// Gets a request timeout that a test must never reach. If the request hangs, <see cref="Timeout"/> expires first.
    /// </summary>
    public static TimeSpan LongTimeout { get; } = TimeSpan.FromMinutes(10);

    /// <summary>Delays the next poll by a quarter of the time already spent waiting, clamped to between 20 and 250 ms.</summary>
    public static Task DelayAsync(TimeSpan elapsed) =>
        Task.Delay(TimeSpan.FromMilliseconds(Math.Clamp(elapsed.TotalMilliseconds / 4, MinDelayMs, MaxDelayMs)));

    /// <summary>Waits until a condition on the state of this process is true.</summary>
    public static Task UntilAsync(
        Func<bool> condition,
        [CallerArgumentExpression(nameof(condition))] string description = "",
        double timeoutSeconds = DefaultTimeoutSeconds
    ) => UntilAsync(condition, () => description, timeoutSeconds);

    /// <summary>Waits until a condition on the state of this process is true, and describes that state after a timeout.</summary>
    public static Task UntilAsync(Func<bool> condition, Func<string> describe, double timeoutSeconds = DefaultTimeoutSeconds) =>
        PollAsync(() => Task.FromResult(condition()), describe, timeoutSeconds, LocalIntervalMs);

    /// <summary>Waits until a condition that sends requests is true.</summary>
    public static Task UntilAsync(
        Func<Task<bool>> condition,
        [CallerArgumentExpression(nameof(condition))] string description = ""
    ) => UntilAsync(condition, () => description);

    /// <summary>Waits until a condition that sends requests is true, and describes the last state after a timeout.</summary>
    public static Task UntilAsync(
        Func<Task<bool>> condition,
        Func<string> describe,
        double timeoutSeconds = DefaultTimeoutSeconds
    ) => PollAsync(condition, describe, timeoutSeconds, RequestIntervalMs);

    /// <summary>Waits until a counter has grown by the given amount. The timeout restarts whenever the counter grows.</summary>
    public static async Task UntilIncreasedAsync(Func<long> getCount, long amount, double timeoutSeconds = DefaultTimeoutSeconds)
    {
        var start = getCount();
        for (var count = start; count < start + amount; count = getCount())
            await UntilAsync(
                () => getCount() > count,
                () => $"The progress stopped at {count - start} of {amount}.",
                timeoutSeconds
            );
    }

    /// <summary>Waits until a load generator has completed the given number of additional operations.</summary>
    public static Task UntilOperationsAsync(CheckedLoad load, int count) => UntilIncreasedAsync(() => load.Operations, count);

    private static async Task PollAsync(Func<Task<bool>> condition, Func<string> describe, double timeoutSeconds, int intervalMs)
    {
        for (var clock = Stopwatch.StartNew(); !await condition(); await Task.Delay(intervalMs))
        {
            if (clock.Elapsed.TotalSeconds >= timeoutSeconds * TimeFactor)
                Assert.Fail($"The wait timed out after {clock.Elapsed.TotalSeconds:0} s: {describe()}");
        }
    }
}
