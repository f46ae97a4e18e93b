// Relay paths, and the routing table that senders read without a lock.
//
// The transport uses source routing. The sender selects the first relay by sending to it, and encodes the second relay in the
// hops field of the header. Routing loops are therefore impossible even if the nodes have different routing tables. The hops
// field has space for only one relay, so a path never has more than two relays.
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Routing;

/// <summary>A path from this node to a member through zero, one or two relays.</summary>
/// <param name="First">The member ID of the first relay, or a negative value if there is none.</param>
/// <param name="Second">The member ID of the second relay, or a negative value if there is none.</param>
internal readonly record struct RoutePath(sbyte First, sbyte Second)
{
    /// <summary>The value of the header's hops field that marks the receiver as the final destination.</summary>
    public const byte Arrived = 0;

    /// <summary>
    /// The value of the header's hops field that instructs the receiver to relay the datagram to its final destination.
    /// </summary>
    public const byte LastRelay = 1;

    /// <summary>
    /// The constant that is added to the member ID of a path's second relay. The sum is stored in the hops field of the datagram
    /// header.
    /// </summary>
    public const byte SecondRelayBase = 2;

    public static RoutePath Direct => new(-1, -1);

    /// <summary>Gets the value that indicates that no path is known.</summary>
    public static RoutePath None => new(-2, -2);

    public bool IsKnown => First != -2;

    public bool HasRelays => First >= 0;

    /// <summary>Gets the number of links in the path, from 1 to 3.</summary>
    public int LinkCount =>
        First < 0 ? 1
        : Second < 0 ? 2
        : 3;

    /// <summary>Gets the encoded form of this path, which the sender writes into the header's hops field.</summary>
    public byte Hops =>
        First < 0 ? Arrived
        : Second < 0 ? LastRelay
        : (byte)(Second + SecondRelayBase);

    public static RoutePath Via(int relay) => new((sbyte)relay, -1);

    public static RoutePath Via(int first, int second) => new((sbyte)first, (sbyte)second);

    /// <summary>Returns the member ID of the first hop, which is the destination itself for a direct path.</summary>
    public int FirstHop(int destination) => First < 0 ? destination : First;

    /// <summary>Returns the "host:port" names of the relays in path order.</summary>
    public string[] RelayNames(MemberTable members) =>
        this switch
        {
            { HasRelays: false } => [],
            { Second: < 0 } => [members.Names[First]],
            _ => [members.Names[First], members.Names[Second]],
        };
}

/// <summary>An immutable snapshot of the routes to all members.</summary>
/// <param name="Self">The member ID of this node.</param>
/// <param name="Routes">
/// The primary path to each member. If the path is <see cref="RoutePath.None"/>, datagrams are sent directly as a best effort.
/// </param>
/// <param name="SecondaryRoutes">
/// The secondary path to each member, which has a different first hop and is used when packet loss is suspected.
/// </param>
/// <param name="UnverifiedSecondaries">A bit mask of the members whose secondary path is not known to work.</param>
/// <param name="InboundLinks">A bit mask of the members from which this node receives datagrams directly.</param>
internal sealed record RouteTable(
    int Self,
    RoutePath[] Routes,
    RoutePath[] SecondaryRoutes,
    uint UnverifiedSecondaries,
    uint InboundLinks
)
{
    /// <summary>The maximum number of paths over which one datagram is sent.</summary>
    public const int MaxPaths = 5;

    /// <summary>
    /// The maximum size, in bytes, of a datagram that may be duplicated over every path to a peer. Duplicating larger datagrams
    /// would worsen congestion.
    /// </summary>
    private const int MaxAllPathsBytes = 4_096;

    public bool IsDirectLinkUp(int member) => (InboundLinks >> member & 1) != 0;

    /// <summary>Selects the distinct paths over which a datagram is sent.</summary>
    /// <param name="paths">The buffer that receives the paths, which must hold <see cref="MaxPaths"/> entries.</param>
    /// <param name="member">The member ID of the destination.</param>
    /// <param name="selection">The requested path selection.</param>
    /// <param name="length">The size of the datagram in bytes. Only small datagrams are sent over all paths.</param>
    /// <param name="replyVia">The member ID of an additional relay to use, or -1 for none.</param>
    /// <param name="isDirectLinkSilent">True if the direct link appears to have failed, rather than to be lossy.</param>
    /// <returns>The number of selected paths, which is at least one.</returns>
    public int SelectPaths(
        Span<RoutePath> paths,
        int member,
        PathSelection selection,
        int length,
        int replyVia,
        bool isDirectLinkSilent
    )
    {
        var route = Routes[member];
        var second = SecondaryRoutes[member];
        if (!second.IsKnown)
            second = route;
        var secondaryOnly = selection == PathSelection.Secondary && second != route && (UnverifiedSecondaries >> member & 1) == 0;
        paths[0] = secondaryOnly ? second : route;
        var count = 1;
        if (selection is PathSelection.Both or PathSelection.All or PathSelection.Secondary)
            Add(paths, ref count, second);
        if (secondaryOnly)
            count = 1;
        if (replyVia >= 0 && replyVia != member)
        {
            Add(paths, ref count, RoutePath.Via(replyVia));
            // The member's datagram may have passed through two relays, and replyVia is only the last one. That relay may have no
            // direct link to the member, so also reply over paths that continue through a second relay.
            if (isDirectLinkSilent)
                AddSecondRelays(paths, ref count, member, replyVia);
        }
        if (selection == PathSelection.All && length <= MaxAllPathsBytes)
            AddAll(paths, ref count, member);
        return count;
    }

    // Adds the direct path, then the paths with one relay, then the paths with two relays, until the buffer is full. The buffer
    // holds all possible paths of a cluster with up to four members.
    private void AddAll(Span<RoutePath> paths, ref int count, int member)
    {
        Add(paths, ref count, RoutePath.Direct);
        for (var first = 0; first < Routes.Length; first++)
        {
            if (first != member && first != Self)
                Add(paths, ref count, RoutePath.Via(first));
        }
        for (var first = 0; first < Routes.Length; first++)
        {
            if (first != member && first != Self)
                AddSecondRelays(paths, ref count, member, first);
        }
    }

    private void AddSecondRelays(Span<RoutePath> paths, ref int count, int member, int first)
    {
        for (var second = 0; second < Routes.Length; second++)
        {
            if (second != member && second != Self && second != first)
                Add(paths, ref count, RoutePath.Via(first, second));
        }
    }

    private static void Add(Span<RoutePath> paths, ref int count, RoutePath path)
    {
        if (count < paths.Length && !paths[..count].Contains(path))
            paths[count++] = path;
    }
}

/// <summary>Describes a change of the route to a member.</summary>
internal readonly record struct RouteChange(int Member, RoutePath Path);
