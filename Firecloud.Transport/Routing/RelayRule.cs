// Decides whether a datagram for another member is relayed, and to which next hop. A relay does not decrypt the datagram.
//
// Only members may use relays, so the source address, the origin and the destination must all belong to members. Each relay
// shortens the remaining route (see RoutePath), so a datagram is relayed at most twice.
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Routing;

internal enum RelayVerdict
{
    Forward,
    Refused,
    OverRate,
}

/// <summary>Validates and rate-limits the datagrams that this member relays. This class is not thread-safe.</summary>
/// <param name="self">The member ID of this node.</param>
/// <param name="bytesPerSecond">The maximum relay rate in bytes per second. The burst size is a tenth of this value.</param>
internal sealed class RelayRule(int self, long bytesPerSecond)
{
    private const long SecondUs = 1_000_000;

    private readonly long _burstBytes = bytesPerSecond == 0 ? 0 : Math.Max(bytesPerSecond / 10, DatagramHeader.MaxDatagram);
    private long _leftBytes = bytesPerSecond == 0 ? 0 : Math.Max(bytesPerSecond / 10, DatagramHeader.MaxDatagram);
    private long _filledAtUs = long.MinValue;

    /// <summary>Returns the member ID of a datagram's next hop.</summary>
    /// <param name="hops">The hops field of the header, which must not be <see cref="RoutePath.Arrived"/>.</param>
    /// <param name="destination">The member ID of the final destination.</param>
    public static int Next(byte hops, int destination) => hops == RoutePath.LastRelay ? destination : hops - RoutePath.ToRelay;

    /// <summary>Returns the value of the hops field for the relayed datagram.</summary>
    public static byte HopsAfter(byte hops) => hops == RoutePath.LastRelay ? RoutePath.Arrived : RoutePath.LastRelay;

    /// <summary>Decides whether to relay a datagram that is addressed to another member.</summary>
    /// <param name="kind">The datagram kind from the header.</param>
    /// <param name="hops">The hops field from the header.</param>
    /// <param name="source">The ID of the member from whose address the datagram arrived, or -1 for a non-member.</param>
    /// <param name="origin">The ID of the member that created the datagram, or -1 for a non-member.</param>
    /// <param name="destination">The ID of the destination member, or -1 for a non-member.</param>
    /// <param name="members">The number of member slots.</param>
    /// <param name="length">The size of the datagram in bytes.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public RelayVerdict Judge(
        DatagramKind kind,
        byte hops,
        int source,
        int origin,
        int destination,
        int members,
        int length,
        long nowUs
    )
    {
        if (kind == DatagramKind.Probe || hops == RoutePath.Arrived)
            return RelayVerdict.Refused;
        if (source < 0 || origin < 0 || destination < 0 || source == self || origin == self || destination == self)
        {
            return RelayVerdict.Refused;
        }
        var next = Next(hops, destination);
        var isAway = next < members && next != self && next != source && next != origin;
        if (!isAway || origin == destination)
            return RelayVerdict.Refused;
        return TryTake(length, nowUs) ? RelayVerdict.Forward : RelayVerdict.OverRate;
    }

    private bool TryTake(int bytes, long nowUs)
    {
        var passedUs = _filledAtUs == long.MinValue ? 0 : Math.Clamp(nowUs - _filledAtUs, 0, SecondUs);
        var earnedBytes = passedUs * bytesPerSecond / SecondUs;
        if (earnedBytes > 0 || _filledAtUs == long.MinValue)
            _filledAtUs = nowUs;
        _leftBytes = Math.Min(_burstBytes, _leftBytes + earnedBytes);
        if (_leftBytes < bytes)
            return false;
        _leftBytes -= bytes;
        return true;
    }
}
