// The transport's view of the cluster members: member ID, name and resolved address. Clients have no member ID.
//
// The 16-bit ID in a datagram header holds the member ID in the low 5 bits and a hash of the member list in the high 11 bits.
// Nodes with different member lists therefore treat each other as non-members and communicate only directly, so that a datagram
// is never relayed to the wrong node.
using System.Net;
using System.Net.Sockets;
using System.Text;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Routing;

internal sealed class Members
{
    private const int NumberBits = 5;

    private sealed record Place(IPEndPoint EndPoint, SocketAddress Target, ulong Key);

    private readonly Place?[] _places;
    private readonly int _list;

    private Members(IReadOnlyList<string> names, int self)
    {
        (Names, Self) = (names, self);
        _places = new Place?[names.Count];
        var hash = 0UL;
        foreach (var name in names)
        {
            foreach (var letter in Encoding.UTF8.GetBytes(name + ";"))
                hash = Hello.Mix(hash ^ letter);
        }
        _list = (int)(hash & 0x7FF);
    }

    /// <summary>Gets the "host:port" name of each member, indexed by member ID. The name of a vacant slot is empty.</summary>
    public IReadOnlyList<string> Names { get; }

    /// <summary>Gets the member ID of this node.</summary>
    public int Self { get; }

    public int Count => Names.Count;

    /// <summary>Creates the member table if the list contains this node.</summary>
    /// <param name="names">The lowercase "host:port" names of the members, in the same order on every member.</param>
    /// <param name="self">The "host:port" name of this node.</param>
    /// <returns>The member table, or null if this node is not a member.</returns>
    public static Members? Of(IReadOnlyList<string> names, string self)
    {
        for (var i = 0; i < names.Count; i++)
        {
            if (names[i] == self)
                return new Members(names, i);
        }
        return null;
    }

    /// <summary>Returns the ID that represents a member in datagram headers.</summary>
    public ushort IdOf(int number) => number < 0 ? DatagramHeader.Unnumbered : (ushort)(_list << NumberBits | number);

    /// <summary>Converts an ID from a datagram header to a member ID.</summary>
    /// <returns>The member ID, or -1 if the header ID belongs to a non-member or to a different member list.</returns>
    public int ById(ushort id)
    {
        var number = id & ((1 << NumberBits) - 1);
        return id >> NumberBits == _list && number < Count ? number : -1;
    }

    /// <summary>Returns the ID of the member whose address has the given peer key.</summary>
    /// <returns>The member ID, or -1 if no member has that address.</returns>
    public int ByKey(ulong key)
    {
        for (var i = 0; i < _places.Length; i++)
        {
            if (Volatile.Read(ref _places[i]) is { } place && place.Key == key)
                return i;
        }
        return -1;
    }

    /// <summary>Gets the resolved address of a member.</summary>
    /// <returns>False if the member's host name has not been resolved yet.</returns>
    public bool TryGet(int number, out IPEndPoint endPoint, out SocketAddress target, out ulong key)
    {
        var place = Volatile.Read(ref _places[number]);
        (endPoint, target, key) = place is null ? (null!, null!, 0) : (place.EndPoint, place.Target, place.Key);
        return place is not null;
    }

    public void Set(int number, IPAddress address)
    {
        _ = HostPort.WhyNone(Names[number], out _, out var port);
        var endPoint = new IPEndPoint(address, port);
        if (Volatile.Read(ref _places[number])?.EndPoint.Equals(endPoint) == true)
            return;
        var target = endPoint.Serialize();
        Volatile.Write(ref _places[number], new Place(endPoint, target, PeerKey.Of(target)));
    }

    /// <summary>Resolves the host names of all members except those in the given mask.</summary>
    /// <param name="heard">A bit mask of the members to skip, usually those whose direct link is up.</param>
    public async Task ResolveAsync(uint heard)
    {
        for (var i = 0; i < Count; i++)
        {
            if ((heard >> i & 1) != 0 || Names[i].Length == 0)
                continue;
            _ = HostPort.WhyNone(Names[i], out var host, out _);
            if (IPAddress.TryParse(host, out var literal))
            {
                if (literal.AddressFamily == AddressFamily.InterNetwork)
                    Set(i, literal);
                continue;
            }
            try
            {
                var found = await Dns.GetHostAddressesAsync(host, AddressFamily.InterNetwork).ConfigureAwait(false);
                if (found.Length > 0)
                    Set(i, found[0]);
            }
            catch (SocketException)
            {
                // Ignore the DNS failure, because the lookup is retried periodically.
            }
        }
    }
}
