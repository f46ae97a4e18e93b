// The client router receives only frames, and forwards them without decoding them. It drops all other kinds.
//
//   Receives                       From                      Sends
//   RequestBatch, RequestReport    a client or another cell  the frame to CoordinatorActor
//   ConfigurationRequest           a client or another cell  the frame to MasterActor
//   StatusRequest, ForwardRequest  a client or a member      the frame to MasterActor
//   RangeRequest                   a client                  the frame to RangeActor
//   SnapshotRequest                a backup user             the frame to ReplicaActor
//   WatchRequest                   a client                  the frame to WatchActor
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
    IActorRef replica,
    IActorRef watch,
    NodeContext node
) : UntypedActor
{
    private readonly DenialAudit _denials = new(Context.System);
    private readonly PeerDirectory _peers = PeerDirectory.For(Context.System);
    private readonly ClientBacklogs _backlogs = new(node.Settings.Limits, node.Settings.Memory.FrameBytes);

    protected override void PreStart()
    {
        // Log denied messages directly in the callback. Sending them to this actor would let a flood of them fill its mailbox.
        _peers.OnClientDenied = client => _denials.LogDropped(node, client);
        _peers.GetMaxClientMessageBytes = name =>
            ClientFrames.GetMaxBytes(node.Settings.Limits, node.Settings.Access.ForClientSecret(name).Level);
    }

    protected override void OnReceive(object message)
    {
        var peer = _peers.Find(Sender.Path.Address);
        if (message is not Frame frame || GetService(Codec.PeekKind(frame.Bytes.Span), peer) is not { } service)
        {
            node.Counters.CountBadFrame();
            if (node.Settings.Access.HasSecret && peer is not { Client: null })
                _denials.LogDropped(node, peer);
            return;
        }
        frame.MayBeFromClient = true;
        // The senders without a client secret share one backlog.
        if (peer is { Member: >= 0 } || _backlogs.TryAdd(peer?.Client ?? "", service, frame))
            GetActor(service).Forward(frame);
    }

    // The rights for a snapshot are checked here too, so that no other client can fill the replica's mailbox.
    private ClientService? GetService(MessageKind kind, PeerIdentity? peer) =>
        kind == MessageKind.SnapshotRequest && node.Settings.Access.ForPeer(peer) is { IsBackupUser: true }
            ? ClientService.Replica
            : ClientFrames.GetService(kind);

    private IActorRef GetActor(ClientService service) =>
        service switch
        {
            ClientService.Coordinator => coordinator,
            ClientService.Master => master,
            ClientService.Ranges => ranges,
            ClientService.Replica => replica,
            _ => watch,
        };
}
