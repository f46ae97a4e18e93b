namespace Firecloud.Protocol;

/// <summary>"Here I am": a member to another, until the cluster is formed and after.</summary>
/// <param name="From">The sender's member index.</param>
/// <param name="Memory">Which memory its store holds, also the nonce that a <see cref="Welcome"/> carries back.</param>
/// <param name="Fingerprint">Hash of members, votes and shards: nodes with other settings don't fit.</param>
internal sealed record Hello(int From, ulong Memory, ulong Fingerprint)
{
    /// <summary>The newest synced batch of each member's store that the sender knows of, by member index.</summary>
    public IReadOnlyList<MemoryMark> Marks { get; init; } = [];
}

/// <summary>How far a member's memory went.</summary>
/// <param name="Memory">Which memory; 0 while none is known.</param>
/// <param name="Batch">Number of the newest batch that it has synced: more than that is never told, so no memory has
/// less.</param>
internal readonly record struct MemoryMark(ulong Memory, ulong Batch)
{
    /// <summary>
    /// The batch of a memory that two processes used at one time: above all others, so that no copy counts as the newest.
    /// </summary>
    public const ulong Shared = ulong.MaxValue;
}

/// <summary>The answer to <see cref="Hello"/>.</summary>
/// <param name="From">The answerer's member index.</param>
/// <param name="Memory">Which memory its store holds.</param>
/// <param name="HelloMemory">The memory in the hello.</param>
/// <param name="Fingerprint">Hash of its members, votes and shards.</param>
/// <param name="ClusterId">The cluster it belongs to; 0 while it belongs to none.</param>
/// <param name="Founders">The memories with which the cluster was founded, by member; empty while <see cref="ClusterId"/> is
/// 0.</param>
/// <param name="Votes">True when the answerer votes; false while it is starting or recovering.</param>
/// <param name="Full">True when its disk has no room for new values.</param>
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
    /// The newest batch of the store <see cref="HelloMemory"/> that the responder knows of, or 0 if it knows of none.
    /// </summary>
    public ulong NewestBatch { get; init; }

    /// <summary>The requester's incarnation number as the responder knows it (see <see cref="Lives"/>).</summary>
    public long Life { get; init; }

    /// <summary>
    /// True when the answerer had a memory and lost it: no cluster is founded with it unless the operator says so.
    /// </summary>
    public bool ReplacesLost { get; init; }
}
