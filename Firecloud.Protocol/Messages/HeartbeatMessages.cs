using Firecloud.Protocol.Health;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>A heartbeat that each member sends to the other members, both during and after cluster bootstrap.</summary>
/// <param name="From">The sender's member index.</param>
/// <param name="StoreId">
/// The ID of the sender's store. The ID also serves as the nonce that the <see cref="HeartbeatResponse"/> echoes.
/// </param>
/// <param name="Fingerprint">
/// A hash of the members, votes and shard count, which detects nodes with incompatible settings.
/// </param>
internal sealed record Heartbeat(int From, ulong StoreId, ulong Fingerprint)
{
    /// <summary>Gets the revision of the sender's configuration record. The frame carries the epoch.</summary>
    public uint Revision { get; init; }

    /// <summary>Gets the latest write batch that each member is known to have synced to disk, indexed by member.</summary>
    public IReadOnlyList<StoreWatermark> StoreWatermarks { get; init; } = [];

    /// <summary>Gets the time of the sender's monotonic clock in milliseconds, which the response echoes.</summary>
    public long SentMs { get; init; }
}

/// <summary>Identifies the latest write batch that a member's store is known to have synced.</summary>
/// <param name="StoreId">The ID of the store, or 0 if the store is unknown.</param>
/// <param name="Batch">
/// The number of the latest synced batch. The number is published only after the sync, so a copy of the store whose last batch is
/// below this number is stale.
/// </param>
internal readonly record struct StoreWatermark(ulong StoreId, ulong Batch)
{
    /// <summary>
    /// A sentinel write batch number, which indicates that two processes have run on copies of the same store. The value exceeds
    /// every real batch number, so both copies are treated as out of date.
    /// </summary>
    public const ulong UsedConcurrently = ulong.MaxValue;
}

/// <summary>The response to a <see cref="Heartbeat"/>.</summary>
/// <param name="From">The responder's member index.</param>
/// <param name="StoreId">The ID of the responder's store.</param>
/// <param name="RequesterStoreId">The store ID from the heartbeat that this message responds to.</param>
/// <param name="Fingerprint">A hash of the responder's members, votes and shard count.</param>
/// <param name="ClusterId">The ID of the responder's cluster, or 0 if the responder has not joined a cluster.</param>
/// <param name="InitialStoreIds">
/// The IDs of the stores with which the cluster was bootstrapped, indexed by member. Empty while <see cref="ClusterId"/> is 0.
/// </param>
/// <param name="CanVote">True if the responder can vote, or false while it is starting or recovering.</param>
/// <param name="IsDiskFull">True if the responder's disk has no space for new values.</param>
internal sealed record HeartbeatResponse(
    int From,
    ulong StoreId,
    ulong RequesterStoreId,
    ulong Fingerprint,
    ulong ClusterId,
    IReadOnlyList<ulong> InitialStoreIds,
    bool CanVote,
    bool IsDiskFull
)
{
    /// <summary>Gets the part of its reserve that the responder offers while its disk is full.</summary>
    public ReserveBudget Budget { get; init; } = ReserveBudget.Unlimited;

    /// <summary>
    /// Gets the sequence number of the last write batch that the heartbeat's sender has synced to disk, as far as the responder
    /// knows. The value is 0 if the responder knows of no such batch.
    /// </summary>
    public ulong NewestBatch { get; init; }

    /// <summary>Gets the value of the responder's setting <c>firecloud.cluster-id</c>, or 0 if it is not set.</summary>
    public ulong DeclaredClusterId { get; init; }

    /// <summary>Gets the requester's incarnation number as the responder knows it (see <see cref="CrashVector"/>).</summary>
    public long Incarnation { get; init; }

    /// <summary>
    /// Gets a value indicating whether the responder's store replaces a store that was lost. Such a member takes part in a
    /// cluster bootstrap only on an explicit operator command.
    /// </summary>
    public bool ReplacesLostStore { get; init; }

    /// <summary>Gets the <see cref="Heartbeat.SentMs"/> of the heartbeat that this message responds to.</summary>
    public long HeartbeatSentMs { get; init; }

    /// <summary>Gets the time of the responder's wall clock, in Unix milliseconds.</summary>
    public long WallMs { get; init; }

    /// <summary>Gets the responder's assessment of its own health.</summary>
    public HealthProblem Problem { get; init; }

    public MemberDelays Delays { get; init; }

    public RedisListeners RedisListeners { get; init; } = RedisListeners.None;
}

/// <summary>The addresses that a member advertises to Redis clients, as host:port. An empty string means no listener.</summary>
/// <param name="Server">The address of the Redis protocol listener.</param>
/// <param name="Sentinel">The address of the Sentinel listener.</param>
internal sealed record RedisListeners(string Server, string Sentinel)
{
    public static readonly RedisListeners None = new("", "");

    /// <summary>Gets the address of the Redis Cluster listener.</summary>
    public string Cluster { get; init; } = "";

    /// <summary>Gets a value indicating whether the member has claimed the role of the primary, which Sentinel names.</summary>
    public bool IsPrimary { get; init; }
}
