// Maps Akka addresses to authenticated peer identities, because actors only see the address of a sender.
using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Akka.Actor;

namespace Firecloud.Transport.Management;

/// <summary>The identity of a connected peer, which was verified with a secret and by address validation.</summary>
/// <param name="Address">
/// The peer's Akka address. Unless the foreign-senders setting is on, the peer can only send messages whose <c>Sender</c> has
/// this address.
/// </param>
/// <param name="Member">The peer's member ID, or -1 if the peer is not a cluster member.</param>
/// <param name="Client">
/// The name of the peer's secret in client-secrets, or "clients" for an unnamed secret. The value is null if the peer
/// authenticated with the member secret or if no secrets are configured.
/// </param>
public sealed record PeerIdentity(Address Address, int Member, string? Client)
{
    /// <summary>The negotiated protocol version: the highest version that both the peer and this process support.</summary>
    public byte Version { get; init; }

    /// <summary>Returns a human-readable description of the peer.</summary>
    public override string ToString() =>
        Client is not null ? $"client {Client} at {Address}"
        : Member >= 0 ? $"member {Member} at {Address}"
        : $"{Address}";
}

internal sealed class PeerDirectory
{
    private static readonly ConditionalWeakTable<ActorSystem, PeerDirectory> Instances = [];

    private readonly ConcurrentDictionary<Address, PeerIdentity> _peers = new();
    private readonly ConcurrentDictionary<Address, bool> _reachable = new();
    private volatile int _timeoutMultiplier = 1;

    /// <summary>
    /// Returns the peer directory of an actor system. The directory is empty if the system does not use the UDP transport.
    /// </summary>
    public static PeerDirectory For(ActorSystem system) => Instances.GetValue(system, _ => new PeerDirectory());

    /// <summary>
    /// Gets or sets whether a peer was discovered at an address other than its own. The addresses that such a peer reports may
    /// belong to another network, and may then lead to unrelated nodes in this network.
    /// </summary>
    public bool HasForwardedPeers { get; set; }

    /// <summary>
    /// Gets or sets the factor by which actors stretch their failure detection timeouts. The factor is 1 unless this process or
    /// a member is starved of CPU time (see <see cref="Timing.LocalHealth"/>).
    /// </summary>
    public int TimeoutMultiplier
    {
        get => _timeoutMultiplier;
        set => _timeoutMultiplier = value;
    }

    public PeerIdentity? Find(Address address) => _peers.GetValueOrDefault(address);

    /// <summary>Returns true if the latest reachability event for an address was <see cref="PeerReachable"/>.</summary>
    public bool IsReachable(Address address) => _reachable.ContainsKey(address);

    public void SetReachable(Address address, bool isReachable)
    {
        if (isReachable)
            _reachable[address] = true;
        else
            _reachable.TryRemove(address, out _);
    }

    public void Add(PeerIdentity peer) => _peers[peer.Address] = peer;

    /// <summary>
    /// Removes an identity only if it is still the current entry, because another peer may have taken over the address.
    /// </summary>
    public void Remove(PeerIdentity peer) => _peers.TryRemove(new KeyValuePair<Address, PeerIdentity>(peer.Address, peer));
}
