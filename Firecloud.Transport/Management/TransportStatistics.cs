// Snapshots of the transport's statistics. Cumulative counters never decrease, but the set of peers can change between snapshots.
using Akka.Actor;

namespace Firecloud.Transport.Management;

/// <summary>A snapshot of the statistics of the whole transport.</summary>
/// <param name="LocalAddress">The address on which the transport listens.</param>
/// <param name="Peers">The statistics of each peer.</param>
internal sealed record TransportStatistics(Address LocalAddress, IReadOnlyList<PeerStatistics> Peers)
{
    /// <summary>Gets the total number of datagrams received.</summary>
    public long DatagramsIn { get; init; }

    /// <summary>Gets the total number of datagrams sent.</summary>
    public long DatagramsOut { get; init; }

    /// <summary>Gets the number of UDP payload bytes received.</summary>
    public long BytesIn { get; init; }

    /// <summary>Gets the number of UDP payload bytes sent.</summary>
    public long BytesOut { get; init; }

    /// <summary>
    /// Gets the number of datagrams dropped because they were truncated or had an unknown version, an unknown kind or an invalid
    /// field.
    /// </summary>
    public long Malformed { get; init; }

    /// <summary>Gets the number of datagrams dropped because of a checksum mismatch.</summary>
    public long WrongChecksum { get; init; }

    /// <summary>
    /// Gets the number of datagrams dropped because they were encrypted with a secret that this node does not have.
    /// </summary>
    public long WrongKey { get; init; }

    /// <summary>Gets the number of datagrams dropped because they failed authentication.</summary>
    public long Forged { get; init; }

    /// <summary>
    /// Gets the number of datagrams dropped as replays. The count includes datagrams that the network duplicated.
    /// </summary>
    public long Replayed { get; init; }

    /// <summary>
    /// Gets the number of datagrams dropped because they were not encrypted although this node requires a secret.
    /// </summary>
    public long Unsealed { get; init; }

    /// <summary>
    /// Gets the number of messages dropped because the sender was not allowed to send them, for example a client's message to an
    /// actor that is reserved for members.
    /// </summary>
    public long MessagesRefused { get; init; }

    /// <summary>Gets the number of handshakes rejected because of an unsupported protocol version.</summary>
    public long WrongVersion { get; init; }

    /// <summary>
    /// Gets the memory, in bytes, that is currently reserved for all clients. The client-buffers setting limits this value.
    /// </summary>
    public long ClientBytes { get; init; }

    /// <summary>Gets the number of datagrams dropped because their session is unknown.</summary>
    public long UnknownSession { get; init; }

    /// <summary>Gets the number of received plain-text request datagrams, which start with "GET [" or "PUT [".</summary>
    public long TextDatagrams { get; init; }

    /// <summary>Gets the number of exceptions thrown by the text datagram handler.</summary>
    public long TextHandlerErrors { get; init; }

    /// <summary>Gets the number of datagrams that the kernel failed to send.</summary>
    public long SendErrors { get; init; }

    /// <summary>Gets the number of send system calls. One call can send several datagrams.</summary>
    public long SendCalls { get; init; }

    /// <summary>Gets the number of receive system calls that returned at least one datagram.</summary>
    public long ReceiveCalls { get; init; }

    /// <summary>
    /// Gets the number of datagrams that the kernel dropped because the receive buffer was full, or -1 if the platform does not
    /// report it. Only Linux reports this value.
    /// </summary>
    public long KernelDrops { get; init; }

    /// <summary>Gets the number of datagrams that this node relayed for other members.</summary>
    public long Relayed { get; init; }

    /// <summary>Gets the number of relay datagrams dropped because their source, destination or route was invalid.</summary>
    public long RelayRefused { get; init; }

    /// <summary>Gets the number of datagrams that were not relayed because the relay-rate limit was exceeded.</summary>
    public long RelayRateLimited { get; init; }

    /// <summary>Gets the number of datagrams that this node received through a relay.</summary>
    public long ArrivedByRelay { get; init; }

    /// <summary>
    /// Gets the number of redundant datagram copies sent over additional paths because packet loss was suspected.
    /// </summary>
    public long RedundantCopies { get; init; }

    /// <summary>Gets the number of times that the route to a member changed.</summary>
    public long RouteChanges { get; init; }

    /// <summary>Gets the number of times that a peer was suspected of having failed, including false positives.</summary>
    public long Suspicions { get; init; }

