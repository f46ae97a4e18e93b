namespace Firecloud.Protocol.Replicas;

/// <summary>The disk space that is available to a store.</summary>
/// <param name="IsFull">
/// True if there is no space for new values. Essential writes, such as promises and tombstones, are still possible.
/// </param>
/// <param name="IsExhausted">True if there is no space even for promises and tombstones.</param>
/// <param name="FreeBytes">The free disk space in bytes, or -1 if the store does not use a disk.</param>
internal readonly record struct DiskSpaceStatus(bool IsFull, bool IsExhausted, long FreeBytes)
{
    /// <summary>Gets the status of a store that does not use a disk.</summary>
    public static DiskSpaceStatus NoDisk { get; } = new(false, false, -1);
}
