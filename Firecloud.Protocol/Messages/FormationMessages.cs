namespace Firecloud.Protocol;

/// <summary>A heartbeat that each member sends to the other members, both during and after cluster bootstrap.</summary>
/// <param name="From">The sender's member index.</param>
/// <param name="Memory">
/// The ID of the sender's store. The ID also serves as the nonce that the <see cref="Welcome"/> echoes.
/// </param>
/// <param name="Fingerprint">
/// A hash of the members, votes and shard count, which detects nodes with incompatible settings.
/// </param>
internal sealed record Hello(int From, ulong Memory, ulong Fingerprint)
{
    /// <summary>Gets the latest synced batch of each member's store that the sender knows of, indexed by member.</summary>
    public IReadOnlyList<MemoryMark> Marks { get; init; } = [];
}

/// <summary>Identifies the latest write batch that a member's store is known to have synced.</summary>
/// <param name="Memory">The ID of the store, or 0 if the store is unknown.</param>
/// <param name="Batch">
/// The number of the latest synced batch. A batch number is published only after the sync, so a store with a lower number is
/// stale.
/// </param>
internal readonly record struct MemoryMark(ulong Memory, ulong Batch)
{
    /// <summary>
    /// The batch number that marks a store that two processes have used concurrently. The value exceeds every real batch number,
    /// so that both copies are detected as stale.
    /// </summary>
    public const ulong Shared = ulong.MaxValue;
}

/// <summary>The response to a <see cref="Hello"/>.</summary>
/// <param name="From">The responder's member index.</param>
/// <param name="Memory">The ID of the responder's store.</param>
/// <param name="HelloMemory">The store ID from the heartbeat that this message responds to.</param>
/// <param name="Fingerprint">A hash of the responder's members, votes and shard count.</param>
/// <param name="ClusterId">The ID of the responder's cluster, or 0 if the responder has not joined a cluster.</param>
/// <param name="Founders">
/// The IDs of the stores with which the cluster was bootstrapped, indexed by member. Empty while <see cref="ClusterId"/> is 0.
/// </param>
/// <param name="Votes">True if the responder can vote, or false while it is starting or recovering.</param>
/// <param name="Full">True if the responder's disk has no space for new values.</param>
internal sealed record Welcome(
    int From,
    ulong Memory,
    ulong HelloMemory,
    ulong Fingerprint,
    ulong ClusterId,
    IReadOnlyList<ulong> Founders,
    bool Votes,
    bool Full
)
{
    /// <summary>
    /// Gets the latest batch number of the store <see cref="HelloMemory"/> that the responder knows of, or 0 if it knows of none.
    /// </summary>
    public ulong NewestBatch { get; init; }

    /// <summary>Gets the requester's incarnation number as the responder knows it (see <see cref="Lives"/>).</summary>
    public long Life { get; init; }

    /// <summary>
    /// Gets a value indicating whether the responder's store replaces a store that was lost. Such a member takes part in a
    /// cluster bootstrap only on an explicit operator command.
    /// </summary>
    public bool ReplacesLost { get; init; }
}
