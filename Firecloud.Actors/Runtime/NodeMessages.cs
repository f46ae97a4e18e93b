using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Space;

namespace Firecloud.Actors.Runtime;

/// <summary>Notifies the local actors that the replica has installed a new cluster configuration.</summary>
/// <param name="Record">The configuration that was installed.</param>
/// <param name="Store">The state of the replica's store after the installation.</param>
internal sealed record ConfigurationInstalled(ConfigurationRecord Record, StoreOpened Store);

/// <summary>Sent by the replica when this node has been removed from the cluster or replaced by another machine.</summary>
/// <param name="Record">The configuration that no longer contains this node.</param>
internal sealed record LocalMemberRemoved(ConfigurationRecord Record);

/// <summary>Sent by the coordinator when the set of shards that it owns has changed.</summary>
/// <param name="Shards">All shards that the coordinator now owns, in ascending order.</param>
internal sealed record ShardsOwned(IReadOnlyList<int> Shards);

/// <summary>Tells the membership actor to report to the other members that this node is about to stop.</summary>
internal sealed record AnnounceShutdown;

/// <summary>Tells the coordinator to stop serving. It responds with true when it has completed its writes.</summary>
internal sealed record StopServing;

/// <summary>
/// Tells the coordinator to pause all shards before a new epoch is distributed. It then notifies the master actor.
/// </summary>
/// <param name="Epoch">The new epoch.</param>
internal sealed record PauseForEpoch(uint Epoch);

/// <summary>Sent by the coordinator when the cluster map or the state of another cell has changed.</summary>
/// <param name="Cells">The new view of the cells.</param>
internal sealed record OtherCellsChanged(CellView Cells);

/// <summary>Sent by the coordinator when the evictor must start, stop or use another amount of free space.</summary>
/// <param name="FreeBytes">See <see cref="CellSpace.EvictorFreeBytes"/>.</param>
internal sealed record EvictorSpaceChanged(long? FreeBytes);

/// <summary>Sent by the page collector when it has fallen behind or caught up.</summary>
/// <param name="IsBehind">True if the writers of B+-tree pages must be throttled.</param>
internal sealed record CollectorBacklogChanged(bool IsBehind);

/// <summary>Sent by the node when <c>firecloud.cluster-id</c> has been reloaded.</summary>
/// <param name="ClusterId">The value of the setting, or 0 if it is empty.</param>
internal sealed record ClusterIdDeclared(ulong ClusterId);

/// <summary>Sent by the membership actor when <see cref="ServiceView.ClusterAddresses"/> has changed.</summary>
/// <param name="Addresses">The Redis Cluster addresses of the local cell.</param>
internal sealed record RedisAddressesChanged(IReadOnlyList<string> Addresses);

/// <summary>Sent by the replica when its space usage has changed in a way that concerns garbage collection or eviction.</summary>
/// <param name="Space">The space usage of the local store.</param>
internal sealed record StoreSpaceChanged(SpaceReport Space);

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

/// <summary>Reports that the local replica has stored a value for one of the <see cref="AttachmentKeys"/>.</summary>
internal sealed record AttachmentStored(Key Key, byte[] Value);
