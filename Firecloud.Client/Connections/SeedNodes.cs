// A seed address may be an alias or a forwarded port, so the transport first discovers the node's own address. The client names
// every node by that address, and the transport sends the datagrams to the seed address.
//
// A client belongs to the cluster whose ID a seed reports first, and refuses nodes that report another ID. The only exception is
// a cluster that was recreated at the same addresses. Behind forwarded ports, a member's address may be unreachable in the
// client's network, or may lead to a node of another cluster. The client then uses a member only after the member has reported
// the client's cluster ID in the current session.
using Akka.Actor;
using Firecloud.Protocol.Model;
using Firecloud.Transport;
using Firecloud.Transport.Management;

namespace Firecloud.Client.Connections;

/// <summary>The result of probing a seed address, which <see cref="SeedNodes"/> sends to the client's actor.</summary>
/// <param name="Seed">The index of the seed.</param>
/// <param name="Node">The configured address of the node that responded, or null if no node responded.</param>
internal sealed record SeedDiscovered(int Seed, Member? Node);

/// <summary>
/// Tracks which nodes respond at the addresses that the application specified, and which nodes belong to their cluster. Only the
/// client's actor uses this class.
/// </summary>
/// <param name="system">The actor system of the client.</param>
/// <param name="seeds">The addresses that the application specified.</param>
/// <param name="log">The log for errors about nodes that belong to another cluster.</param>
internal sealed class SeedNodes(ActorSystem system, IReadOnlyList<Member> seeds, ClientLog log)
{
    private readonly PeerDirectory _peers = PeerDirectory.For(system);
    private readonly Member?[] _nodes = new Member?[seeds.Count];
    private readonly bool[] _isDiscovering = new bool[seeds.Count];
    private readonly HashSet<(string? Host, int? Port)> _verified = [];
    private readonly Dictionary<(string? Host, int? Port), ulong> _refused = []; // Maps each address to its cluster ID.
    private readonly HashSet<ulong> _unrelatedClusters = [];
    private readonly HashSet<(string? Host, int? Port)> _everVerified = [];

    /// <summary>Gets the ID of the client's cluster, or 0 until a seed has reported one.</summary>
    public ulong ClusterId { get; private set; }

    /// <summary>Starts a discovery for each seed whose node is unknown or unreachable.</summary>
    /// <param name="isReachable">A function that returns true if a node currently responds to the client.</param>
    /// <param name="receiver">The actor that receives a <see cref="SeedDiscovered"/> message for each discovery.</param>
    public void Discover(Func<Member, bool> isReachable, IActorRef receiver)
    {
        for (var i = 0; i < seeds.Count; i++)
        {
            if (_isDiscovering[i] || (_nodes[i] is { } node && isReachable(node)))
                continue;
            _isDiscovering[i] = true;
            var seed = i;
            _ = DiscoverAsync(system, seeds[i])
                .PipeTo(receiver, success: n => new SeedDiscovered(seed, n), failure: _ => new SeedDiscovered(seed, null));
        }
    }

    /// <summary>Returns the configured address of the node that responds at an address, or null if none responds.</summary>
    public static async Task<Member?> DiscoverAsync(ActorSystem system, Member address) =>
        await UdpTransport.DiscoverAsync(system, address.Host, address.Port).ConfigureAwait(false) is { } name
            ? ClientSystem.ParseAddresses([name])[0]
            : null;

    public void OnDiscovered(SeedDiscovered result)
    {
        _isDiscovering[result.Seed] = false;
        _nodes[result.Seed] = result.Node;
    }

    /// <summary>Returns true if a node has responded at one of the seed addresses.</summary>
    public bool Contains(Address node) => _nodes.OfType<Member>().Any(seed => seed.Host == node.Host && seed.Port == node.Port);

    /// <summary>Records the cluster ID that a node reported, and returns true if the client may use the node.</summary>
    /// <param name="node">The node that responded.</param>
    /// <param name="clusterId">The node's cluster ID, or 0 if it has not joined a cluster.</param>
    /// <param name="isOnlyNode">True if no other node of the client's cluster is reachable.</param>
    public bool Verify(Address node, ulong clusterId, bool isOnlyNode = false)
    {
        var key = (node.Host, node.Port);
        // Adopt a seed's cluster ID only on first contact, or if the seed used to belong to this client's cluster, which has then
        // been recreated. Otherwise, a misconfigured seed could switch the client to another cluster during an outage.
        var mayBeRecreated = isOnlyNode && _everVerified.Contains(key) && !_unrelatedClusters.Contains(clusterId);
        var mayChooseCluster = Contains(node) && (ClusterId == 0 || mayBeRecreated);
        if (mayChooseCluster && clusterId != 0 && clusterId != ClusterId)
        {
            if (ClusterId != 0)
            {
                log.ReportError(
                    $"The cluster at {node.Host}:{node.Port} was recreated, so this client now uses cluster {clusterId:x} "
                        + $"instead of {ClusterId:x}. If the new cluster needs the earlier keys, restore a backup."
                );
            }
            ClusterId = clusterId;
            _verified.Clear();
            _everVerified.Clear();
        }
        _verified.Remove(key);
        if (ClusterId == 0 || clusterId == 0)
            _refused.Remove(key);
        else if (clusterId == ClusterId)
        {
            _refused.Remove(key);
            _verified.Add(key);
            _everVerified.Add(key);
        }
        else if (_refused.GetValueOrDefault(key) != clusterId)
        {
            _refused[key] = clusterId;
            log.ReportError(
                $"The node {node.Host}:{node.Port} belongs to cluster {clusterId:x} and is not used, because this client uses "
                    + $"cluster {ClusterId:x}. Check the node addresses."
            );
        }
        return MayUse(node);
    }

    /// <summary>
    /// Records that the client's cluster is still running. Any other cluster found at a former member's address is then marked as
    /// unrelated, so that the client does not mistake it for a recreated cluster during a later outage.
    /// </summary>
    /// <param name="isMember">A function that returns true for the address of a current member.</param>
    public void OnClusterResponded(Func<Member, bool> isMember)
    {
        foreach (var ((host, port), clusterId) in _refused)
        {
            if (clusterId != ClusterId && !isMember(new Member(host ?? "", port ?? 0)))
                _unrelatedClusters.Add(clusterId);
        }
    }

    /// <summary>Marks an unreachable node as unverified, because a node of another cluster may take over its address.</summary>
    public void OnUnreachable(Address node) => _verified.Remove((node.Host, node.Port));

    /// <summary>Returns true if the client may use a member's address without the risk of reaching another cluster.</summary>
    public bool MayUse(Address node) =>
        !_refused.ContainsKey((node.Host, node.Port))
        && (!_peers.HasForwardedPeers || _verified.Contains((node.Host, node.Port)) || (ClusterId == 0 && Contains(node)));
}
