// Verifies that the Akka address that a peer claims in its handshake matches the source address of the peer's datagrams. The
// check is needed because Akka sends replies to the claimed address, whereas the handshake cookie validates only the source
// address.
using System.Net;
using Akka.Actor;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Handshakes;

/// <param name="members">The resolved member addresses, or null if this node is not a cluster member.</param>
internal sealed class AddressClaimValidator(MemberTable? members)
{
    private const long ResolveIntervalUs = 500_000;

    private long _nextResolveAtUs;

    /// <summary>Returns true if a peer at the given source address may use the claimed Akka address.</summary>
    /// <param name="claimed">The Akka address that the peer claims, or null if the address could not be parsed.</param>
    /// <param name="from">The source address of the peer's datagrams.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public bool IsValid(Address? claimed, IPEndPoint from, long nowUs)
    {
        if (claimed?.Host is not { Length: > 0 } host || claimed.Port != from.Port)
            return false;
        if (IPAddress.TryParse(host, out var literal))
            return literal.Equals(from.Address);
        // The host name of a non-member is not verified. A peer that claims a wrong name only misdirects its own responses.
        if (members?.FindByName(claimed) is not (>= 0 and var member))
            return true;
        if (members.IsAt(member, PeerKey.From(from)))
            return true;
        // The member's address may have changed or may not be resolved yet. Resolve the name now so that a retransmitted Hello
        // can succeed.
        if (nowUs >= _nextResolveAtUs)
        {
            _nextResolveAtUs = nowUs + ResolveIntervalUs;
            _ = members.ResolveAsync(skipMask: ~(1u << member));
        }
        return false;
    }
}
