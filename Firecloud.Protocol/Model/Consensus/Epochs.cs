namespace Firecloud.Protocol.Model;

/// <summary>
/// Computes how many epochs to skip after a forced recovery or a restore. Both operations can lose track of versions that were
/// already issued, and skipping epochs keeps new versions above those (see "Epoch jumps" in docs/internals/protocol.md).
/// </summary>
internal static class Epochs
{
    /// <summary>The epoch of a cluster's first configuration.</summary>
    public const uint First = 1;

    /// <summary>
    /// The number of epochs that a forced recovery skips. The jump is large enough to pass any epoch that the lost members could
    /// plausibly have reached.
    /// </summary>
    public const uint ForcedRecoveryJump = 1 << 10;

    /// <summary>
    /// The minimum number of epochs that a restore from a backup skips. The new epoch exceeds the old cluster's epoch even if
    /// that cluster has gone through 255 forced recoveries and 1,023 configuration changes since the backup.
    /// </summary>
    public const uint RestoreJump = 256 * ForcedRecoveryJump;

    /// <summary>
    /// The highest epoch that a restore may use. Epochs above it are reserved for membership changes and forced recoveries.
    /// </summary>
    public const uint MaxRestored = int.MaxValue;

    /// <summary>The origin of the epochs and rounds that follow the clock (2025-01-01 UTC), in Unix milliseconds.</summary>
    public const long ClockOriginMs = 1_735_689_600_000;

    /// <summary>Returns the epoch in which restored data is written. The result may exceed <see cref="MaxRestored"/>.</summary>
    /// <param name="savedEpoch">The highest epoch of the old cluster when the data was saved.</param>
    /// <param name="savedAtMs">The time at which the data was saved, in milliseconds since 1970.</param>
    /// <param name="nowMs">The time of the restore, in milliseconds since 1970.</param>
    public static long AfterRestore(uint savedEpoch, long savedAtMs, long nowMs)
    {
        // The timestamps can only increase the result, so the new epoch is at least savedEpoch + RestoreJump even if a clock
        // is wrong.
        var elapsed = Math.Max(0, Seconds(nowMs) - Seconds(savedAtMs));
        return Math.Max(savedEpoch + elapsed, Seconds(nowMs)) + RestoreJump;
    }

    /// <summary>Returns the epoch that a cluster would have reached with one change per second since the origin.</summary>
    public static uint FromClock(long wallMs) => (uint)Math.Min(Seconds(wallMs), MaxRestored);

    private static long Seconds(long timeMs) => Math.Max(0, timeMs - ClockOriginMs) / 1000;
}
