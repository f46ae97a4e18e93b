namespace Firecloud.Protocol.Model;

/// <summary>The state of a node with respect to cluster membership and voting.</summary>
internal enum NodeState
{
    /// <summary>The store is empty, and the node is waiting to bootstrap or discover a cluster.</summary>
    Waiting,

    /// <summary>
    /// The node has restarted with an existing store and is checking with the other members that the store is not a stale copy.
    /// </summary>
    VerifyingStore,

    /// <summary>
    /// The node is an initial member of a new cluster and is waiting for the cluster identity to be synced to its store.
    /// </summary>
    Joining,

    /// <summary>The node is a voting member of the cluster.</summary>
    Voting,

    /// <summary>The node has lost its state and must not vote until it has recovered that state from the other members.</summary>
    Recovering,

    /// <summary>The store has failed. Its contents are uncertain, so the node does not vote until it is restarted.</summary>
    StoreFailed,
}
