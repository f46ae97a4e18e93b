// PeerDirectory.cs - who the peers are, as they proved it: for actors, which know only addresses.
using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Akka.Actor;

namespace Firecloud.Transport;

/// <summary>A peer with a session, as it proved it with a secret and by receiving at its address.</summary>
/// <param name="Address">Its address, which is that of every <c>Sender</c> of its messages where foreign-senders is off.</param>
/// <param name="Member">Its number among the members; -1 for others.</param>
/// <param name="Client">The name of its secret in client-secrets, or "clients" for a secret without a name; null for who proved
/// the members' secret, and where there are no secrets.</param>
public sealed record PeerIdentity(Address Address, int Member, string? Client)
{
    /// <summary>The negotiated protocol version: the highest version that both the peer and this process support.</summary>
    public byte Version { get; init; }

    /// <summary>In words.</summary>
    public override string ToString() =>
        Client is not null ? $"client {Client} at {Address}"
        : Member >= 0 ? $"member {Member} at {Address}"
        : $"{Address}";
}

internal sealed class PeerDirectory
{
    private static readonly ConditionalWeakTable<ActorSystem, PeerDirectory> All = [];

    private readonly ConcurrentDictionary<Address, PeerIdentity> _peers = new();
    private readonly ConcurrentDictionary<Address, bool> _reachable = new();

    /// <summary>That of a system; empty where no transport of ours runs.</summary>
    public static PeerDirectory Of(ActorSystem system) => All.GetValue(system, _ => new PeerDirectory());

    public PeerIdentity? Find(Address address) => _peers.GetValueOrDefault(address);

    /// <summary>Returns the state that the last <see cref="PeerReachable"/> or <see cref="PeerUnreachable"/> reported.</summary>
    public bool IsReachable(Address address) => _reachable.ContainsKey(address);

    public void SetReachable(Address address, bool isReachable)
    {
        if (isReachable)
            _reachable[address] = true;
        else
            _reachable.TryRemove(address, out _);
    }

    public void Add(PeerIdentity peer) => _peers[peer.Address] = peer;

    /// <summary>Removes exactly this one: its address may have another peer by now.</summary>
    public void Remove(PeerIdentity peer) => _peers.TryRemove(new KeyValuePair<Address, PeerIdentity>(peer.Address, peer));
}