    /// <summary>Gets the number of unexpected exceptions caught in the transport. Each exception is also logged.</summary>
    public long InternalErrors { get; init; }

    /// <summary>Gets the size of the socket receive buffer that the kernel granted, in bytes.</summary>
    public int ReceiveBuffer { get; init; }

    /// <summary>Gets the size of the socket send buffer that the kernel granted, in bytes.</summary>
    public int SendBuffer { get; init; }
}

/// <summary>A snapshot of the statistics of one peer, accumulated over all its sessions.</summary>
/// <param name="Peer">The Akka address that the peer advertised, or null before the first handshake.</param>
/// <param name="EndPoint">The IP address and port of the peer.</param>
internal sealed record PeerStatistics(Address? Peer, string EndPoint)
{
    /// <summary>Gets whether a session with the peer exists.</summary>
    public bool Connected { get; init; }

    /// <summary>
    /// Gets the number of sessions with the peer since this node started. The value exceeds 1 if the peer restarted or either
    /// side closed a session.
    /// </summary>
    public int Sessions { get; init; }

    /// <summary>Gets the client's name from the client-secrets setting, or null if the peer is not a client.</summary>
    public string? Client { get; init; }

    /// <summary>
    /// Gets the memory, in bytes, that the peer has reserved from the client-buffers budget, or 0 if the peer is not a client.
    /// </summary>
    public long ReservedBytes { get; init; }

    /// <summary>
    /// Gets whether the peer is reachable, which means that it has recently acknowledged a packet or a link probe.
    /// </summary>
    public bool Reachable { get; init; }

    /// <summary>Gets the peer's member ID, or -1 if the peer or this node is not a member.</summary>
    public int Member { get; init; } = -1;

    /// <summary>Gets whether the peer is a member from which this node receives datagrams directly.</summary>
    public bool DirectLinkUp { get; init; }

    /// <summary>Gets the current packet loss on the direct link from the member, from 0 to 100.</summary>
    public int InboundLossPercent { get; init; }

    /// <summary>Gets whether the peer is a member to which a route is known.</summary>
    public bool RouteKnown { get; init; }

    /// <summary>
    /// Gets the "host:port" names of the relays on the route to the peer. The list is empty for a direct route.
    /// </summary>
    public IReadOnlyList<string> Relays { get; init; } = [];

    /// <summary>Gets the number of session datagrams received from the peer.</summary>
    public long DatagramsIn { get; init; }

    /// <summary>Gets the number of session datagrams sent to the peer.</summary>
    public long DatagramsOut { get; init; }

    /// <summary>Gets the total size of the session datagrams received, in bytes.</summary>
    public long BytesIn { get; init; }

    /// <summary>Gets the total size of the session datagrams sent, in bytes.</summary>
    public long BytesOut { get; init; }

    /// <summary>Gets the number of received datagrams that contained an invalid frame.</summary>
    public long Malformed { get; init; }

    /// <summary>Gets the number of duplicate datagrams received.</summary>
    public long Duplicates { get; init; }

    /// <summary>Gets the number of retransmitted frames.</summary>
    public long Retransmitted { get; init; }

    /// <summary>Gets the number of sent datagrams that were declared lost.</summary>
    public long Lost { get; init; }

    /// <summary>Gets the number of datagrams that were declared lost but were acknowledged later.</summary>
    public long SpuriousLosses { get; init; }

    /// <summary>
    /// Gets the largest datagram size that the path is known to support, in bytes, or 0 if there is no session.
    /// </summary>
    public int DatagramSize { get; init; }

    /// <summary>Gets the number of complete messages received.</summary>
    public long MessagesIn { get; init; }

    /// <summary>Gets the number of outgoing messages dropped, typically because the peer was unreachable.</summary>
    public long MessagesDropped { get; init; }

    /// <summary>Gets the smoothed round-trip time in microseconds, or 0 before the first sample.</summary>
    public long RoundTripMicros { get; init; }

    /// <summary>Gets the number of bytes that were sent and are not yet acknowledged.</summary>
    public long BytesInFlight { get; init; }

    /// <summary>Gets the congestion window in bytes.</summary>
    public long CongestionWindow { get; init; }

    /// <summary>Gets the number of open associations.</summary>
    public int Associations { get; init; }

    /// <summary>Gets the number of message bytes that are queued or not yet acknowledged.</summary>
    public long QueuedBytes { get; init; }
}
