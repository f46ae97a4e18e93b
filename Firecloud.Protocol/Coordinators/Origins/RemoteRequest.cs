using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Origins;

/// <summary>A request from a remote gateway, from its arrival until its reply is queued.</summary>
/// <param name="gateway">The gateway that receives the reply.</param>
/// <param name="request">The request.</param>
/// <param name="arrivedMs">The time at which the request arrived, on a monotonic clock in milliseconds.</param>
internal sealed class RemoteRequest(GatewayPeer gateway, Request request, long arrivedMs) : IRequestOrigin, IScheduledRequest
{
    public GatewayPeer Gateway => gateway;

    public Request Request => request;

    public long ArrivedMs => arrivedMs;

    /// <summary>
    /// Gets or sets a value indicating whether this node forwards a redirected request to the shard owner, which the gateway may
    /// be unable to reach. The request must have passed this node's admission checks, because the owner trusts this node.
    /// </summary>
    public bool IsForwardable { get; set; }

    public Flow Flow => gateway.From.IsOfOtherCell ? Flow.ForTag(request.PrincipalTag) : gateway.Flow;

    /// <summary>
    /// Gets the tag of the principal to which the request is charged. The tag in the request is trusted only if a cluster member
    /// sent it.
    /// </summary>
    public ushort PrincipalTag => gateway.From.Principal is null ? request.PrincipalTag : Flow.PrincipalTag;

    /// <summary>Gets a value indicating whether a member has created the request instead of forwarding it for a client.</summary>
    public bool IsCreatedByMember => gateway.From is { Principal: null, IsTrusted: true } && request.Id.Client == gateway.Id;

    public Key Key => request.Key;

    public Operation Operation => request.Operation;

    public Charge Charge { get; set; }
}
