namespace Firecloud.Protocol.Model;

/// <summary>
/// Computes how many epochs to skip after a forced recovery or a restore. In both cases, versions may have been issued that the
/// cluster no longer knows of, and new versions must be higher (see "Epoch jumps" in docs/internals/protocol.md).
/// </summary>
internal static class Epochs
{
    /// <summary>
    /// The number of epochs that a forced recovery skips. The lost members cannot plausibly be this many epochs ahead.
    /// </summary>
    public const uint ForcedRecoveryJump = 1 << 10;

    /// <summary>
    /// The minimum number of epochs that a restore skips. The new epoch is higher than that of the old cluster even if that
    /// cluster performed 255 forced recoveries and 1,023 membership change steps after the backup.
    /// </summary>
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
        // Both time terms can only increase the result, so the new epoch is at least savedEpoch + RestoreJump even if a clock is
        // wrong.
        var elapsed = Math.Max(0, Seconds(nowMs) - Seconds(savedAtMs));
        return Math.Max(savedEpoch + elapsed, Seconds(nowMs)) + RestoreJump;
    }

    private static long Seconds(long timeMs) => Math.Max(0, timeMs - ClockOriginMs) / 1000;
}
