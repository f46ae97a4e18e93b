using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// The disk space that is available to a store. For an in-memory store, this is the space left under its memory limit.
/// </summary>
/// <param name="IsFull">
/// True if there is no space for new values. Essential writes, such as promises and tombstones, are still possible.
/// </param>
/// <param name="IsExhausted">True if there is no space even for promises and tombstones.</param>
/// <param name="FreeBytes">The free space in bytes, or -1 if it has not been measured.</param>
internal readonly record struct DiskSpaceStatus(bool IsFull, bool IsExhausted, long FreeBytes)
{
    /// <summary>Gets the status of a store whose space has not been measured.</summary>
    public static DiskSpaceStatus NoDisk { get; } = new(false, false, -1);

    /// <summary>Gets the number of bytes that can still be stored before the store is full.</summary>
    public long HeadroomBytes { get; init; }

    /// <summary>
    /// Returns true if garbage must be released, even if a backup needs it. The margin leaves time to reclaim the space before
    /// the store is full.
    /// </summary>
    /// <param name="garbageBytes">The size of the garbage.</param>
    /// <param name="headroomBytes">The number of bytes that can still be stored before the store is full.</param>
    public static bool MustRelease(long garbageBytes, long headroomBytes) => garbageBytes / 4 > headroomBytes;

    /// <summary>
    /// Filters a request while the disk is nearly full. Values are dropped if the members with free space form a quorum.
    /// Otherwise they are kept, because shard owners then refuse new values and only rewrite existing ones. If the disk is
    /// completely full, everything except reads is dropped.
    /// </summary>
    /// <param name="request">The request to filter.</param>
    /// <param name="othersFormQuorum">True if the other members that have free space form a quorum.</param>
    public ReplicaRequest Filter(ReplicaRequest request, bool othersFormQuorum)
    {
        var isExhausted = IsExhausted;
        return request with { Items = [.. request.Items.Where(HasSpaceFor)] };

        bool HasSpaceFor(ReplicaItem item)
        {
            var writesValue =
                item.Operation is ReplicaOperation.Accept or ReplicaOperation.Repair && item.Record?.Value is not null;
            var isLeftToOthers = othersFormQuorum && writesValue;
            var mayWrite = !isExhausted && !isLeftToOthers;
            return item.Operation == ReplicaOperation.Read || mayWrite;
        }
    }
}
