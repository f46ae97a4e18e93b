namespace Firecloud.Protocol.Health;

/// <summary>The bounds of the current time, in Unix milliseconds. They are equal while the members' clocks agree.</summary>
/// <param name="EarliestMs">The time against which expirations are checked.</param>
/// <param name="LatestMs">The time from which a time to live is measured.</param>
internal readonly record struct ClusterTime(long EarliestMs, long LatestMs);

/// <summary>Bounds the difference between a wall clock and the local monotonic clock, in milliseconds.</summary>
internal sealed record ClockOffset(long MinMs, long MaxMs);
