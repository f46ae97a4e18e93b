using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Connects the gateway's links to other cells (<see cref="CellLinks"/>) to the transport. This class runs inside
/// <see cref="CoordinatorActor"/>, so it receives responses only from peers that have the members' secret.
/// </summary>
internal sealed class OtherCells
{
    private readonly PeerDirectory _peers;
    private readonly ActorSystem _system;
    private readonly IActorRef _self;
    private readonly RemoteActors _nodes;

    // The codec for frames between cells. It checks neither the cluster ID nor the member count, because both differ by cell.
    private readonly Codec _codec;

    public OtherCells(ActorSystem system, IActorRef self, IActorRef supervisor, Gateway gateway, NodeContext node)
    {
        _system = system;
        _self = self;
        _peers = PeerDirectory.For(system);
        _codec = new Codec(Votes.MaxMembers, node.Configuration.Shards);
        _nodes = new RemoteActors(system, system.Name, $"user/{ActorNames.Node}/{ActorNames.Clients}");
        Links = new CellLinks(gateway, node.Settings.FrameSize, member => _nodes.IsLinkUp(member.Host, member.Port));
        Links.Changed = () =>
        {
            var cells = Links.CreateView();
            supervisor.Tell(new OtherCellsChanged(cells), self);
            node.Shared.OtherCells = cells;
            _peers.OtherCellMembers = Links.Addresses.ToHashSet();
        };
    }

    public CellLinks Links { get; }

    /// <summary>
    /// Returns true if the message is a heartbeat response, which does not count as activity for idle detection.
    /// </summary>
    public static bool IsHeartbeat(object message) =>
        message is Frame frame && Codec.PeekKind(frame.Bytes.Span) == MessageKind.ConfigurationReply;

    public void OnConfigurationInstalled(Configuration configuration, long nowMs)
    {
        // Subscribe only if there are other cells, because every client also causes these events.
        if (configuration.Placement.HasOtherCells)
        {
            _system.EventStream.Subscribe(_self, typeof(PeerReachable));
            _system.EventStream.Subscribe(_self, typeof(PeerSuspected));
        }
        Links.OnTick(nowMs);
        Links.OnHomePlacement(configuration.Placement);
    }

    /// <summary>Handles a frame if it is a response from a member of another cell, and returns false otherwise.</summary>
    public bool TryHandle(Frame frame, IActorRef sender)
    {
        // Ignore heartbeats from unknown members, because a new cell can announce its primary before this node has learned that
        // the cell exists.
        if (IsHeartbeat(frame) && !Links.Contains(ToMember(sender.Path.Address)))
            return true;
        if (
            !Links.Placement.HasOtherCells
            || Codec.PeekKind(frame.Bytes.Span)
                is not (MessageKind.Replies or MessageKind.Announcements or MessageKind.ConfigurationReply)
            || ToMember(sender.Path.Address) is var from && !Links.Contains(from)
            || _codec.DecodeOrNull(frame.Bytes.Span) is not { } message // The coordinator counts the frame as malformed.
        )
            return false;
        return Links.TryHandle(from, message);
    }

    /// <summary>Handles a peer event from the transport. Returns false for any other message.</summary>
    public bool TryHandlePeerEvent(object message)
    {
        if (message is PeerReachable up)
            Links.OnLinkChanged(ToMember(up.Peer), isUp: true);
        else if (message is PeerUnreachable down)
            Links.OnLinkChanged(ToMember(down.Peer), isUp: false);
        else if (message is PeerSuspected peer)
            Links.OnSuspicion(ToMember(peer.Peer), peer.Suspected);
        return message is PeerReachable or PeerUnreachable or PeerSuspected;
    }

    /// <summary>Sends the requests and heartbeats that are queued for other cells.</summary>
    public void Flush(long nowMs)
    {
        Links.Flush(nowMs);
        foreach (var (member, message) in Links.Outbox)
        {
            var receiver = _nodes.Get(member.Host, member.Port);
            new OutgoingFrame(_codec.EncodeToSpan(message, clusterId: 0, _peers.GetVersion(receiver))).SendTo(receiver, _self);
        }
        Links.Outbox.Clear();
        while (Links.Unresponsive.TryDequeue(out var member))
            _nodes.RenewSession(member.Host, member.Port);
    }

    private static Member ToMember(Address address) => new(address.Host ?? "", address.Port ?? 0);
}
