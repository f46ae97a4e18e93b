// Selects a fallback path immediately after a link failure, before the router has detected the failure. The lock of the owning
// link protects this state.
using Firecloud.Transport.Congestion;

namespace Firecloud.Transport.Sessions;

internal struct Detour()
{
    /// <summary>
    /// The time for which the fallback path is used, in microseconds. The router is expected to update its routes within this
    /// time.
    /// </summary>
    private const long LastsUs = 300_000;

    private SentWay _way = SentWay.Route;
    private long _untilUs = long.MinValue;

    /// <summary>Returns the path selection that currently applies to regular datagrams.</summary>
    public readonly SentWay At(long nowUs) => nowUs < _untilUs ? _way : SentWay.Route;

    /// <summary>
    /// Updates the fallback state from an ACK frame. If packets on the primary path are lost while redundant copies arrive,
    /// traffic moves to the secondary path. If only packets sent over all paths arrive, the next probe also uses all paths. An
    /// acknowledged packet on the primary path ends the fallback, because that path still works.
    /// </summary>
    /// <param name="acked">The packets that the ACK frame newly acknowledged.</param>
    /// <param name="lost">The packets that were declared lost as a result of the ACK frame.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void Learn(List<SentPacket> acked, List<SentPacket> lost, long nowUs)
    {
        var best = SentWay.All;
        foreach (var packet in acked)
        {
            if (packet.Way < best)
                best = packet.Way;
        }
        if (acked.Count == 0)
            return;
        if (best == SentWay.Route)
            _untilUs = long.MinValue;
        else if (lost.Exists(packet => packet is { IsMtuProbe: false, Way: SentWay.Route or SentWay.Second }))
        {
            (_way, _untilUs) = (best == SentWay.All ? SentWay.All : SentWay.Second, nowUs + LastsUs);
        }
    }
}
