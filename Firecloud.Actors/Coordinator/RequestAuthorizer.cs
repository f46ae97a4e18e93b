using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Authorizes and audits the messages that a coordinator receives from the network. The requests of a client are authorized
/// before they can be forwarded, because the shard owner trusts this node.
/// </summary>
/// <param name="system">The node's actor system.</param>
/// <param name="auditKind">The configured audit level.</param>
internal sealed class RequestAuthorizer(ActorSystem system, AuditKind auditKind)
{
    private readonly ActorSystem _system = system;
    private readonly DenialAudit _denials = new(system);

    /// <summary>Gets the audit of client writes, or null if writes are not audited.</summary>
    public ClientWriteAudit? WriteAudit { get; } =
        auditKind == AuditKind.Writes ? new ClientWriteAudit(system, Logging.GetLogger(system, "clients")) : null;

    /// <summary>Returns true if the caller may add its measurements to the node's request metrics.</summary>
    public static bool MayReport(Caller caller) => caller.GetDenial(AccessLevel.Read) is null;

    /// <summary>Returns true if the sender may send replies, which requires a member whose session is still open.</summary>
    public bool MayReply(NodeContext node, IActorRef sender, Frame frame) =>
        Caller.Identify(node, _system, sender, frame) is { IsMember: true };

    /// <summary>Returns the batch with its invalid and forbidden requests marked, or null if it must be dropped.</summary>
    public RequestBatch? Authorize(NodeContext node, RequestBatch batch, Caller caller, SizeLimits limits)
    {
        if (!caller.IsMember && WriteAudit?.MustDiscard(batch) == true)
            return null;
        batch = RequestValidation.MarkInvalid(batch, caller, limits);
        for (var i = 0; i < batch.Requests.Count; i++)
        {
            if (batch.Requests[i] is { IsDenied: true } denied && !IsInWriteAudit(denied))
                _denials.Log(node, caller, denied);
        }
        return batch;
    }

    private bool IsInWriteAudit(Request request) => WriteAudit is not null && !request.Operation.IsRead;
}
