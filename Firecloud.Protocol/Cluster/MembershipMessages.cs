// The local inputs and outputs of the MembershipTracker state machine. None of them is sent to another node.
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Protocol.Cluster;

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
    /// <inheritdoc cref="ClusterBootstrap.DeclaringMembers"/>
    public MemberSet Declaring { get; init; }

    /// <inheritdoc cref="MembershipTracker.DeclaredClusterId"/>
    public ulong DeclaredClusterId { get; init; }

    /// <summary>Gets the strictest size limits of any member.</summary>
    public required SizeLimits Limits { get; init; }

    /// <summary>Gets the reserve budget that each member last reported.</summary>
    public IReadOnlyList<ReserveBudget> Budgets { get; init; } = ReserveBudget.AllUnlimited;

    /// <summary>Returns true if a member is the lowest-numbered one that is usable and not avoided.</summary>
    public bool IsFirstResponsive(int member)
    {
        var responsive = Usable - Avoided;
        return responsive.Contains(member) && !Enumerable.Range(0, member).Any(responsive.Contains);
    }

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

    /// <summary>Returns false if the replica has replaced its store or installed an epoch since the view was created.</summary>
    public bool AppliesTo(ulong storeId, uint epoch) => StoreId == storeId && Epoch == epoch;

    public CoordinatorView ToCoordinatorView(int self) =>
        new(Usable, Suspected, Demoted, WarmingUp.Without(self), Installing, Full, Budgets);

    public ReplicaView ToReplicaView() =>
        new(State, Reachable, Voting, Full)
        {
            ClusterId = ClusterId,
            DeclaredClusterId = DeclaredClusterId,
            InitialStoreIds = InitialStoreIds,
            Demoted = Demoted,
            Budgets = Budgets,
        };
}

/// <summary>Describes the replica's open store. The replica sends this message when it has replaced its store.</summary>
/// <param name="store">The store. Other threads read only its thread-safe properties.</param>
/// <param name="emptyReason">A human-readable reason why the store contains no data from an earlier run.</param>
internal sealed class StoreOpened(IRecordStore store, string emptyReason)
{
    /// <summary>Gets the identity that the store had when this message was created.</summary>
    public StoreIdentity Identity { get; } = store.Identity;

    public string EmptyReason => emptyReason;

    // Read from the store, because reporting each sync would add a message to every write.
    /// <inheritdoc cref="IRecordStore.SyncedBatch"/>
    public ulong SyncedBatch => store.SyncedBatch;

    /// <summary>Gets the latest known incarnation number of each member.</summary>
    public CrashVector CrashVector => store.CrashVector;
}

/// <summary>
/// Notifies the replica that its store is stale. A stale store has lost writes that it had already reported to other members.
/// </summary>
/// <param name="StoreId">The ID of the stale store. See <see cref="StoreIdentity.Id"/>.</param>
/// <param name="Reason">A human-readable description of the evidence that the store is stale.</param>
internal sealed record StaleStoreDetected(ulong StoreId, string Reason);

/// <summary>Reports that the node has assessed its own health differently.</summary>
/// <param name="Problem">The new problem, or none if the node is healthy again.</param>
internal sealed record HealthChanged(HealthProblem Problem);

/// <summary>Reports that a member does not respond to heartbeats although its link is up. Its session must be reset.</summary>
internal sealed record MemberUnresponsive(int Member);

/// <summary>Reports a change in the listeners that the members advertise to Redis clients.</summary>
/// <param name="ByMember">The listeners, indexed by member.</param>
internal sealed record RedisListenersChanged(IReadOnlyList<RedisListeners> ByMember);
