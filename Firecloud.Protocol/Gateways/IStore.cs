using System.Runtime.CompilerServices;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>
/// Executes operations on keys through a gateway. A node and a client's connection to remote nodes each implement this interface.
/// All members are thread-safe and do not block.
/// </summary>
/// <remarks>
/// A store validates the sizes of each request, but copies nothing. It can keep the arrays of a request after the request has
/// completed, so they must never change. A node also accepts reserved keys, which its callers must not take from a user.
/// </remarks>
internal interface IStore
{
    /// <summary>Gets the maximum key and value sizes, or null until a remote node has responded.</summary>
    SizeLimits? Limits { get; }

    /// <summary>Gets the latest view of the cells, or null until a remote node has responded.</summary>
    CellView? Cells { get; }

    /// <summary>Submits a request. The result is delivered through <see cref="PendingRequest.Complete"/>.</summary>
    /// <param name="request">The request to execute, which a node charges to its <see cref="PendingRequest.Flow"/>.</param>
    void Submit(PendingRequest request);

    /// <summary>Submits several requests in one actor message.</summary>
    /// <param name="requests">The requests to execute. The caller must not modify the list afterwards.</param>
    void Submit(IReadOnlyList<PendingRequest> requests);

    /// <summary>Cancels a pending request.</summary>
    /// <param name="request">A request that was submitted to this store.</param>
    void Cancel(PendingRequest request);

    /// <summary>
    /// Records a client call in the node's request metrics. Use this for calls that run as internal requests, which the metrics
    /// exclude.
    /// </summary>
    /// <param name="request">The outcome and the latency of the call.</param>
    void Report(CompletedRequest request);
}

/// <summary>
/// A node in this process. Clients find it by its ActorSystem, so that they do not depend on the node's implementation.
/// </summary>
/// <param name="Store">The node's store.</param>
/// <param name="GetMembers">Returns the node's address, followed by the current members of its cell.</param>
internal sealed record LocalNode(IStore Store, Func<IEnumerable<Member>> GetMembers)
{
    private static readonly ConditionalWeakTable<object, LocalNode> NodesByHost = [];

    /// <summary>Gets a function that returns the cluster ID of the node's cell, or 0 if the node has not joined one.</summary>
    public Func<ulong> GetClusterId { get; init; } = () => 0;

    /// <summary>Returns the node that is registered for a host, or null if there is none.</summary>
    /// <param name="host">The ActorSystem that hosts the node.</param>
    public static LocalNode? Find(object host) => NodesByHost.TryGetValue(host, out var node) ? node : null;

    /// <summary>Registers this node.</summary>
    /// <param name="host">The ActorSystem that hosts the node. The registry references it only weakly.</param>
    public void Register(object host) => NodesByHost.AddOrUpdate(host, this);
}
