// Maps Akka addresses to authenticated peer identities, because actors only see the address of a sender.
using System.Collections.Concurrent;
using System.Net;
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

    /// <summary>Gets the IP address of the peer's datagrams. Unlike a host name in the address, it has been verified.</summary>
    internal string? SourceAddress { get; init; }

    /// <summary>Returns a human-readable description of the peer.</summary>
    public override string ToString() =>
        Client is not null ? $"client {Client} at {Address}"
        : Member >= 0 ? $"member {Member} at {Address}"
        : $"{Address}";
}

internal sealed class PeerDirectory
{
    private static readonly ConditionalWeakTable<ActorSystem, PeerDirectory> Instances = [];

    // How long the claim to a host name outlives its session. The time covers the messages that are still in a mailbox.
    private static readonly TimeSpan ClaimRetention = TimeSpan.FromSeconds(30);

    // The peers that claim each address, oldest first. Writers hold the lock and replace the array.
    private readonly ConcurrentDictionary<Address, PeerIdentity[]> _peers = new();
    private readonly Lock _lock = new();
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
    /// Gets or sets a callback for each message that the transport drops because a client may not send it. The callback runs on
    /// the receiving thread, so it must not block or throw.
    /// </summary>
    public Action<PeerIdentity>? OnClientDenied { get; set; }

    /// <inheritdoc cref="Timing.LocalHealth.IsOverloaded"/>
    public bool IsOverloaded { get; set; }

    /// <summary>
    /// Gets or sets the factor by which actors stretch their failure detection timeouts. The factor is 1 unless this process or
    /// a member is overloaded or starved of CPU time (see <see cref="Timing.LocalHealth"/>).
    /// </summary>
    public int TimeoutMultiplier
    {
        get => _timeoutMultiplier;
        set => _timeoutMultiplier = value;
    }

    /// <summary>
    /// Returns the identity at an address, or null if there is none or it is ambiguous. The host name of a non-member is not
    /// verified, so peers with different secrets can claim the same address, and neither may get the rights of the other.
    /// </summary>
    /// <param name="address">The address of the peer.</param>
    /// <param name="mayBeClient">
    /// False if the peer has reached an actor that client secrets cannot reach. A client's claim to the address then does not
    /// hide a peer that has the members' secret.
    /// </param>
    public PeerIdentity? Find(Address address, bool mayBeClient = true)
    {
        if (!_peers.TryGetValue(address, out var claims))
            return null;
        foreach (var claim in claims)
        {
            if (claim.Client != claims[0].Client)
                return mayBeClient ? null : Array.FindLast(claims, peer => peer.Client is null);
        }
        return claims[^1];
    }

    /// <summary>Returns true if the latest reachability event for an address was <see cref="PeerReachable"/>.</summary>
    public bool IsReachable(Address address) => _reachable.ContainsKey(address);

    public void SetReachable(Address address, bool isReachable)
    {
        if (isReachable)
            _reachable[address] = true;
        else
            _reachable.TryRemove(address, out _);
    }

    public void Add(PeerIdentity peer)
    {
        lock (_lock)
            _peers[peer.Address] = [.. _peers.GetValueOrDefault(peer.Address, []), peer];
    }

    /// <summary>Removes the identity of a session that has ended. A claim to an unverified host name remains longer.</summary>
    public void Remove(PeerIdentity peer)
    {
        if (peer.Member >= 0 || IPAddress.TryParse(peer.Address.Host, out _))
            RemoveClaim(peer);
        else
            _ = Task.Delay(ClaimRetention).ContinueWith(_ => RemoveClaim(peer), TaskScheduler.Default);
    }

    private void RemoveClaim(PeerIdentity peer)
    {
        lock (_lock)
        {
            var others = Array.FindAll(_peers.GetValueOrDefault(peer.Address, []), claim => !ReferenceEquals(claim, peer));
            if (others.Length > 0)
                _peers[peer.Address] = others;
            else
                _peers.TryRemove(peer.Address, out _);
        }
    }
}
