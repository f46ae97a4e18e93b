// Akka identifies a peer by the address that the peer is configured with, but a client may know only an alias or a forwarded
// port. Discovery sends an initial Hello to that address. The Retry in response is authenticated, echoes the Hello's nonce and
// contains the peer's own address. Associations with that address are then opened through the endpoint that responded.
//
// Members never use discovery, so they accept each other only at their configured addresses. This class is thread-safe.
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Firecloud.Common.Dispatching;
using Firecloud.Common.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Firecloud.Transport.Settings;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>Finds out which peer responds at an address, and remembers the endpoint at which that peer is reachable.</summary>
/// <param name="node">The local node.</param>
internal sealed class PeerDiscovery(UdpNode node)
{
    private readonly ConcurrentDictionary<ulong, Query> _queries = new(); // The key is the nonce of the Hello.
    private readonly ConcurrentDictionary<string, Discovered> _peers = new(); // Keyed by the peer's advertised host:port.
    private readonly Lock _gate = new();

    /// <summary>Returns the endpoint at which a peer was discovered, or null if its advertised address must be used.</summary>
    /// <param name="name">The host:port name that the peer advertises.</param>
    public IPEndPoint? FindEndPoint(string name) =>
        _peers.TryGetValue(name, out var peer) && peer.Requested != name ? peer.Key.ToEndPoint() : null;

    /// <summary>
    /// Finds out which peer responds at a host and port, such as a forwarded port. Later connections to that peer's advertised
    /// address are sent to the endpoint that responded.
    /// </summary>
    /// <returns>The host:port name that the peer advertises, or null if no usable peer responded in time.</returns>
    public async Task<string?> DiscoverAsync(string host, int port)
    {
        var requested = $"{host}:{port}";
        var members = node.Settings.Members;
        if (members.Contains(requested))
            return requested;
        PeerKey[] targets;
        try
        {
            var addresses = await node.ResolveAsync(host).ConfigureAwait(false);
            targets = [.. addresses.Select(address => PeerKey.From(new IPEndPoint(address, port)))];
        }
        catch (Exception e) when (e is SocketException or ArgumentException)
        {
            return null;
        }
        if (members.Count > 0)
            return targets.Select(node.Network.FindMember).Select(members.ElementAtOrDefault).Max() ?? requested;
        var peer = await QueryAsync(new Query(requested, targets, new(node.Workers))).ConfigureAwait(false);
        return peer is not null && TryAdd(peer) ? peer.Name : null;
    }

    /// <summary>
    /// Forgets a peer's discovered endpoint after a failed connection attempt, so that the next attempt uses the peer's
    /// advertised address.
    /// </summary>
    /// <param name="name">The host:port name that the peer advertises.</param>
    /// <param name="endpoint">The endpoint through which an association has failed.</param>
    public void OnAssociationFailed(string name, IPEndPoint endpoint)
    {
        lock (_gate)
        {
            if (_peers.TryGetValue(name, out var peer) && peer.Key == PeerKey.From(endpoint))
                Forget(peer);
        }
    }

    /// <summary>Completes the pending discovery query, if any, to which an authenticated Retry datagram responds.</summary>
    /// <returns>True if the datagram belongs to a discovery query rather than to a regular handshake.</returns>
    public bool OnRetry(in Hello retry, SecretKey? secret, PeerKey from)
    {
        if (!_queries.TryGetValue(retry.Echo, out var query))
            return false;
        if (
            secret is not { IsClientSecret: true }
            && query.Targets.Contains(from)
            && ActorPath.TryParseAddress(retry.Address, out var address)
        )
            query.Response.TrySetResult(new Discovered($"{address.Host}:{address.Port}", query.Requested, from, retry.BootId));
        return true;
    }

