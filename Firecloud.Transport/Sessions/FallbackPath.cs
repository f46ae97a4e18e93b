// Selects a fallback path immediately after a link failure, before the router has detected the failure. The lock of the owning
// link protects this state.
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

internal struct FallbackPath()
{
    /// <summary>
    /// How long datagrams take the fallback path after a link failure, in microseconds. The router normally finds a new route
    /// within this time.
    /// </summary>
    private const long DurationUs = 300_000;

    private PathSelection _selection = PathSelection.Primary;
    private long _untilUs = long.MinValue;

    /// <summary>Returns the fallback paths while a fallback is active, and the primary path otherwise.</summary>
    public readonly PathSelection GetSelection(long nowUs) => nowUs < _untilUs ? _selection : PathSelection.Primary;

    /// <summary>
    /// Chooses the fallback path from the results of an ACK frame. If packets were lost but their redundant copies arrived,
    /// traffic moves to the paths that delivered the copies. An acknowledged packet on the primary path ends the
    /// fallback.
    /// </summary>
    /// <param name="acked">The packets that the ACK frame newly acknowledged.</param>
    /// <param name="lost">The packets that were declared lost as a result of the ACK frame.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void OnAck(List<SentPacket> acked, List<SentPacket> lost, long nowUs)
    {
        var best = PathSelection.All;
        foreach (var packet in acked)
        {
            if (packet.Paths < best)
                best = packet.Paths;
        }
        if (acked.Count == 0)
            return;
        if (best == PathSelection.Primary)
            _untilUs = long.MinValue;
        else if (lost.Exists(packet => packet is { IsMtuProbe: false, Paths: PathSelection.Primary or PathSelection.Secondary }))
        {
            _selection = best == PathSelection.All ? PathSelection.All : PathSelection.Secondary;
            _untilUs = nowUs + DurationUs;
        }
    }
}
