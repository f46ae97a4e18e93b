namespace Firecloud.TestSupport.Clusters;

/// <summary>Paces the loops that poll a node for its status.</summary>
internal static class Polling
{
    private const double MinDelayMs = 20;
    private const double MaxDelayMs = 250;

    /// <summary>Delays the next poll by a quarter of the time already spent waiting, clamped to between 20 and 250 ms.</summary>
    public static Task DelayAsync(TimeSpan elapsed) =>
        Task.Delay(TimeSpan.FromMilliseconds(Math.Clamp(elapsed.TotalMilliseconds / 4, MinDelayMs, MaxDelayMs)));
}
