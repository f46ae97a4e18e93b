using Firecloud.Protocol.Health;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;

namespace Firecloud.Actors.Runtime;

/// <summary>Notifies the local actors of a change in which members are reachable and can vote.</summary>
/// <param name="Reachable">The reachable members, including this node.</param>
/// <param name="Suspected">
/// The reachable members that are suspected because their responses are overdue. Requests prefer other members.
/// </param>
/// <param name="Voting">
/// The members that can vote, according to their latest heartbeat responses. Includes this node if it can vote.
/// </param>
/// <param name="State">The voting state of this node.</param>
/// <param name="ClusterId">The cluster ID, or 0 if this node has not joined a cluster.</param>
/// <param name="Full">The members whose disks are too full to accept new values.</param>
/// <param name="StoreId">The ID of the local store to which this view applies. See <see cref="StoreIdentity.Id"/>.</param>
/// <param name="InitialStoreIds">
/// The random IDs of the stores that the members had when the cluster was created, or an empty list before it is created.
/// </param>
/// <param name="NotVotingReason">
/// A human-readable reason why this node cannot vote or is unhealthy, or null if there is no problem.
/// </param>
/// <param name="Epoch">The epoch of the configuration to which the member sets refer.</param>
internal sealed record MembershipViewChanged(
    MemberSet Reachable,
    MemberSet Suspected,
    MemberSet Voting,
    NodeState State,
    ulong ClusterId,
    MemberSet Full,
    ulong StoreId,
    IReadOnlyList<ulong> InitialStoreIds,
    string? NotVotingReason,
    uint Epoch
)
{
    /// <inheritdoc cref="Protocol.Cluster.ClusterBootstrap.DeclaringMembers"/>
    public MemberSet Declaring { get; init; }

    /// <summary>Gets the reserve budget that each member last reported.</summary>
    public IReadOnlyList<ReserveBudget> Budgets { get; init; } = ReserveBudget.AllUnlimited;

    /// <summary>Gets the members that are both reachable and voting.</summary>
    public MemberSet Usable => Reachable & Voting;

    /// <summary>
    /// Gets the reachable voting members that became available only recently. They are avoided as shard owners while they warm
    /// up.
    /// </summary>
    public MemberSet WarmingUp { get; init; }

    /// <summary>Gets the members that responded in the previous epoch and have not responded in this one yet.</summary>
    public MemberSet Installing { get; init; }

    /// <summary>Gets the health problem that each member last reported.</summary>
    public MemberProblems Problems { get; init; }

    /// <summary>Gets the slow members that no quorum needs, which can include this node.</summary>
    public MemberSet Demoted { get; init; }

    /// <summary>Gets the members that requests avoid, because they are suspected or demoted.</summary>
    public MemberSet Avoided => Suspected | Demoted;
}

/// <summary>
/// Describes the replica's open store. The replica sends this message when it has replaced its store after a restart.
/// </summary>
/// <param name="Identity">The identity of the store.</param>
/// <param name="EmptyReason">A human-readable reason why the store contains no data from an earlier run.</param>
/// <param name="SyncedBatch">A thread-safe function that returns the number of the most recently synced batch.</param>
/// <param name="CrashVector">
/// A thread-safe function that returns the latest known incarnation number of each member. The number increases whenever the
/// member recovers from losing its data.
/// </param>
internal sealed record StoreOpened(
    StoreIdentity Identity,
    string EmptyReason,
    Func<ulong> SyncedBatch,
    Func<CrashVector> CrashVector
)
{
    public static StoreOpened From(IOpenStore store) =>
        new(store.Identity, store.EmptyReason, () => store.SyncedBatch, () => store.CrashVector);
}

/// <summary>Notifies the local actors that the replica has installed a new cluster configuration.</summary>
/// <param name="Record">The configuration that was installed.</param>
/// <param name="Store">The state of the replica's store after the installation.</param>
internal sealed record ConfigurationInstalled(ConfigurationRecord Record, StoreOpened Store);

/// <summary>Sent by the replica when this node has been removed from the cluster or replaced by another machine.</summary>
/// <param name="Record">The configuration that no longer contains this node.</param>
internal sealed record LocalMemberRemoved(ConfigurationRecord Record);

/// <summary>
/// Notifies the replica that its store is stale. A stale store has lost writes that it had already reported to other members.
/// </summary>
/// <param name="StoreId">The ID of the stale store. See <see cref="StoreIdentity.Id"/>.</param>
/// <param name="Reason">A human-readable description of the evidence that the store is stale.</param>
internal sealed record StaleStoreDetected(ulong StoreId, string Reason);

/// <summary>Sent by the coordinator when the set of shards that it owns has changed.</summary>
/// <param name="Shards">All shards that the coordinator now owns, in ascending order.</param>
internal sealed record ShardsOwned(IReadOnlyList<int> Shards);

/// <summary>Tells the membership actor to report to the other members that this node is about to stop.</summary>
internal sealed record AnnounceShutdown;

/// <summary>Tells the coordinator to stop serving. It responds with true when it has completed its writes.</summary>
internal sealed record StopServing;

/// <summary>Tells the coordinator to pause all shards before a new epoch is distributed.</summary>
/// <param name="Epoch">The new epoch.</param>
/// <param name="OnPaused">A callback that distributes the epoch. It runs on the coordinator's thread.</param>
internal sealed record PauseForEpoch(uint Epoch, Action OnPaused);

/// <summary>Sent by the replica when its store has failed and can no longer be used.</summary>
/// <param name="Reason">A human-readable description of the failure.</param>
internal sealed record StoreFailed(string Reason);

/// <summary>Sent by the replica when its disk becomes full, has free space again, or has another budget.</summary>
/// <param name="IsFull">True if the disk is too full to accept new values.</param>
/// <param name="Budget">The part of the reserve that writes may still use.</param>
internal sealed record DiskSpaceChanged(bool IsFull, ReserveBudget Budget);

/// <summary>Sent by the replica to report the progress of its recovery.</summary>
/// <param name="Progress">
/// A human-readable description of the progress, or null if recovery is complete and the replica can vote.
/// </param>
internal sealed record RecoveryProgress(string? Progress);
