// Selects a relay for replies immediately after a link failure. A relayed datagram suggests that the direct link to its sender
// has failed. Until the routes have converged, small datagrams to the sender are also copied through the same relay.
namespace Firecloud.Transport.Links;

internal struct RelayReplyPath()
{
    /// <summary>The maximum size, in bytes, of a datagram for which a second copy is sent through a relay node.</summary>
    private const int MaxDatagramBytes = 1_200;

    /// <summary>How long replies are also sent through the relay that delivered the peer's datagram, in microseconds.</summary>
    private const long DurationUs = 100_000;

    private long _untilUs = long.MinValue;
    private int _relay = -1;

    /// <summary>Records that a new datagram arrived through a relay.</summary>
    /// <param name="via">The member ID of the relay.</param>
    /// <param name="mayRouteBeStale">True if the route to the sender may still use a failed link.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void OnRelayed(int via, bool mayRouteBeStale, long nowUs)
    {
        if (mayRouteBeStale)
        {
            _relay = via;
            _untilUs = nowUs + DurationUs;
        }
    }

    /// <summary>Returns the relay through which a copy of an outgoing datagram should be sent.</summary>
    /// <returns>The member ID of the relay, or -1 if no copy is needed.</returns>
    public readonly int GetRelay(int length, long nowUs) => length <= MaxDatagramBytes && nowUs < _untilUs ? _relay : -1;
}
