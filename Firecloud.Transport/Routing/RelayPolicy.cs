// Decides whether a datagram for another member is relayed, and to which next hop. A relay does not decrypt the datagram.
//
// Only members may use relays, so the source address, the origin and the destination must all belong to members. Each relay
// shortens the remaining route (see RoutePath), so a datagram is relayed at most twice.
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Routing;

internal enum RelayDecision
{
    Forward,
    Rejected,
    RateLimited,
}

/// <summary>Validates and rate-limits the datagrams that this member relays. This class is not thread-safe.</summary>
/// <param name="self">The member ID of this node.</param>
/// <param name="bytesPerSecond">The maximum relay rate in bytes per second. The burst size is a tenth of this value.</param>
internal sealed class RelayPolicy(int self, long bytesPerSecond)
{
    private const long SecondUs = 1_000_000;

    private readonly long _burstBytes = bytesPerSecond == 0 ? 0 : Math.Max(bytesPerSecond / 10, DatagramHeader.MaxDatagramSize);
    private long _availableBytes = bytesPerSecond == 0 ? 0 : Math.Max(bytesPerSecond / 10, DatagramHeader.MaxDatagramSize);
    private long _refilledAtUs = long.MinValue;

    /// <summary>Returns the member ID of a datagram's next hop.</summary>
    /// <param name="hops">
    /// The header field that encodes the remaining route. It must not be <see cref="RoutePath.Arrived"/>.
    /// </param>
    /// <param name="destination">The member ID of the final destination.</param>
    public static int GetNextHop(byte hops, int destination) =>
        hops == RoutePath.LastRelay ? destination : hops - RoutePath.SecondRelayBase;

    /// <summary>Returns the remaining route to write into the header of a datagram before it is relayed.</summary>
    public static byte GetNextHopsField(byte hops) => hops == RoutePath.LastRelay ? RoutePath.Arrived : RoutePath.LastRelay;

    /// <summary>Decides whether to relay a datagram that is addressed to another member.</summary>
    /// <param name="kind">The datagram kind from the header.</param>
    /// <param name="hops">The header field that encodes the remaining route.</param>
    /// <param name="source">The ID of the member from whose address the datagram arrived, or -1 for a non-member.</param>
    /// <param name="origin">The ID of the member that created the datagram, or -1 for a non-member.</param>
    /// <param name="destination">The ID of the destination member, or -1 for a non-member.</param>
    /// <param name="memberCount">The length of the member list, including unused IDs.</param>
    /// <param name="length">The size of the datagram in bytes.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public RelayDecision Evaluate(
        DatagramKind kind,
        byte hops,
        int source,
        int origin,
        int destination,
        int memberCount,
        int length,
        long nowUs
    )
    {
        if (kind == DatagramKind.Probe || hops == RoutePath.Arrived)
            return RelayDecision.Rejected;
        if (source < 0 || origin < 0 || destination < 0 || source == self || origin == self || destination == self)
        {
            return RelayDecision.Rejected;
        }
        var next = GetNextHop(hops, destination);
        var isValidNextHop = next < memberCount && next != self && next != source && next != origin;
        if (!isValidNextHop || origin == destination)
            return RelayDecision.Rejected;
        return TryConsume(length, nowUs) ? RelayDecision.Forward : RelayDecision.RateLimited;
    }

    private bool TryConsume(int bytes, long nowUs)
    {
        var elapsedUs = _refilledAtUs == long.MinValue ? 0 : Math.Clamp(nowUs - _refilledAtUs, 0, SecondUs);
        var refillBytes = elapsedUs * bytesPerSecond / SecondUs;
        if (refillBytes > 0 || _refilledAtUs == long.MinValue)
            _refilledAtUs = nowUs;
        _availableBytes = Math.Min(_burstBytes, _availableBytes + refillBytes);
        if (_availableBytes < bytes)
            return false;
        _availableBytes -= bytes;
        return true;
    }
}
