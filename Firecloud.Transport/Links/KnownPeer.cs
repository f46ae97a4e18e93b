// KnownPeer is not thread-safe. Callers must hold the lock of the PeerLink that owns the instance, except to read AgreedSecret.
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Firecloud.Transport.Addresses;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>
/// Holds the authenticated identity of a link's peer: the handshake fields of both endpoints and the secret of the session.
/// </summary>
/// <param name="node">The local node.</param>
/// <param name="key">The peer's IP address and port.</param>
/// <param name="remote">The peer's IP endpoint.</param>
internal sealed class KnownPeer(UdpNode node, PeerKey key, IPEndPoint remote)
{
    private PeerIdentity? _identity;
    private volatile SecretKey? _agreedSecret;
    private string? _claimedAddress; // The Akka address to advertise to the peer, or null to use the configured one.

    public PeerKey Key => key;

    public IPEndPoint Remote => remote;

    /// <summary>Gets the peer's endpoint as a socket address.</summary>
    public SocketAddress Target { get; } = remote.Serialize();

    /// <summary>Gets the peer's member ID, or -1 if the peer is not a cluster member.</summary>
    public int Member => node.Network.FindMember(key);

    /// <summary>
    /// Gets or sets the secret of the session, or the secret that the next handshake tries first. Null means that no secret is
    /// used.
    /// </summary>
    public SecretKey? Secret { get; set; }

    /// <summary>Gets the handshake fields that this node sent for the current session.</summary>
    public Hello LocalHello { get; private set; }

    /// <summary>Gets the handshake fields that the peer sent for the current session.</summary>
    public Hello PeerHello { get; private set; }

    /// <summary>Gets the protocol version of the current session, which exists only if the version ranges overlap.</summary>
    public byte Version => LocalHello.Versions.Negotiate(PeerHello.Versions)!.Value;

    /// <summary>
    /// Gets the peer's transport address, or null if no session has been established or the peer sent an invalid address.
    /// </summary>
    public Address? Address { get; private set; }

    /// <summary>Gets the peer's address with the "akka." scheme prefix, as it appears in actor paths.</summary>
    public Address? AkkaAddress => Address?.WithProtocol("akka." + TransportConstants.Scheme);

    /// <summary>
    /// Gets the secret of the current session, or null if there is no session, no secret is used, or the peer is a client. This
    /// property is thread-safe.
    /// </summary>
    public SecretKey? AgreedSecret => _agreedSecret;

    public bool IsClient => Secret is { IsClientSecret: true };

    /// <summary>Gets whether this node always keeps a session open to the peer, which is the case for cluster members.</summary>
    public bool IsPersistent => node.Settings.IsMember(Address, remote);

    /// <summary>Gets whether this peer's address is reserved for nodes that authenticate with a cluster member secret.</summary>
    public bool IsReserved => node.Settings.IsReserved(Address, remote);

    /// <summary>Gets a human-readable description of the peer for log messages.</summary>
    public string Name =>
        (IsClient ? $"client {Secret!.Owner.Name} at " : "")
        + (Address is { } address ? $"{address.Host}:{address.Port} ({remote})" : remote.ToString());

    /// <summary>
    /// Gets the secrets to try in an outgoing handshake: the client's secrets if the peer authenticated as a client, and the
    /// member secrets otherwise.
    /// </summary>
    public IReadOnlyList<SecretKey>? HandshakeSecrets =>
        IsClient && !IsReserved ? Secret!.Owner.Keys : node.Settings.Ring?.Members;

    /// <summary>
    /// Returns true if the given secret belongs to the same identity (one client, or the cluster members) as this peer's current
    /// secret. A secret of another identity must not authenticate this peer.
    /// </summary>
    public bool HasSameOwner(SecretKey? secret) => secret?.Owner == Secret?.Owner;

    /// <summary>
    /// Returns true if the address that a peer advertises equals the requested address. Akka compares addresses literally and
    /// drops messages that use a different spelling.
    /// </summary>
    public static bool MatchesAddress(Address? peer, Address requested) =>
        peer?.WithProtocol(requested.Protocol).Equals(requested) == true;

