// This file defines the events that a node publishes on the EventStream of its actor system. See docs/guides/node-events.md.
using System.Diagnostics.CodeAnalysis;

namespace Firecloud.Actors.Node;

/// <summary>A change in the local node's view of the cluster, published on the EventStream of the node's ActorSystem.</summary>
/// <remarks>
/// The events are hints for monitoring and load balancing; only the result of a request proves that the cluster served it. Use
/// <see cref="FirecloudNode.Subscribe"/> to receive the current state before the changes.
/// </remarks>
public interface INodeEvent;

/// <summary>Indicates that the node has switched to a new cluster membership, which is identified by an epoch number.</summary>
/// <param name="Epoch">
/// The epoch number. It increases whenever a membership change, a forced recovery or a restore installs a new set of members or
/// votes.
/// </param>
/// <param name="Votes">The votes of each member, by its <c>host:port</c> address.</param>
public sealed record MembershipChanged(uint Epoch, IReadOnlyDictionary<string, int> Votes) : INodeEvent;

/// <summary>Indicates that another member has started responding to this node, directly or through relays.</summary>
/// <param name="Address">The member's <c>host:port</c> address.</param>
public sealed record MemberReachable(string Address) : INodeEvent;

/// <summary>
/// Indicates that a member is no longer reachable. The member has stopped responding, was removed, or has not responded since the
/// epoch changed.
/// </summary>
/// <param name="Address">The member's <c>host:port</c> address.</param>
public sealed record MemberUnreachable(string Address) : INodeEvent;

/// <summary>Indicates that the number of reachable votes or the quorum size has changed.</summary>
/// <param name="VotesReachable">The total votes of all reachable voting members, including this node if it can vote.</param>
/// <param name="VotesNeeded">The number of votes required for a quorum.</param>
public sealed record QuorumChanged(int VotesReachable, int VotesNeeded) : INodeEvent
{
    /// <summary>True if enough votes are reachable to serve requests.</summary>
    public bool HasQuorum => VotesReachable >= VotesNeeded;
}

/// <summary>Indicates that this node has started or stopped voting, or that its reason for not voting has changed.</summary>
/// <param name="State">The new voting state of the node.</param>
public sealed record VotingStateChanged(VotingState State) : INodeEvent;

/// <summary>Indicates that the set of shards that this node owns has changed.</summary>
/// <remarks>
/// A previous owner does not learn immediately that it has been replaced, so two nodes may report the same shard.
/// </remarks>
/// <param name="OwnedShards">All shards that the node owns now, in ascending order.</param>
[Experimental("FIRECLOUD001")]
public sealed record ShardOwnershipChanged(IReadOnlyList<int> OwnedShards) : INodeEvent;

/// <summary>Specifies whether a node can vote and, if not, the reason.</summary>
public enum VotingState
{
    /// <summary>
    /// The node is waiting for the cluster to bootstrap, or for the other members to confirm that its store is not an old copy.
    /// </summary>
    Waiting,

    /// <summary>The node participates in quorums.</summary>
    Voting,

    /// <summary>The node has lost its state and does not vote until it has copied the state of the other members.</summary>
    Recovering,

    /// <summary>The node's store has failed, and the node does not vote until it is restarted.</summary>
    Failed,
}