    private async Task<Discovered?> QueryAsync(Query query)
    {
        var hello = node.Handshakes.CreateHello(RandomId.Next(), pair: null);
        var response = query.Response.Task;
        var secrets = node.Settings.Ring?.Members;
        var deadlineUs = MonotonicClock.NowUs + UdpSettings.ConnectTimeoutUs;
        _queries[hello.Nonce] = query;
        for (var round = 0; !response.IsCompleted && !node.IsStopped && MonotonicClock.NowUs < deadlineUs; round++)
        {
            // During a secret rotation the peer may have only one of the local secrets, so each round tries the next secret.
            var secret = secrets?[round % secrets.Count];
            foreach (var target in query.Targets)
                node.Handshakes.Send(DatagramKind.Hello, hello, secret, target.ToEndPoint().Serialize(), target);
            Task wait = response.WaitAsync(TimeSpan.FromMicroseconds(SessionSettings.InitialProbeUs), node.Workers.Timers);
            await wait.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        _queries.TryRemove(hello.Nonce, out _);
        return response.IsCompleted ? await response.ConfigureAwait(false) : null;
    }

    // Records the endpoint of a discovered peer, unless a different node was already discovered under the same name. This can
    // happen with two clusters in separate container networks, and Akka would then send one cluster's requests to the other. If
    // the name is only used by a session opened without discovery, that session is closed, because the address that the
    // application specified takes precedence.
    private bool TryAdd(Discovered peer)
    {
        lock (_gate)
        {
            var sameAddress = _peers.Values.Where(other => other.Requested == peer.Requested || other.Key == peer.Key);
            foreach (var old in sameAddress.Where(other => other.Name != peer.Name))
                Forget(old);
            var elsewhere = node.Links.All.Where(link => link.Key != peer.Key && link.SessionPeer?.Name == peer.Name).ToList();
            if (elsewhere.Exists(link => link.SessionPeer is { IsReachable: true } session && session.BootId == peer.BootId))
                return true;
            if (_peers.TryGetValue(peer.Name, out var known))
            {
                var isInUse = elsewhere.Exists(link => link.Key == known.Key && link.SessionPeer is { IsReachable: true });
                if (isInUse || !known.MayBeSameNode(peer))
                    return Reject(peer, known.Key);
            }
            if (peer.Name != peer.Requested && peer.Name != peer.Key.ToString())
                node.Peers.HasForwardedPeers = true;
            _peers[peer.Name] = peer;
            // Close any session that has this peer's name at another endpoint, or another name at this endpoint. Otherwise, Akka
            // would keep sending over the outdated session.
            elsewhere.ForEach(link => link.Evict(MonotonicClock.NowUs));
            if (node.Links.FindByKey(peer.Key) is { SessionPeer.Name: { } previous } replaced && previous != peer.Name)
                replaced.Evict(MonotonicClock.NowUs);
            return true;
        }
    }

    // Removes a discovered endpoint, and closes the session at that endpoint if the peer is unreachable. Otherwise, Akka would
    // keep using the dead association instead of resolving the peer's name again.
    private void Forget(Discovered peer)
    {
        _peers.TryRemove(peer.Name, out _);
        if (node.Links.FindByKey(peer.Key) is { SessionPeer.IsReachable: false } link)
            link.Evict(MonotonicClock.NowUs);
    }

    private bool Reject(Discovered peer, PeerKey other)
    {
        node.Rejections.CountMessage(
            $"the nodes at {peer.Requested} and {other} both have the address {peer.Name}. "
                + "If they belong to different clusters, use a separate actor system for each cluster"
        );
        return false;
    }

    private sealed record Query(string Requested, PeerKey[] Targets, WorkerCompletion<Discovered> Response);

    /// <param name="Name">The host:port name that the peer advertises.</param>
    /// <param name="Requested">The host:port name that the caller specified.</param>
    /// <param name="Key">The endpoint that responded.</param>
    /// <param name="BootId">The random ID of the peer's process, which changes with each restart.</param>
    private sealed record Discovered(string Name, string Requested, PeerKey Key, ulong BootId)
    {
        public bool MayBeSameNode(Discovered other) => Requested == other.Requested || Key == other.Key || BootId == other.BootId;
    }
}