    /// <summary>
    /// Records this node's source address as observed by the peer. A client behind a NAT must advertise that address in its
    /// handshakes, because the peer rejects any other. A cluster member always advertises its configured address.
    /// </summary>
    public void OnSourceObserved(PeerKey source) =>
        _claimedAddress =
            node.Settings.Members.Count > 0 || source.Port == 0 || source == PeerKey.From(node.LocalEndPoint)
                ? null
                : $"{node.AkkaAddress.Protocol}://{node.AkkaAddress.System}@{source}";

    /// <summary>Returns the given Hello message with its address set to the one that this node advertises to the peer.</summary>
    public Hello WithClaimedAddress(in Hello hello)
    {
        var address = _claimedAddress ?? node.AkkaAddress.ToString();
        return address == hello.Address ? hello : (hello with { Address = address }).WithDigest();
    }

    /// <summary>
    /// Creates the mapping between this node's configured address and the NAT address that it advertised for the current session.
    /// Returns null if the two are the same.
    /// </summary>
    public AddressTranslation? CreateTranslation() =>
        LocalHello.Address == node.AkkaAddress.ToString()
            ? null
            : new AddressTranslation(node.AkkaAddress, Akka.Actor.Address.Parse(LocalHello.Address));

    /// <summary>Records the handshake fields and the secret of a newly established session.</summary>
    public void OnSessionEstablished(CandidateSession candidate)
    {
        LocalHello = candidate.LocalHello;
        PeerHello = candidate.Hello;
        Secret = candidate.Secret;
        _agreedSecret = IsClient ? null : Secret;
        Address = ActorPath.TryParseAddress(PeerHello.Address, out var address) ? address : null;
    }

    /// <summary>Resolves the host name of a peer that is not a member, and returns true if it now has other addresses.</summary>
    /// <remarks>A node does not resolve the names of its clients, because they are not verified.</remarks>
    public async Task<bool> ResolvesElsewhereAsync()
    {
        if (Address?.Host is not { } host || IPAddress.TryParse(host, out _) || (node.Settings.Members.Count > 0 && !IsReserved))
            return false;
        try
        {
            return !(await node.ResolveAsync(host).ConfigureAwait(false)).Contains(remote.Address);
        }
        catch (Exception e) when (e is SocketException or ArgumentException)
        {
            return false;
        }
    }

    /// <summary>
    /// Returns false if the peer is a member whose host name now resolves to another address. Otherwise, records that a reachable
    /// member is at this address, even if the host name of another member also resolves to it.
    /// </summary>
    public bool TryConfirmAddress(bool isReachable, long nowUs)
    {
        if (node.Network.Overlay?.Members is not { } members || members.FindByName(Address) is not (>= 0 and var member))
            return true;
        if (members.TryGetAddress(member, out _, out _, out var resolved) && resolved != key)
            return false;
        if (isReachable)
            members.Confirm(member, nowUs);
        return true;
    }

    /// <summary>Publishes the peer's identity so that actors can look it up.</summary>
    public void PublishIdentity()
    {
        if (Address is null)
            return;
        var previous = _identity;
        _identity = new PeerIdentity(Address, Member, IsClient ? Secret!.Owner.Name : null)
        {
            Version = Version,
            SourceAddress = remote.Address.ToString(),
        };
        node.Peers.Add(_identity);
        if (previous is not null)
            node.Peers.Remove(previous);
    }

    /// <summary>Counts and reports a message that the peer was not allowed to send.</summary>
    public void OnMessageRejected(MessageError error)
    {
        node.Rejections.CountMessage($"{Name} {MessageGuard.Describe(error, IsClient)}");
        if (_identity is { Client: not null } client)
            node.Peers.OnClientDenied?.Invoke(client);
    }

    /// <summary>Clears the session secret and removes the peer from the node's directory of connected peers.</summary>
    public void OnSessionEnded()
    {
        _agreedSecret = null;
        if (_identity is not null)
            node.Peers.Remove(_identity);
        _identity = null;
    }
}
