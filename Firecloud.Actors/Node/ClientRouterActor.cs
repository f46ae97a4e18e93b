using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Wire;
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
    NodeCounters counters
) : UntypedActor
{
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
                counters.CountBadFrame();
                break;
        }
    }
}
