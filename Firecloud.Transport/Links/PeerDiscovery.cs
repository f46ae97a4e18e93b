// Akka identifies a peer by the address that the peer is configured with, but a client may know only an alias or a forwarded
// port. Discovery sends an initial Hello to that address. The Retry in response is authenticated, echoes the Hello's nonce and
// contains the peer's own address. Associations with that address are then opened through the endpoint that responded.
//
// Members never do this, so they accept each other only at their configured addresses. This class is thread-safe.
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Firecloud.Transport.Addresses;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Runtime;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Firecloud.Transport.Settings;
using Firecloud.Transport.Sockets;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Links;

/// <summary>Finds out which peer responds at an address, and remembers the endpoint at which that peer is reachable.</summary>
/// <param name="node">The local node.</param>
internal sealed class PeerDiscovery(UdpNode node)
{
    private readonly ConcurrentDictionary<ulong, Query> _queries = new(); // The key is the nonce of the Hello.
    private readonly ConcurrentDictionary<string, Discovered> _peers = new(); // The key is the peer's own host:port name.
    private readonly Lock _gate = new();

    /// <summary>Returns the endpoint at which a peer was discovered, or null if the peer's own address must be used.</summary>
    /// <param name="name">The peer's own host:port name.</param>
    public IPEndPoint? FindEndPoint(string name) =>
        _peers.TryGetValue(name, out var peer) && peer.Requested != name ? peer.Key.ToEndPoint() : null;

    /// <summary>Finds out which peer responds at an address, and makes that peer reachable under its own address.</summary>
    /// <returns>The peer's own host:port name, or null if no usable peer responded in time.</returns>
    public async Task<string?> DiscoverAsync(string host, int port)
    {
        var (requested, members) = ($"{host}:{port}", node.Settings.Members);
        if (members.Contains(requested))
            return requested;
        PeerKey[] targets;
        try
        {
            var addresses = await HostNames.ResolveAsync(host, node.LocalEndPoint.AddressFamily).ConfigureAwait(false);
            targets = [.. addresses.Select(address => PeerKey.From(new IPEndPoint(address, port)))];
        }
        catch (Exception e) when (e is SocketException or ArgumentException)
        {
            return null;
        }
        if (members.Count > 0)
            return targets.Select(node.Network.FindMember).Select(members.ElementAtOrDefault).Max() ?? requested;
        var peer = await QueryAsync(new Query(requested, targets)).ConfigureAwait(false);
        return peer is not null && TryAdd(peer) ? peer.Name : null;
    }

    /// <summary>Forgets the endpoint at which a peer was discovered, so that the peer's own address is used again.</summary>
    /// <param name="name">The peer's own host:port name.</param>
    /// <param name="endpoint">The endpoint through which an association has failed.</param>
    public void OnAssociationFailed(string name, IPEndPoint endpoint)
    {
        lock (_gate)
        {
            if (_peers.TryGetValue(name, out var peer) && peer.Key == PeerKey.From(endpoint))
                Forget(peer);
        }
    }

    /// <summary>Processes an authenticated Retry.</summary>
    /// <returns>True if the Retry is the response to a discovery.</returns>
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
        var (response, secrets) = (query.Response.Task, node.Settings.Ring?.Members);
        var deadlineUs = MonotonicClock.NowUs + UdpSettings.ConnectTimeoutUs;
        _queries[hello.Nonce] = query;
        for (var round = 0; !response.IsCompleted && !node.IsStopped && MonotonicClock.NowUs < deadlineUs; round++)
        {
            // During a secret rotation the peer may have only one of the local secrets, so each round tries the next secret.
            var secret = secrets?[round % secrets.Count];
            foreach (var target in query.Targets)
                node.Handshakes.Send(DatagramKind.Hello, hello, secret, target.ToEndPoint().Serialize(), target);
            await Task.WhenAny(response, Task.Delay(TimeSpan.FromMicroseconds(SessionSettings.InitialProbeUs)))
                .ConfigureAwait(false);
        }
        _queries.TryRemove(hello.Nonce, out _);
        return response.IsCompleted ? await response.ConfigureAwait(false) : null;
    }

    // Records the endpoint of a peer, unless another process was discovered under the peer's name. Two clusters in separate
    // container networks can use the same names, and Akka would then send the requests for one cluster to the other. A session
    // that was opened without a discovery is replaced, because the application did not specify its address.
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
            // Close the sessions that no longer apply, because Akka would keep using their associations.
            elsewhere.ForEach(link => link.Evict(MonotonicClock.NowUs));
            if (node.Links.FindByKey(peer.Key) is { SessionPeer.Name: { } previous } replaced && previous != peer.Name)
                replaced.Evict(MonotonicClock.NowUs);
            return true;
        }
    }

    // Also closes a dead session at the endpoint, because Akka would keep its association instead of resolving the name again.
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

    private sealed record Query(string Requested, PeerKey[] Targets)
    {
        public TaskCompletionSource<Discovered> Response { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }

    /// <param name="Name">The peer's own host:port name.</param>
    /// <param name="Requested">The host:port name that the caller specified.</param>
    /// <param name="Key">The endpoint that responded.</param>
    /// <param name="BootId">The boot ID of the peer's process.</param>
    private sealed record Discovered(string Name, string Requested, PeerKey Key, ulong BootId)
    {
        public bool MayBeSameNode(Discovered other) => Requested == other.Requested || Key == other.Key || BootId == other.BootId;
    }
}
