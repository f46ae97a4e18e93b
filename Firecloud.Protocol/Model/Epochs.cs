namespace Firecloud.Protocol;

/// <summary>
/// Computes how far the epoch jumps when versions may exist that the cluster cannot see (protocol.md section 9, "Epoch jumps").
/// </summary>
internal static class Epochs
{
    /// <summary>The jump of a forced recovery. Lost members cannot plausibly be this many epochs ahead.</summary>
    public const uint ForcedRecoveryJump = 1 << 10;

    /// <summary>The minimum jump of a restore. It covers 255 forced recoveries plus 1,023 membership change steps.</summary>
    public const uint RestoreJump = 256 * ForcedRecoveryJump;

    /// <summary>
    /// The maximum epoch of a restore. Higher epochs are reserved for membership changes and forced recoveries.
    /// </summary>
    public const uint MaxRestored = int.MaxValue;

    private const long ClockOriginMs = 1_735_689_600_000; // 2025-01-01 00:00 UTC

    /// <summary>Returns the epoch in which restored data is written. The result may exceed <see cref="MaxRestored"/>.</summary>
    /// <param name="savedEpoch">The highest epoch of the old cluster when the data was saved.</param>
    /// <param name="savedAtMs">The time at which the data was saved, in milliseconds since 1970.</param>
    /// <param name="nowMs">The time of the restore, in milliseconds since 1970.</param>
    public static long AfterRestore(uint savedEpoch, long savedAtMs, long nowMs)
    {
        // The clock can only raise the result, so a wrong clock never reduces the distance from the old cluster.
        var elapsed = Math.Max(0, Seconds(nowMs) - Seconds(savedAtMs));
        return Math.Max(savedEpoch + elapsed, Seconds(nowMs)) + RestoreJump;
    }

    private static long Seconds(long timeMs) => Math.Max(0, timeMs - ClockOriginMs) / 1000;
}
