namespace Firecloud.Protocol.Model;

/// <summary>The state of a node with respect to cluster membership and voting.</summary>
internal enum NodeState
{
    /// <summary>The store is empty, and the node does not know a cluster yet.</summary>
    Waiting,

    /// <summary>
    /// The store is complete, and the node is checking with the other members that the store is not a stale copy.
    /// </summary>
    VerifyingStore,

    /// <summary>
    /// The node is an initial member and is waiting for its store to sync the cluster identity, after which the store is
    /// complete.
    /// </summary>
    Joining,

    /// <summary>The node is a voting member of the cluster.</summary>
    Voting,

    /// <summary>
    /// The node has lost the state of an earlier incarnation and must not vote until it has recovered from the other members.
    /// </summary>
    Recovering,

    /// <summary>The store has failed. Its contents are uncertain, so the node does not vote until it is restarted.</summary>
    StoreFailed,
}
