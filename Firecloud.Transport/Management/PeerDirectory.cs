// Maps Akka addresses to authenticated peer identities, because actors only see the address of a sender.
using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using System.Net;
using System.Runtime.CompilerServices;
using Akka.Actor;
using Firecloud.Common.Timing;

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
[Experimental("FIRECLOUD001")]
public sealed record PeerIdentity(Address Address, int Member, string? Client)
{
    /// <summary>The negotiated protocol version: the highest version that both the peer and this process support.</summary>
    public byte Version { get; init; }

    /// <summary>
    /// Gets the source IP address of the peer's datagrams. The handshake verifies this address, but not the host name in the
    /// peer's Akka address.
    /// </summary>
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

    // How long the identity of a peer with an unverified host name is kept after its session ends. Messages from that peer may
    // still be in a mailbox, and must not be attributed to another peer that claims the same name.
    private static readonly TimeSpan ClaimRetention = TimeSpan.FromSeconds(30);

    // The peers that claim each address, oldest first. Writers hold the lock and replace the array.
    private readonly ConcurrentDictionary<Address, PeerIdentity[]> _peers = new();
    private readonly Lock _lock = new();
    private readonly List<PeerIdentity> _olderPeers = []; // The peers that lack this build's newest protocol version.
    private readonly Dictionary<int, byte> _memberVersions = []; // The version of each member's latest session.
    private readonly Dictionary<(string Host, int Port), byte> _departedOtherCellVersions = [];
    private readonly ConcurrentDictionary<Address, bool> _reachable = new();
    private readonly ConcurrentDictionary<Address, TaskCompletionSource> _nextChanges = new();
    private volatile int _timeoutMultiplier = 1;
    private long _longestPauseUs;

    /// <summary>
    /// Returns the peer directory of an actor system. The directory is empty if the system does not use the UDP transport.
    /// </summary>
    public static PeerDirectory For(ActorSystem system) => Instances.GetValue(system, _ => new PeerDirectory());

    /// <summary>
    /// Gets or sets whether any peer was reached at an address other than the one it advertises, for example through port
    /// forwarding. Node addresses reported by such a peer may be private to its network, and may refer to unrelated nodes here.
    /// </summary>
    public bool HasForwardedPeers { get; set; }

    /// <summary>
    /// Gets or sets a callback for each message that the transport drops because a client may not send it. The callback runs on
    /// the receiving thread, so it must not block or throw.
    /// </summary>
    public Action<PeerIdentity>? OnClientDenied { get; set; }

    /// <summary>
    /// Gets or sets the function that returns the maximum message size for the name of a client, in bytes. A client that
    /// announces a larger message loses its session. The function runs on the receiving thread, so it must not block or throw.
    /// </summary>
    public Func<string, long> GetMaxClientMessageBytes { get; set; } = _ => long.MaxValue;

    /// <summary>Gets or sets why a peer's versions were rejected, or null if a peer has become reachable since.</summary>
    public string? VersionError { get; set; }

    /// <inheritdoc cref="LocalHealth.IsOverloaded"/>
    public bool IsOverloaded { get; set; }

    /// <summary>
    /// Gets or sets the factor by which actors stretch their failure detection timeouts. The factor is 1 unless this process or
    /// a member is overloaded or starved of CPU time (see <see cref="LocalHealth"/>).
    /// </summary>
    public int TimeoutMultiplier
    {
        get => _timeoutMultiplier;
        set => _timeoutMultiplier = value;
    }

    /// <summary>Records how late the transport's timer thread has woken up, in microseconds.</summary>
    public void RecordPause(long lateUs)
    {
        if (lateUs > Volatile.Read(ref _longestPauseUs))
            Volatile.Write(ref _longestPauseUs, lateUs);
    }

    /// <summary>Gets or sets whether the transport is idle, in which case it sends keep-alives less often.</summary>
    public bool IsIdle { get; set; }

    /// <summary>
    /// Gets or sets whether an unreachable peer is logged at the Information level instead of the Warning level.
    /// </summary>
    public bool AreOutagesRoutine { get; set; }

    /// <summary>
    /// Gets or sets the addresses of the members of other cells (replica groups). Idle sessions to these members share a fixed
    /// total keep-alive rate.
    /// </summary>
    public IReadOnlySet<(string Host, int Port)> OtherCellMembers { get; set; } = new HashSet<(string, int)>();

