// The events that the transport publishes and the management commands that it accepts. UdpTransport.Manage(system, command) sends
// a command through Akka's ManagementCommand.
using System.Net;
using Akka.Actor;

namespace Firecloud.Transport.Management;

/// <summary>
/// Published on the event stream when a session with a peer is established or the peer becomes reachable again.
/// </summary>
/// <param name="Peer">The Akka address of the peer, for example akka.udp://system@host:port.</param>
internal sealed record PeerReachable(Address Peer);

/// <summary>
/// Published on the event stream when a peer does not respond within the unreachable-after timeout, or when the session with the
/// peer ends.
/// </summary>
/// <param name="Peer">The Akka address of the peer.</param>
/// <param name="SilentFor">The time since the last completed round trip.</param>
internal sealed record PeerUnreachable(Address Peer, TimeSpan SilentFor);

/// <summary>
/// Published on the event stream when a peer is suspected of having failed, and when it responds again. A peer is suspected if it
/// does not respond within the suspect-after timeout. A <see cref="PeerUnreachable"/> event also ends the suspicion.
/// </summary>
/// <param name="Peer">The Akka address of the peer.</param>
/// <param name="Suspected">True if the peer is now suspected, and false if the suspicion has ended.</param>
internal sealed record PeerSuspected(Address Peer, bool Suspected);

/// <summary>
/// Published on the event stream when a packet arrives after 500 ms without a round trip, and before its messages are delivered.
/// The peer may have sent them long ago, even if it has never been suspected.
/// </summary>
/// <param name="Peer">The Akka address of the peer.</param>
internal sealed record PeerStalled(Address Peer);

/// <summary>Published on the event stream when the route to a member changes.</summary>
/// <param name="From">The host:port name of this node.</param>
/// <param name="To">The host:port name of the destination member.</param>
/// <param name="Relays">The host:port names of up to two relays. An empty list means that the route is direct.</param>
internal sealed record RouteChanged(string From, string To, IReadOnlyList<string> Relays)
{
    /// <summary>Returns a human-readable description of the route change.</summary>
    public override string ToString() =>
        Relays.Count == 0
            ? $"The direct UDP link from {From} to {To} is restored"
            : $"The direct UDP link from {From} to {To} is down; relaying through {string.Join(" and ", Relays)}";
}

/// <summary>Sends the response to a text datagram. An instance may be stored and used from any thread.</summary>
internal interface IDatagramReply
{
    /// <summary>Gets the source address of the request.</summary>
    IPEndPoint From { get; }

    /// <summary>
    /// Gets the maximum size of the response in bytes. For a remote sender, the limit is the size of the request, because a
    /// larger response to an unverified address would enable amplification attacks.
    /// </summary>
    int MaxBytes { get; }

    /// <summary>Sends one datagram from the node's socket. Network errors do not cause an exception.</summary>
    /// <param name="text">The response, which is dropped if it is longer than <see cref="MaxBytes"/>.</param>
    void Send(ReadOnlySpan<byte> text);
}

/// <summary>
/// Handles datagrams that start with "GET [" or "PUT [". The handler runs on the receive thread and must return quickly.
/// Exceptions are counted and logged but not propagated.
/// </summary>
/// <param name="text">The complete datagram, which is valid only during the call.</param>
/// <param name="reply">The object that sends the response.</param>
internal delegate void DatagramTextHandler(ReadOnlySpan<byte> text, IDatagramReply reply);

/// <summary>A management command that sets the handler for text datagrams.</summary>
/// <param name="Handler">The handler, or null to drop text datagrams.</param>
internal sealed record SetTextHandler(DatagramTextHandler? Handler);

/// <summary>A management command that requests a snapshot of the transport's counters.</summary>
/// <param name="Callback">The callback that receives the snapshot before the command's task completes.</param>
internal sealed record GetStatistics(Action<TransportStatistics> Callback);

/// <summary>
/// A management command that closes the session with a peer, including all its associations, and establishes a new session.
/// </summary>
/// <remarks>
/// Use this command if the peer is reachable but Akka messages are not delivered. This can happen when two actor systems connect
/// to each other concurrently just after one has restarted, which can leave an association that one side never reads.
/// </remarks>
/// <param name="Peer">An address with the peer's host and port.</param>
internal sealed record RenewSession(Address Peer);

/// <summary>A management command that replaces the list of cluster members.</summary>
/// <param name="Names">The lowercase host:port names, indexed by member ID. An unused ID has an empty name.</param>
internal sealed record SetMembers(IReadOnlyList<string> Names);

/// <summary>
/// A management command that reserves additional addresses. As with member addresses, a peer may use them only if it
/// authenticates with a member secret.
/// </summary>
/// <param name="Names">The lowercase host:port names, which replace the previously reserved names.</param>
internal sealed record ReserveAddresses(IReadOnlySet<string> Names);

/// <summary>
/// A management command that closes all sessions and the socket before the actor system terminates. To the peers, this looks like
/// a normal Akka.Remote shutdown. If Akka.Remote still has unsent frames, the command does nothing and returns false.
/// </summary>
internal sealed record ShutDownEarly;

/// <summary>A test command that simulates a process crash by closing the socket immediately without notifying any peer.</summary>
internal sealed record Crash;

/// <summary>A test command that injects faults into the datagrams exchanged with a peer.</summary>
/// <param name="Peer">An address with the peer's host and port.</param>
/// <param name="Fault">The faults to inject, or null to restore the link.</param>
internal sealed record SetLinkFault(Address Peer, LinkFault? Fault);

/// <summary>
/// A test command that sends raw bytes from this node's socket, to simulate an attacker who spoofs the node's address.
/// </summary>
/// <param name="Peer">An address with the peer's host and port.</param>
/// <param name="Datagram">The raw bytes to send.</param>
internal sealed record Inject(Address Peer, ReadOnlyMemory<byte> Datagram);

/// <summary>Describes the faults that this node injects on the link to one peer.</summary>
internal sealed record LinkFault
{
    /// <summary>Gets a fault that drops all datagrams in both directions.</summary>
    public static LinkFault Partition { get; } = new() { DropIn = 1, DropOut = 1 };

    /// <summary>Gets the probability, from 0 to 1, that an incoming datagram is dropped.</summary>
    public double DropIn { get; init; }

    /// <summary>Gets the probability, from 0 to 1, that an outgoing datagram is dropped.</summary>
    public double DropOut { get; init; }

    /// <summary>Gets the probability, from 0 to 1, that an outgoing datagram is sent twice.</summary>
    public double Duplicate { get; init; }

    /// <summary>
    /// Gets the probability, from 0 to 1, that an outgoing datagram is delayed so that it arrives out of order.
    /// </summary>
    public double Reorder { get; init; }

    /// <summary>Gets the maximum additional delay of a reordered datagram.</summary>
    public TimeSpan MaxReorderDelay { get; init; } = TimeSpan.FromMilliseconds(3);

    /// <summary>Gets the delay that is added to every outgoing datagram.</summary>
    public TimeSpan Delay { get; init; }

    /// <summary>
    /// Gets a filter that inspects every outgoing datagram and returns false to drop it. The filter is called on the sending
    /// thread.
    /// </summary>
    public Func<byte[], bool>? Tap { get; init; }

    /// <summary>Gets the seed with which the random number generator is reset, or null to keep its current state.</summary>
    public int? Seed { get; init; }
}
