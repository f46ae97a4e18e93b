// NodeEvents.cs - the events that a node publishes on the EventStream of its ActorSystem (docs/how-to/node-events.md).
namespace Firecloud.Actors.Node;

/// <summary>A change in the local node's view of the cluster, published on the EventStream of the node's ActorSystem.</summary>
/// <remarks>
/// The events are hints for monitoring and load balancing; only the result of a request proves that the cluster served it. Use
/// <see cref="FirecloudNode.Subscribe"/> to receive the current state before the changes.
/// </remarks>
public interface INodeEvent;

/// <summary>The node has installed the membership of a new epoch.</summary>
/// <param name="Epoch">The epoch, which increases with each step of a membership change, a forced recovery and a restore.</param>
/// <param name="Votes">The votes of each member, by its <c>host:port</c> address.</param>
public sealed record MembershipChanged(uint Epoch, IReadOnlyDictionary<string, int> Votes) : INodeEvent;

/// <summary>Another member has started responding to this node, directly or through relays.</summary>
/// <param name="Address">The member's <c>host:port</c> address.</param>
public sealed record MemberReachable(string Address) : INodeEvent;

/// <summary>A member that was reachable has stopped responding, was removed, or has not responded in a new epoch yet.</summary>
/// <param name="Address">The member's <c>host:port</c> address.</param>
public sealed record MemberUnreachable(string Address) : INodeEvent;

/// <summary>The number of votes that this node can reach, or the number that it needs, has changed.</summary>
/// <param name="VotesReachable">The votes of all reachable voting members, including this node if it votes.</param>
/// <param name="VotesNeeded">The votes that make a quorum.</param>
public sealed record QuorumChanged(int VotesReachable, int VotesNeeded) : INodeEvent
{
    /// <summary>True if enough votes are reachable to serve requests.</summary>
    public bool HasQuorum => VotesReachable >= VotesNeeded;
}

/// <summary>This node has started or stopped voting, or its reason for not voting has changed.</summary>
/// <param name="State">The new state.</param>
public sealed record VotingStateChanged(VotingState State) : INodeEvent;

/// <summary>The set of shards that this node owns has changed.</summary>
/// <remarks>A deposed owner learns of its successor with a delay, so two nodes may report the same shard.</remarks>
/// <param name="OwnedShards">All shards that the node owns now, in ascending order.</param>
public sealed record ShardOwnershipChanged(IReadOnlyList<int> OwnedShards) : INodeEvent;

/// <summary>Whether a node votes, and if not, why.</summary>
public enum VotingState
{
    /// <summary>The node waits for the cluster to form, or for the other members to confirm that its store is current.</summary>
    Waiting,

    /// <summary>The node votes.</summary>
    Voting,

    /// <summary>The node has lost its state and does not vote until it has copied the state of the other members.</summary>
    Recovering,

    /// <summary>The node's store has failed, and the node does not vote until it is restarted.</summary>
    Failed,
}
