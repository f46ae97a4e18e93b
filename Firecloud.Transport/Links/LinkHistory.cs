using Firecloud.Transport.Handshakes;
using Firecloud.Transport.Sessions;

namespace Firecloud.Transport.Links;

/// <summary>Counts of all sessions that a link has had. Under the link's lock.</summary>
internal sealed class LinkHistory
{
    private readonly SessionCounters _past = new();
    private int _sessions;

    public void OnSession() => _sessions++;

    public void OnSessionEnded(Session session) => _past.Add(session.Counters);

    /// <summary>All numbers of a peer, but for its route.</summary>
    /// <param name="peer">Whose.</param>
    /// <param name="session">The one that goes on; null for none.</param>
    /// <param name="heldBytes">What it holds, if it is a client.</param>
    /// <param name="droppedWrites">Messages that no session got.</param>
    public PeerStatistics Snapshot(KnownPeer peer, Session? session, long heldBytes, long droppedWrites)
    {
        var sum = new SessionCounters();
        sum.Add(_past);
        if (session is not null)
            sum.Add(session.Counters);
        return new PeerStatistics(peer.AkkaAddress, peer.Remote.ToString())
        {
            Connected = session is not null,
            Client = session is not null && peer.IsClient ? peer.Secret!.Owner.Name : null,
            HeldBytes = heldBytes,
            Sessions = _sessions,
            Reachable = session?.Reachable ?? false,
            DatagramsIn = sum.PacketsIn,
            DatagramsOut = sum.PacketsOut,
            BytesIn = sum.BytesIn,
            BytesOut = sum.BytesOut,
            Malformed = sum.Malformed,
            Duplicates = sum.Duplicates,
            Retransmitted = sum.Retransmitted,
            Lost = sum.Lost,
            LostInError = sum.Spurious,
            DatagramSize = session?.DatagramSize ?? 0,
            MessagesIn = sum.MessagesIn,
            MessagesDropped = sum.Dropped + droppedWrites,
            RoundTripMicros = session?.Rtt.SmoothedUs ?? 0,
            BytesInFlight = session?.BytesInFlight ?? 0,
            CongestionWindow = session?.CongestionBytes ?? 0,
            Associations = session?.Associations.Count ?? 0,
            QueuedBytes = session?.Associations.Sum(a => a.Sender.QueuedBytes) ?? 0,
        };
    }
}
