// Sends this node's datagrams through relays and relays datagrams for other members.
//
// Any thread may send, because the routing table is read without a lock. Only the receive thread processes incoming datagrams.
using System.Net;
using Firecloud.Common.Timing;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Routing;

/// <summary>
/// Counters of relayed datagrams. Any thread may update <see cref="RedundantCopies"/> atomically.
/// Only the receive thread updates the other counters.
/// </summary>
internal sealed class RelayCounters
{
    public long Relayed;
    public long Rejected;
    public long RateLimited;
    public long ReceivedViaRelay;
    public long RedundantCopies;
}

/// <summary>
/// The overlay network: the member table, the router and the relay policy. A new instance is created when the membership changes.
/// </summary>
/// <param name="members">The cluster members.</param>
/// <param name="router">The router that provides the routes.</param>
/// <param name="relayBytesPerSecond">
/// The maximum rate at which this node relays data for other members, in bytes per second.
/// </param>
internal sealed class Overlay(MemberTable members, Router router, long relayBytesPerSecond)
{
    public MemberTable Members { get; } = members;

    public Router Router { get; } = router;

    public RelayPolicy Relay { get; } = new(members.Self, relayBytesPerSecond);
}

/// <summary>Sends datagrams to members over their current routes, and to all other peers directly.</summary>
/// <param name="sender">The sender that transmits a datagram to its next hop.</param>
internal sealed class RoutedNetwork(DatagramSender sender)
{
    private volatile Overlay? _overlay;

    /// <summary>
    /// Gets or sets the overlay network. The value is null if this node is not a member, in which case all datagrams are sent
    /// directly.
    /// </summary>
    public Overlay? Overlay
    {
        get => _overlay;
        set => _overlay = value;
    }

    public RelayCounters Counters { get; } = new();

    /// <summary>Gets the sender that transmits directly to an address, without routing.</summary>
    public DatagramSender Sender => sender;

    /// <summary>
    /// Returns the ID of the member at an address. Returns -1 if the peer or this node
    /// is not a member.
    /// </summary>
    public int FindMember(PeerKey key) => _overlay?.Members.FindByKey(key) ?? -1;

    /// <summary>Returns the origin and destination IDs for the header of a datagram to a peer.</summary>
    /// <param name="member">The member ID of the peer, or -1 for a non-member.</param>
    public (ushort Origin, ushort Destination) GetHeaderIds(int member) =>
        _overlay?.Members is not { } members || member < 0
            ? (DatagramHeader.NoMemberId, DatagramHeader.NoMemberId)
            : (members.ToHeaderId(members.Self), members.ToHeaderId(member));

    /// <summary>Returns true if this node currently receives datagrams directly from a member.</summary>
    public bool IsDirectLinkUp(int member) => GetRouter(member)?.Table.IsDirectLinkUp(member) ?? false;

    /// <summary>Returns true if a datagram arrived directly from a member after the given time in microseconds.</summary>
    public bool HasReceivedSince(int member, long sinceUs) => GetRouter(member)?.HasReceivedSince(member, sinceUs) ?? false;

    /// <inheritdoc cref="Router.MayRouteBeStale"/>
    public bool MayRouteBeStale(int member, long nowUs) => GetRouter(member)?.MayRouteBeStale(member, nowUs) ?? false;

    /// <summary>Records that a non-duplicate session packet arrived directly from a member.</summary>
    public void OnReceivedFrom(int member) => GetRouter(member)?.OnReceivedFrom(member, MonotonicClock.NowUs);

    /// <summary>Sends a datagram over the current route if the peer is a member, and directly otherwise.</summary>
    /// <param name="datagram">The encrypted or checksummed datagram. This method writes the route into its header.</param>
    /// <param name="to">The peer's address.</param>
    /// <param name="key">The peer's IP address and port.</param>
    /// <param name="selection">The paths to use if the peer is a member.</param>
    /// <param name="replyVia">The member ID of an additional relay to use, or -1 for none.</param>
    public void Send(
        Span<byte> datagram,
        SocketAddress to,
        PeerKey key,
        PathSelection selection = PathSelection.Primary,
        int replyVia = -1
    )
    {
        var overlay = _overlay;
        var member = overlay?.Members.FindByKey(key) ?? -1;
        if (member < 0 || DatagramHeader.HasNoOriginId(datagram))
        {
            sender.Send(datagram, to, key);
            return;
        }
        Span<RoutePath> paths = stackalloc RoutePath[RouteTable.MaxPaths];
        var router = overlay!.Router;
        var isSilent = replyVia >= 0 && router.IsDirectLinkSilent(member, MonotonicClock.NowUs);
        paths = paths[..router.Table.SelectPaths(paths, member, selection, datagram.Length, replyVia, isSilent)];
        if (paths.Length > 1)
            Interlocked.Add(ref Counters.RedundantCopies, paths.Length - 1);
        foreach (var path in paths)
            SendAlong(overlay.Members, path, member, datagram);
    }

