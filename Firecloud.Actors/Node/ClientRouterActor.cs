using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Node;

/// <summary>
/// Receives all messages from remote clients and forwards each permitted message kind to the actor that handles it.
/// </summary>
/// <remarks>
/// This is the only actor that a peer with the client secret can reach, as enforced by the transport's client-paths setting.
/// Replication messages and admin commands require the members' secret.
/// </remarks>
internal sealed class ClientRouterActor(
    IActorRef coordinator,
    IActorRef master,
    IActorRef ranges,
    IActorRef watch,
    NodeContext node
) : UntypedActor
{
    private readonly DenialAudit _denials = new(Context.System);
    private readonly PeerDirectory _peers = PeerDirectory.For(Context.System);

    // Log denied messages directly in the callback. Sending them to this actor would let a flood of them fill its mailbox.
    protected override void PreStart() => _peers.OnClientDenied = client => _denials.LogDropped(node, client);

    protected override void OnReceive(object message)
    {
        var frame = message as Frame;
        frame?.MayBeFromClient = true;
        switch (frame is null ? 0 : Codec.PeekKind(frame.Bytes.Span))
        {
            case MessageKind.Requests or MessageKind.RequestReport:
                coordinator.Forward(message);
                break;
            case MessageKind.StatusRequest or MessageKind.ConfigurationRequest or MessageKind.ForwardRequest:
                master.Forward(message);
                break;
            case MessageKind.RangeRequest:
                ranges.Forward(message);
                break;
            case MessageKind.WatchRequest:
                watch.Forward(message);
                break;
            default:
                node.Counters.CountBadFrame();
                var peer = _peers.Find(Sender.Path.Address);
                if (node.Settings.Access.HasSecret && peer is not { Client: null })
                    _denials.LogDropped(node, peer);
                break;
        }
    }
}
