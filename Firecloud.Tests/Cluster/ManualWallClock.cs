namespace Firecloud.Tests.Cluster;

/// <summary>
/// A clock whose wall-clock time changes only when a test sets it. Timers and monotonic time stay real, so that heartbeats and
/// retries continue while the test controls expiry.
/// </summary>
internal sealed class ManualWallClock : TimeProvider
{
    private long _nowMs = System.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>Gets or sets the wall-clock time in milliseconds since the Unix epoch.</summary>
    public long NowMs
    {
        get => Volatile.Read(ref _nowMs);
        set => Volatile.Write(ref _nowMs, value);
    }

    public override DateTimeOffset GetUtcNow() => DateTimeOffset.FromUnixTimeMilliseconds(NowMs);
}