    /// <summary>
    /// Routes a received datagram. A datagram for another member is relayed. For a datagram that was relayed to this node, the
    /// method determines the original sender.
    /// </summary>
    /// <param name="datagram">The received datagram, not yet authenticated or decrypted.</param>
    /// <param name="from">
    /// The source address. For a relayed datagram, the address is replaced with that of the originating member.
    /// </param>
    /// <param name="via">The ID of the member that relayed the datagram, or -1 if the datagram arrived directly.</param>
    /// <returns>True if this node must process the datagram, and false if the datagram was relayed or dropped.</returns>
    public bool RouteIncoming(Span<byte> datagram, ref SocketAddress from, out int via)
    {
        via = -1;
        if (!DatagramHeader.TryPeek(datagram, out var kind, out var hops, out var originId, out var destinationId))
            return true;
        if (_overlay is not { } overlay || originId == DatagramHeader.NoMemberId)
            return hops == RoutePath.Arrived || Reject();
        var members = overlay.Members;
        var source = members.FindByKey(PeerKey.From(from));
        var origin = members.FromHeaderId(originId);
        var destination = members.FromHeaderId(destinationId);
        if (hops == RoutePath.Arrived)
        {
            // A sender with a different member list is treated as a non-member and is identified by its source address.
            if (origin < 0 || members.IsAt(origin, PeerKey.From(from)))
                return true;
            if (source < 0 || origin == members.Self || destination != members.Self)
                return Reject();
            if (kind == DatagramKind.Probe)
                return Reject();
            via = source;
            Counters.ReceivedViaRelay++;
            // If the origin's known address now belongs to another member, the datagram would disturb that member's session.
            return (members.TryGetAddress(origin, out _, out from!, out var known) && members.FindByKey(known) == origin)
                || Reject();
        }
        switch (
            overlay.Relay.Evaluate(kind, hops, source, origin, destination, members.Count, datagram.Length, MonotonicClock.NowUs)
        )
        {
            case RelayDecision.Rejected:
                return Reject();
            case RelayDecision.RateLimited:
                Counters.RateLimited++;
                return false;
        }
        if (!members.TryGetAddress(RelayPolicy.GetNextHop(hops, destination), out _, out var next, out var key))
            return Reject();
        datagram[DatagramHeader.HopsOffset] = RelayPolicy.GetNextHopsField(hops);
        Counters.Relayed++;
        sender.Send(datagram, next, key);
        return false;
    }

    /// <summary>Counts a datagram that is dropped because it violates the routing rules.</summary>
    /// <returns>Always false, which indicates that the datagram must not be processed further.</returns>
    public bool Reject()
    {
        Counters.Rejected++;
        return false;
    }

    /// <summary>Adds route information to the statistics of a peer if the peer is a member.</summary>
    public PeerStatistics WithRoute(PeerStatistics peer, PeerKey key)
    {
        var overlay = _overlay;
        var member = overlay?.Members.FindByKey(key) ?? -1;
        if (member < 0)
            return peer;
        var path = overlay!.Router.Table.Routes[member];
        return peer with
        {
            Member = member,
            RouteKnown = path.IsKnown,
            Relays = path.RelayNames(overlay.Members),
            DirectLinkUp = IsDirectLinkUp(member),
            InboundLossPercent = overlay.Router.GetInboundLossPercent(member),
        };
    }

    // Check the range because the member ID may refer to a previous member list.
    private Router? GetRouter(int member) =>
        _overlay is { } overlay && member >= 0 && member < overlay.Members.Count ? overlay.Router : null;

    private void SendAlong(MemberTable members, RoutePath path, int member, Span<byte> datagram)
    {
        if (!members.TryGetAddress(path.FirstHop(member), out _, out var target, out var key))
            return;
        datagram[DatagramHeader.HopsOffset] = path.Hops;
        sender.Send(datagram, target, key);
    }
}
