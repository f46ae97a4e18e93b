using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// The disk space that is available to a store. For an in-memory store, this is the space left under its memory limit.
/// </summary>
/// <param name="IsFull">
/// True if there is no space for new values. Essential writes, such as promises and tombstones, are still possible.
/// </param>
/// <param name="IsExhausted">True if the reserve of a disk is used up, so that no value can be rewritten.</param>
/// <param name="FreeBytes">The free space in bytes, or -1 if it has not been measured.</param>
internal readonly record struct DiskSpaceStatus(bool IsFull, bool IsExhausted, long FreeBytes)
{
    /// <summary>Gets the status of a store whose space has not been measured.</summary>
    public static DiskSpaceStatus NoDisk { get; } = new(false, false, -1);

    /// <summary>Gets the number of bytes that can still be stored before the store is full.</summary>
    public long HeadroomBytes { get; init; }

    /// <summary>Gets the size of a running compaction's output, whose input is about to be deleted, in bytes.</summary>
    public long CompactionOutputBytes { get; init; }

    /// <summary>Gets the size of the writes that await a flush, in bytes.</summary>
    public long BufferedBytes { get; init; }

    /// <summary>Gets the estimated size of the replaced and deleted records that the next compaction frees, in bytes.</summary>
    public long ReclaimableBytes { get; init; }

    /// <summary>Gets the headroom that remains when the running compaction and the next flush have ended, in bytes.</summary>
    public long SettledHeadroomBytes => HeadroomBytes + CompactionOutputBytes - BufferedBytes;

    /// <summary>Gets the part of the reserve that writes may still use.</summary>
    public ReserveBudget Budget { get; init; } = ReserveBudget.Unlimited;
}
