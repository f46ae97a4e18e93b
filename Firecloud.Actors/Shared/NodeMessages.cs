using Firecloud.Actors.Storage;
using Firecloud.Protocol;

namespace Firecloud.Actors.Shared;

/// <summary>To replica, coordinator and master: what can be reached, who votes.</summary>
/// <param name="Reachable">Members that the transport reaches, self included. Bit i is member i.</param>
/// <param name="Suspected">Of them, those that are silent for so long that others are asked rather than them.</param>
/// <param name="Voting">Members that said last that they vote, self included.</param>
/// <param name="State">Where this node stands.</param>
/// <param name="ClusterId">The cluster, or 0.</param>
/// <param name="Full">Members whose disk has no room for new values.</param>
/// <param name="Memory">The memory that all this is said of: <see cref="StoreIdentity.Id"/>.</param>
/// <param name="Founders">The memories that the cluster began with; empty while there is none.</param>
/// <param name="WhyNotVoting">What keeps this node from voting, or is wrong, for people; null where nothing is.</param>
/// <param name="Epoch">Of the configuration whose members these are.</param>
internal sealed record LinksChanged(
    uint Reachable,
    uint Suspected,
    uint Voting,
    NodeState State,
    ulong ClusterId,
    uint Full,
    ulong Memory,
    IReadOnlyList<ulong> Founders,
    string? WhyNotVoting,
    uint Epoch
)
{
    /// <summary>Members in reach that vote.</summary>
    public uint Usable => Reachable & Voting;

    /// <summary>Of them, those that are back since a moment ago: others stay owners rather than them.</summary>
    public uint New { get; init; }
}

/// <summary>From the replica: it opened another store than the one it began with.</summary>
/// <param name="Identity">Whose memory it holds.</param>
/// <param name="WhyEmpty">Why nothing of an earlier start is in it, for people.</param>
/// <param name="SyncedBatch">Says how far it is synced, on any thread.</param>
/// <param name="Lives">Says which lives it knows, on any thread.</param>
internal sealed record StoreOpened(StoreIdentity Identity, string WhyEmpty, Func<ulong> SyncedBatch, Func<Lives> Lives)
{
    public static StoreOpened Of(IOpenStore store) =>
        new(store.Identity, store.WhyEmpty, () => store.SyncedBatch, () => store.Lives);
}

/// <summary>To all actors of a node: the cluster has decided anew who its members are, and the own replica works by it.</summary>
/// <param name="Record">What was decided.</param>
/// <param name="Store">What the replica has now.</param>
internal sealed record RecordAdopted(ConfigurationRecord Record, StoreOpened Store);

/// <summary>From the replica: this node is no member any more, or another machine has its place.</summary>
/// <param name="Record">What was decided.</param>
internal sealed record Removed(ConfigurationRecord Record);

/// <summary>To the replica: others have heard more of its memory than is in it.</summary>
/// <param name="Memory">The memory that this is said of: <see cref="StoreIdentity.Id"/>.</param>
/// <param name="Reason">How that is known, for people.</param>
internal sealed record MemoryOutdated(ulong Memory, string Reason);

/// <summary>Sent by the coordinator when the set of shards that it owns has changed.</summary>
/// <param name="Shards">All shards that it owns now, in ascending order.</param>
internal sealed record ShardsOwned(IReadOnlyList<int> Shards);

/// <summary>From the replica: its store can't be used any more.</summary>
/// <param name="Reason">What happened, for people.</param>
internal sealed record StoreFailed(string Reason);

/// <summary>From the replica: whether its disk has room for new values.</summary>
/// <param name="Full">True when it has not.</param>
internal sealed record DiskChanged(bool Full);

/// <summary>From the replica: how its recovery goes.</summary>
/// <param name="Progress">For people; null when it is done and the replica votes.</param>
internal sealed record Recovered(string? Progress);
