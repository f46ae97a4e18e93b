using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>Identifies a store and the cluster member that it belongs to. See recovery in docs/internals/protocol.md.</summary>
/// <param name="Id">
/// The store ID, a random number that is generated when an empty store is created. The value 0 means that no ID has been
/// generated yet.
/// </param>
internal sealed record StoreIdentity(ulong Id)
{
    /// <summary>Gets the ID of the cluster that the store belongs to, or 0 if it belongs to none.</summary>
    public ulong ClusterId { get; init; }

    /// <summary>
    /// Gets the store ID that each member had when the cluster was bootstrapped. The list is empty if the store belongs to no
    /// cluster.
    /// </summary>
    public IReadOnlyList<ulong> InitialStoreIds { get; init; } = [];

    /// <summary>
    /// Gets the epoch in which the member that owns this store joined the cluster. See <see cref="Member.JoinedInEpoch"/>.
    /// </summary>
    public uint JoinedInEpoch { get; init; } = Configuration.FirstEpoch;

    /// <summary>
    /// Gets a value indicating whether a recovery is still copying data into the store. If the node restarts in this state, the
    /// store is treated as lost.
    /// </summary>
    public bool IsRecovering { get; init; }

    /// <summary>
    /// Gets a value indicating whether the store was created to replace a lost store. Such a store prevents the automatic
    /// bootstrap of a new cluster.
    /// </summary>
    public bool ReplacesLostStore { get; init; }

    /// <summary>
    /// Gets a value indicating whether the store holds a member's complete state, which is required for voting.
    /// </summary>
    public bool IsComplete => ClusterId != 0 && !IsRecovering;
}
