using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Master;

/// <summary>Forwards read-only requests to members that the requesting client cannot reach itself.</summary>
/// <remarks>
/// The other member sees this node as the sender, so only requests that the client could also send directly are forwarded. A
/// request that is not forwarded gets no response, like a direct request that is not allowed or not delivered.
/// </remarks>
/// <param name="system">The node's actor system.</param>
internal sealed class RequestForwarder(ExtendedActorSystem system)
{
    private const int MaxPendingPerActor = 64;
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(2);

    // The limit applies to each target, so that requests for a member that is down do not displace the others.
    private readonly List<(ActorPath Target, Task Response)> _pending = [];

    /// <summary>Forwards a request, and sends the member's response to the requester unchanged.</summary>
    public void Forward(NodeContext node, ForwardRequest request, IActorRef requester)
    {
        var actor = Codec.PeekKind(request.Request) switch
        {
            MessageKind.StatusRequest => ActorNames.Clients,
            MessageKind.ScanRequest when UdpTransport.FindPeer(system, requester.Path.Address) is { Client: null } =>
                ActorNames.Scans,
            _ => null,
        };
        if (actor is null || request.Request.Length > node.Settings.FrameSize)
        {
            node.Counters.CountBadFrame();
            return;
        }
        var target = node
            .Others.Select(peer => peer.Coordinator.Path.Parent / actor)
            .FirstOrDefault(path => $"{path.Address.Host}:{path.Address.Port}" == request.Member);
        _pending.RemoveAll(pending => pending.Response.IsCompleted);
        if (target is not null && _pending.Count(pending => pending.Target.Equals(target)) < MaxPendingPerActor)
            _pending.Add((target, ForwardAsync(system.Provider.ResolveActorRef(target), new Frame(request.Request), requester)));
    }

    private static async Task ForwardAsync(IActorRef target, Frame request, IActorRef requester)
    {
        try
        {
            requester.Tell(await target.Ask<Frame>(request, Timeout).ConfigureAwait(false), ActorRefs.NoSender);
        }
        catch (AskTimeoutException)
        {
            // The requester has its own timeout.
        }
    }
}
