// KnownPeer.cs - who a link's peer is, as far as it has proved it. Under the link's lock, but for Agreed.
using System.Net;
using Akka.Actor;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;

namespace Firecloud.Transport.Handshakes;

/// <summary>Remembers what both sides said of themselves for the session, and under which secret.</summary>
/// <param name="node">Who has the link.</param>
/// <param name="key">The peer's address as a number.</param>
/// <param name="remote">The peer's address.</param>
internal sealed class KnownPeer(UdpNode node, ulong key, IPEndPoint remote)
{
    private PeerIdentity? _identity;
    private volatile SecretKey? _agreed;

    public ulong Key => key;

    public IPEndPoint Remote => remote;

    /// <summary>The same for the socket.</summary>
    public SocketAddress Target { get; } = remote.Serialize();

    /// <summary>Its number among the members; -1 for others.</summary>
    public int Member => node.Network.MemberOf(key);

    /// <summary>The secret that the session agreed on, or that this side begins with; null for none.</summary>
    public SecretKey? Secret { get; set; }

    /// <summary>What this side said of itself for the session.</summary>
    public Hello Own { get; private set; }

    /// <summary>What the peer said of itself for the session.</summary>
    public Hello Said { get; private set; }

    /// <summary>By which Akka knows it; null before the first session, and for nonsense.</summary>
    public Address? Address { get; private set; }

    /// <summary>The same as others know it.</summary>
    public Address? AkkaAddress => Address?.WithProtocol("akka." + UdpTransport.Scheme);

    /// <summary>The members' secret that the session agreed on, which the peer has too; null for none. Any thread.</summary>
    public SecretKey? Agreed => _agreed;

    public bool IsClient => Secret is { IsClients: true };

    /// <summary>Whether it is one of the members, so that sessions with it are always kept.</summary>
    public bool IsKept => node.Settings.IsMember(Address, remote);

    /// <summary>For people.</summary>
    public string Name =>
        (IsClient ? $"client {Secret!.Owner.Name} at " : "")
        + (Address is { } address ? $"{address.Host}:{address.Port} ({remote})" : remote.ToString());

    /// <summary>The secrets to begin with: the members', or the client's if the peer came with such a one.</summary>
    public IReadOnlyList<SecretKey>? OwnSecrets => IsClient && !IsKept ? Secret!.Owner.Keys : node.Settings.Ring?.Members;

    /// <summary>Whether a secret is of the same owner as the one in use: another client's secret, or the members', proves nothing
    /// here.</summary>
    public bool IsUnder(SecretKey? secret) => secret?.Owner == Secret?.Owner;

    /// <summary>Whether a peer calls itself by the address that was asked for: Akka compares them letter by letter, and would
    /// drop every message to another spelling.</summary>
    public static bool IsCalled(Address? peer, Address asked) => peer?.WithProtocol(asked.Protocol).Equals(asked) == true;

    /// <summary>A session begins.</summary>
    public void OnSession(Candidate candidate)
    {
        (Own, Said, Secret) = (candidate.Own, candidate.Hello, candidate.Secret);
        _agreed = IsClient ? null : Secret;
        Address = ActorPath.TryParseAddress(Said.Address, out var address) ? address : null;
    }

    /// <summary>Lets actors know who it is.</summary>
    public void Introduce()
    {
        if (Address is null)
            return;
        _identity = new PeerIdentity(Address, Member, IsClient ? Secret!.Owner.Name : null)
        {
            Version = Own.Versions.Negotiate(Said.Versions)!.Value, // a session begins only if the ranges overlap
        };
        node.Peers.Add(_identity);
    }

    /// <summary>The session has ended.</summary>
    public void Leave()
    {
        _agreed = null;
        if (_identity is not null)
            node.Peers.Remove(_identity);
    }
}
