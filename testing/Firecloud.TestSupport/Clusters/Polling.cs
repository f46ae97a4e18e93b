using System.Diagnostics;
using System.Runtime.CompilerServices;
using Xunit;

namespace Firecloud.TestSupport.Clusters;

/// <summary>Paces the loops that poll a node for its status.</summary>
internal static class Polling
{
    private const double MinDelayMs = 20;
    private const double MaxDelayMs = 250;

    /// <summary>Delays the next poll by a quarter of the time already spent waiting, clamped to between 20 and 250 ms.</summary>
    public static Task DelayAsync(TimeSpan elapsed) =>
        Task.Delay(TimeSpan.FromMilliseconds(Math.Clamp(elapsed.TotalMilliseconds / 4, MinDelayMs, MaxDelayMs)));

    /// <summary>Waits until a condition on an in-process node is true, and fails the test after 30 seconds.</summary>
    public static async Task UntilAsync(Func<bool> condition, [CallerArgumentExpression(nameof(condition))] string text = "")
    {
        for (var clock = Stopwatch.StartNew(); !condition(); await Task.Delay(5))
            Assert.True(clock.Elapsed.TotalSeconds < 30, $"The condition is still false: {text}");
    }
}
