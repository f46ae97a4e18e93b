using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Storage;

namespace Firecloud.Actors.Runtime;

/// <summary>
/// The parts of a node that the package Firecloud.Testing replaces. A production node has no hooks, and no setting enables them.
/// </summary>
internal interface INodeTestHooks
{
    /// <summary>Gets the rules that the node's coordinator applies.</summary>
    Rules Rules { get; }

    /// <summary>Returns the store that the node uses.</summary>
    /// <param name="openConfiguredStore">A function that opens the store that the node's settings specify.</param>
    IOpenStore OpenStore(Func<IOpenStore> openConfiguredStore);

    /// <summary>Filters a remote client's batch, and returns the requests that the node should execute.</summary>
    /// <param name="batch">The requests that the client has sent.</param>
    /// <param name="replies">The replies that the node should send for all other requests of the batch.</param>
    RequestBatch FilterRequests(RequestBatch batch, out IReadOnlyList<Reply> replies);

    /// <summary>
    /// Intercepts an in-process request. Returns the request to execute, or null if the hook has already completed it.
    /// </summary>
    PendingRequest? FilterLocalRequest(PendingRequest request);

    /// <summary>Returns the refusal for a client's range read, or null if the node should execute the read.</summary>
    OperationResult? FilterRangeRequest();

    /// <summary>Returns the replies that the node should send instead of the given ones.</summary>
    ReplyBatch FilterReplies(ReplyBatch batch);
}
