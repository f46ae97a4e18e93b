// The transport's view of the cluster members: member ID, name and resolved address. Clients have no member ID.
//
// The 16-bit ID in a datagram header holds the member ID in the low 5 bits and a hash of the member list in the high 11 bits.
// Nodes with different member lists therefore treat each other as non-members and communicate only directly, so that a datagram
// is never relayed to the wrong node.
using System.Net;
using System.Net.Sockets;
using System.Text;
using Akka.Actor;
using Firecloud.Common.Addresses;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Routing;

internal sealed class MemberTable
{
    private const int MemberIdBits = 5;

    private sealed record ResolvedAddress(IPEndPoint EndPoint, SocketAddress Target, PeerKey Key);

    private readonly ResolvedAddress?[] _addresses;
    private readonly long[] _confirmedAtUs;
    private readonly int _listHash;
    private readonly AddressFamily _family;

    private MemberTable(IReadOnlyList<string> names, int self, AddressFamily family)
    {
        Names = names;
        Self = self;
        _family = family;
        _addresses = new ResolvedAddress?[names.Count];
        _confirmedAtUs = new long[names.Count];
        var hash = 0UL;
        foreach (var name in names)
        {
            foreach (var nameByte in Encoding.UTF8.GetBytes(name + ";"))
                hash = Hello.Mix(hash ^ nameByte);
        }
        _listHash = (int)(hash & 0x7FF);
    }

    /// <summary>Gets the "host:port" name of each member, indexed by member ID. An unused ID has an empty name.</summary>
    public IReadOnlyList<string> Names { get; }

    /// <summary>Gets the member ID of this node.</summary>
    public int Self { get; }

    public int Count => Names.Count;

    /// <summary>Creates the member table if the list contains this node.</summary>
    /// <param name="names">The lowercase "host:port" names of the members, in the same order on every member.</param>
    /// <param name="self">The "host:port" name of this node.</param>
    /// <param name="family">The address family of this node's socket, in which host names are resolved.</param>
    /// <returns>The member table, or null if this node is not a member.</returns>
    public static MemberTable? TryCreate(
        IReadOnlyList<string> names,
        string self,
        AddressFamily family = AddressFamily.InterNetwork
    )
    {
        for (var i = 0; i < names.Count; i++)
        {
            if (names[i] == self)
                return new MemberTable(names, i, family);
        }
        return null;
    }

    /// <summary>Returns the ID that represents a member in datagram headers.</summary>
    public ushort ToHeaderId(int memberId) =>
        memberId < 0 ? DatagramHeader.NoMemberId : (ushort)(_listHash << MemberIdBits | memberId);

    /// <summary>Converts an ID from a datagram header to a member ID.</summary>
    /// <returns>The member ID, or -1 if the header ID belongs to a non-member or to a different member list.</returns>
    public int FromHeaderId(ushort id)
    {
        var memberId = id & ((1 << MemberIdBits) - 1);
        return id >> MemberIdBits == _listHash && memberId < Count ? memberId : -1;
    }

    /// <summary>Returns the ID of the member at an address.</summary>
    /// <remarks>
    /// A member may take over the address of another member, which DNS still returns for a while. The address then belongs to
    /// the member that was confirmed there last.
    /// </remarks>
    /// <returns>The member ID, or -1 if no member has that address.</returns>
    public int FindByKey(PeerKey key)
    {
        var found = -1;
        for (var i = 0; i < _addresses.Length; i++)
        {
            if (IsAt(i, key) && (found < 0 || _confirmedAtUs[i] > _confirmedAtUs[found]))
                found = i;
        }
        return found;
    }

    /// <summary>Returns true if the host name of a member has resolved to an address.</summary>
    public bool IsAt(int memberId, PeerKey key) => Volatile.Read(ref _addresses[memberId])?.Key == key;

    /// <summary>Returns the ID of the member that has an Akka address, or -1 if there is none.</summary>
    public int FindByName(Address? address)
    {
        for (var i = 0; i < Count; i++)
        {
            var colon = Names[i].LastIndexOf(':');
            var hasHost = colon > 0 && Names[i].AsSpan(0, colon).SequenceEqual(address?.Host);
            if (hasHost && int.TryParse(Names[i].AsSpan(colon + 1), out var port) && port == address?.Port)
                return i;
        }
        return -1;
    }

    /// <summary>Records that a member has authenticated itself at its resolved address.</summary>
    public void Confirm(int memberId, long nowUs) => _confirmedAtUs[memberId] = nowUs;

    /// <summary>Gets the resolved address of a member.</summary>
    /// <returns>False if the member's host name has not been resolved yet.</returns>
    public bool TryGetAddress(int memberId, out IPEndPoint endPoint, out SocketAddress target, out PeerKey key)
    {
        var resolved = Volatile.Read(ref _addresses[memberId]);
        (endPoint, target, key) = resolved is null ? (null!, null!, default) : (resolved.EndPoint, resolved.Target, resolved.Key);
        return resolved is not null;
    }

    public void SetAddress(int memberId, IPAddress address)
    {
        _ = HostPort.ParseOrGetError(Names[memberId], out _, out var port);
        var endPoint = new IPEndPoint(address, port);
        if (Volatile.Read(ref _addresses[memberId])?.EndPoint.Equals(endPoint) == true)
            return;
        var target = endPoint.Serialize();
        Volatile.Write(ref _addresses[memberId], new ResolvedAddress(endPoint, target, PeerKey.From(target)));
    }

    /// <summary>Resolves the host names of the other members, except those in the given mask.</summary>
    /// <param name="skipMask">A bit mask of the members to skip, usually those whose direct link is up.</param>
    public async Task ResolveAsync(uint skipMask)
    {
        for (var i = 0; i < Count; i++)
        {
            if (i == Self || (skipMask >> i & 1) != 0 || Names[i].Length == 0)
                continue;
            _ = HostPort.ParseOrGetError(Names[i], out var host, out _);
            try
            {
                SetAddress(i, (await HostNames.ResolveAsync(host, _family).ConfigureAwait(false))[0]);
            }
            catch (SocketException)
            {
                // Ignore the DNS failure, because the lookup is retried periodically.
            }
        }
    }
}
