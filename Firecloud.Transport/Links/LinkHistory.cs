using Firecloud.Transport.Management;
using Firecloud.Transport.Sessions;

namespace Firecloud.Transport.Links;

/// <summary>Accumulates the counters of all sessions of a link. The lock of the owning link protects this class.</summary>
internal sealed class LinkHistory
{
    private readonly SessionCounters _endedSessionTotals = new();
    private int _sessionCount;

    public void OnSessionEstablished() => _sessionCount++;

    public void OnSessionEnded(Session session) => _endedSessionTotals.Add(session.Counters);

    /// <summary>Returns the statistics of a peer, without the routing information.</summary>
    /// <param name="peer">The peer to report on.</param>
    /// <param name="session">The current session, or null if there is none.</param>
    /// <param name="reservedBytes">The number of bytes that the peer has reserved from the memory budget for clients.</param>
    /// <param name="droppedWrites">The number of messages that were dropped before they reached a session.</param>
    public PeerStatistics Snapshot(KnownPeer peer, Session? session, long reservedBytes, long droppedWrites)
    {
        var sum = new SessionCounters();
        sum.Add(_endedSessionTotals);
        if (session is not null)
            sum.Add(session.Counters);
        return new PeerStatistics(peer.AkkaAddress, peer.Remote.ToString())
        {
            Connected = session is not null,
            Client = session is not null && peer.IsClient ? peer.Secret!.Owner.Name : null,
            ReservedBytes = reservedBytes,
            Sessions = _sessionCount,
            Reachable = session?.Reachable ?? false,
            DatagramsIn = sum.PacketsIn,
            DatagramsOut = sum.PacketsOut,
            BytesIn = sum.BytesIn,
            BytesOut = sum.BytesOut,
            Malformed = sum.Malformed,
            Duplicates = sum.Duplicates,
            Retransmitted = sum.Retransmitted,
            Lost = sum.Lost,
            SpuriousLosses = sum.SpuriousLosses,
            DatagramSize = session?.DatagramSize ?? 0,
            MessagesIn = sum.MessagesIn,
            MessagesDropped = sum.Dropped + droppedWrites,
            RoundTripMicros = session?.Rtt.SmoothedUs ?? 0,
            BytesInFlight = session?.BytesInFlight ?? 0,
            CongestionWindow = session?.CongestionWindowBytes ?? 0,
            Associations = session?.Associations.Count ?? 0,
            QueuedBytes = session?.Associations.Sum(a => a.Sender.QueuedBytes) ?? 0,
        };
    }
}