    /// <summary>Returns the longest lateness of the timer thread since the previous call, in milliseconds.</summary>
    public long TakeLongestPauseMs() => Interlocked.Exchange(ref _longestPauseUs, 0) / 1000;

    /// <summary>
    /// Returns the identity of the peer at an address, or null if it is unknown or ambiguous. Host names of non-members are not
    /// verified, so peers with different secrets can claim the same address. Returning null keeps one from gaining the other's
    /// rights.
    /// </summary>
    /// <param name="address">The address of the peer.</param>
    /// <param name="mayBeClient">
    /// False if the peer cannot be a client, because its message arrived at an actor that clients may not access. An ambiguous
    /// address then resolves to the peer that authenticated with a member secret.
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

    /// <summary>Returns a task that completes at the next reachability event for an address.</summary>
    public Task WhenReachabilityChanges(Address address) =>
        _nextChanges.GetOrAdd(address, _ => new(TaskCreationOptions.RunContinuationsAsynchronously)).Task;

    public void SetReachable(Address address, bool isReachable)
    {
        if (isReachable)
        {
            _reachable[address] = true;
            VersionError = null;
        }
        else
            _reachable.TryRemove(address, out _);
        if (_nextChanges.TryRemove(address, out var change))
            change.SetResult();
    }

    public void Add(PeerIdentity peer)
    {
        lock (_lock)
        {
            _peers[peer.Address] = [.. _peers.GetValueOrDefault(peer.Address, []), peer];
            if (peer.Member >= 0)
                _memberVersions[peer.Member] = peer.Version;
            if (peer.Version < VersionRange.Supported.Max)
                _olderPeers.Add(peer);
        }
    }

    /// <summary>Returns the protocol version of an actor's process, or the oldest supported one if it has no session.</summary>
    public byte GetVersion(IActorRef actor) =>
        actor.Path.Address.HasLocalScope ? VersionRange.Supported.Max
        : Find(actor.Path.Address) is { } peer ? peer.Version
        : VersionRange.Supported.Min;

    /// <summary>Returns true if all connected members, including those of other cells, support a protocol version.</summary>
    public bool DoMembersSupport(byte version)
    {
        lock (_lock)
        {
            foreach (var peer in _olderPeers)
            {
                var isMember = peer.Member >= 0 || OtherCellMembers.Contains(GetEndpoint(peer.Address));
                if (isMember && peer.Version < version)
                    return false;
            }
            return true;
        }
    }

    /// <summary>
    /// Returns true if every member has supported a protocol version in its latest session. Unlike <see cref="DoMembersSupport"/>,
    /// this also covers a member that is down, and that could return with an older version.
    /// </summary>
    /// <param name="version">The protocol version.</param>
    /// <param name="members">The IDs of the other members of this cell.</param>
    public bool HaveAllMembersSupported(byte version, IEnumerable<int> members)
    {
        lock (_lock)
        {
            var connected = _peers.ToLookup(claims => GetEndpoint(claims.Key), claims => claims.Value[^1].Version);
            return members.All(member => _memberVersions.GetValueOrDefault(member) >= version)
                && OtherCellMembers.All(other =>
                    connected[other].FirstOrDefault(_departedOtherCellVersions.GetValueOrDefault(other)) >= version
                );
        }
    }

    /// <summary>
    /// Removes a peer's identity after its session has ended. If the peer used an unverified host name, the removal is delayed,
    /// so that its queued messages are not attributed to another peer with that name.
    /// </summary>
    public void Remove(PeerIdentity peer)
    {
        if (peer.Member >= 0 || IPAddress.TryParse(peer.Address.Host, out _))
            RemoveClaim(peer);
        else
            _ = Task.Delay(ClaimRetention).ContinueWith(_ => RemoveClaim(peer), TaskScheduler.Default);
    }

    private static (string Host, int Port) GetEndpoint(Address address) => (address.Host!, address.Port ?? 0);

    private void RemoveClaim(PeerIdentity peer)
    {
        lock (_lock)
        {
            if (OtherCellMembers.Contains(GetEndpoint(peer.Address)))
                _departedOtherCellVersions[GetEndpoint(peer.Address)] = peer.Version;
            _olderPeers.RemoveAll(older => ReferenceEquals(older, peer));
            var others = Array.FindAll(_peers.GetValueOrDefault(peer.Address, []), claim => !ReferenceEquals(claim, peer));
            if (others.Length > 0)
                _peers[peer.Address] = others;
            else
                _peers.TryRemove(peer.Address, out _);
        }
    }
}
