namespace Firecloud.Testing.Clusters;

/// <summary>Paces the loops that poll a node for its status.</summary>
internal static class Polling
{
    private const double MinDelayMs = 20;
    private const double MaxDelayMs = 250;

    /// <summary>Waits for a quarter of the elapsed time, so that short waits are prompt and long ones use little CPU.</summary>
    public static Task DelayAsync(TimeSpan elapsed) =>
        Task.Delay(TimeSpan.FromMilliseconds(Math.Clamp(elapsed.TotalMilliseconds / 4, MinDelayMs, MaxDelayMs)));
}
