// Connects a gateway to cells, the replica groups among which the cluster map divides the shards (see "Routing" in
// docs/internals/cells.md). The home cell is a node's own cell, or the cell of a client's seed nodes. A client has a link to
// every cell, and a node to every cell but its own. This class performs no I/O and reads no clock.
//
// A member is used only after it has confirmed its cluster and its cell in the current session, because the address of a removed
// member may have been given to another node. Each confirmation also carries the member's copy of the map.
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>Tracks which members of the cells are reachable, and exchanges a gateway's messages with them.</summary>
/// <param name="gateway">The gateway whose requests are sent.</param>
/// <param name="frameBytes">The approximate maximum size of a batch, in bytes.</param>
/// <param name="isLinkUp">A function that returns true if the transport has a session with a node.</param>
internal sealed class CellLinks(Gateway gateway, int frameBytes, Func<Member, bool> isLinkUp)
{
    private const int HeartbeatIntervalMs = 250;
    private const int RoundsPerRefresh = 8;

    private readonly List<CellLink> _links = [];
    private readonly Dictionary<(string Host, int Port), (CellLink Link, int Member)> _byAddress = [];
    private Func<Member, bool> _isOfHomeCluster = _ => false;
    private uint _highestHomeEpoch; // The highest epoch seen in any ballot from the seed nodes' cell.
    private long _nowMs;
    private long _nextHeartbeatMs;
    private int _rounds;
    private int _mapRequests;
    private bool _hasMapOfOtherCell;

    /// <summary>Gets the outgoing messages. The hosting actor sends them and clears the list.</summary>
    public List<(Member To, object Message)> Outbox { get; } = [];

    /// <summary>Gets the nodes that have stopped responding, whose transport sessions the hosting actor must reset.</summary>
    public Queue<Member> Unresponsive { get; } = [];

    /// <summary>Gets or sets a callback that runs when the cluster map or the set of reachable members has changed.</summary>
    public Action? Changed { get; set; }

    /// <summary>Gets the addresses of the members of all linked cells.</summary>
    public IEnumerable<(string Host, int Port)> Addresses => _byAddress.Keys;

    /// <inheritdoc cref="CellRouter.Placement"/>
    public Placement Placement => gateway.Router.Placement;

    /// <summary>Gets a value indicating whether any requests are queued for a later batch.</summary>
    public bool HasUnsent => _links.Exists(link => Array.Exists(link.Route.Outbox, o => o.Count > 0));

    /// <summary>Gets a client's link to the cell of its seed nodes (the home cell), or null on a node.</summary>
    public CellLink? Home { get; private set; }

    /// <summary>Gets the links to the cells that have not been removed.</summary>
    public IReadOnlyList<CellLink> Live => _links;

    /// <summary>Links a client to the cell of its seed nodes, from which it obtains its first cluster map.</summary>
    /// <param name="isOfCluster">A function that returns false if a member's address may lead to another cluster.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void LinkHome(Func<Member, bool> isOfCluster, long nowMs)
    {
        _isOfHomeCluster = isOfCluster;
        _nowMs = nowMs;
        _nextHeartbeatMs = nowMs + HeartbeatIntervalMs;
        AdoptHome(gateway.Router.Home.Configuration);
    }

    /// <summary>Updates the membership of the seed nodes' cell if the given configuration has a higher epoch.</summary>
    public void AdoptHome(Configuration configuration)
    {
        if (configuration.Epoch <= Home?.Configuration.Epoch)
            return;
        Home = CreateLink(configuration, gateway.Router.Home, Home);
        Install(Placement);
    }

    /// <summary>Returns a snapshot of the cluster map and of the responsive members of the other cells.</summary>
    /// <param name="cell">The cell that the snapshot treats as local, or null for the gateway's own cell.</param>
    public CellView CreateView(int? cell = null)
    {
        var placement = cell is { } other && other != Placement.Cell ? Placement with { Cell = other } : Placement;
        var others = _links.FindAll(link => link.Cell != placement.Cell);
        return new CellView(placement, others.ToDictionary(link => link.Cell, link => link.GetResponsive()))
        {
            Faults = others.ToDictionary(link => link.Cell, link => link.Fault),
            RedisClusterAddresses = others.ToDictionary(link => link.Cell, link => link.RedisClusterAddresses),
            HasMapOfOtherCell = _hasMapOfOtherCell,
        };
    }

    /// <summary>
    /// Returns true if a reply does not come from the expected cluster, while that cluster is still reachable through a cell
    /// other than the seed nodes' cell.
    /// </summary>
    public bool IsContradictedByOtherCell(ConfigurationReply reply) =>
        _links.Exists(link => link != Home && !link.Reachable.IsEmpty) && !IsOfCluster(reply);

    /// <summary>Returns true if a node is a member of a linked cell.</summary>
    public bool Contains(Member node) => _byAddress.ContainsKey((node.Host, node.Port));

    /// <summary>Returns true if a node is reachable, and the reachable members of its cell form a quorum.</summary>
    public bool IsInQuorum(Member node) =>
        _byAddress.TryGetValue((node.Host, node.Port), out var peer)
        && peer.Link.Reachable.Contains(peer.Member)
        && peer.Link.Configuration.Votes.IsQuorum(peer.Link.Reachable);

    /// <summary>Returns true if a node belongs to the same cell as the client's seed nodes.</summary>
    public bool IsHome(Member node) => _byAddress.TryGetValue((node.Host, node.Port), out var peer) && peer.Link == Home;

    /// <summary>
    /// Returns true if a reply comes from this cluster, but not from the seed nodes' cell. This can happen if that cell was
    /// removed and another cell has reused one of its addresses.
    /// </summary>
    public bool IsOfOtherCell(ConfigurationReply reply) =>
        Placement.Map.ClusterId != 0
        && reply.Placement is { } sender
        && sender.Cell != Placement.Cell
        && (sender.Map.ClusterId == 0 || IsOfCluster(reply));

    /// <summary>Merges or installs the cluster map from a node's own cell, or from the cell of a client's seed nodes.</summary>
    public void OnHomePlacement(Placement home)
    {
        // A map without a cluster ID describes only a single cell. It cannot be merged, and must not replace a map that has an
        // ID.
        if (ReferenceEquals(home, Placement) || (home.Map.ClusterId == 0 && Placement.Map.ClusterId != 0))
            return;
        if (home.Map.ClusterId != 0 && Placement.Map.IsOfSameCluster(home.Map))
            Merge(home.Map);
        else if (home.Map.Shards.Count == gateway.Router.Home.Configuration.Shards)
            Install(home);
    }

    /// <inheritdoc cref="TryHandle(string, int, object)"/>
    public bool TryHandle(Member from, object message) => TryHandle(from.Host, from.Port, message);

    /// <summary>Handles a message from a node, whose address the transport has authenticated.</summary>
    /// <returns>False if the node is not a member of a linked cell.</returns>
    public bool TryHandle(string host, int port, object message)
    {
        if (!_byAddress.TryGetValue((host, port), out var sender))
            return false;
        var (link, member) = sender;
        // Replies from the seed nodes' cell need no verification. Requests to that cell include the cluster ID, so even a late
        // reply from a closed session cannot come from another cluster.
        var isTrusted = link == Home || link.Verified.Contains(member);
        switch (message)
        {
            case ConfigurationReply reply when link == Home:
                OnHomeConfiguration(member, reply);
                break;
            case ConfigurationReply reply:
                var (isVerified, fault) = CellComparison.Compare(Placement.Map, link.Cell, reply.Placement);
                OnHeartbeatResponse(link, member, reply, isVerified, fault);
                if (isVerified)
                    UpdateRedisAddresses(link, reply.RedisClusterAddresses);
                break;
            case ReplyBatch batch when batch.From == member && isTrusted:
                foreach (var reply in batch.Replies)
                {
                    gateway.OnReply(link.Route, member, reply);
                    ObserveBallot(link, member, reply.Ballot);
                }
                if (batch.IndicatesOutdatedRoute)
                    SendHeartbeat(link, member);
                break;
            case AnnouncementBatch batch when batch.From == member && isTrusted:
                foreach (var announcement in batch.Announcements)
                {
                    link.Route.Shards.OnAnnouncement(member, announcement);
                    ObserveBallot(link, member, announcement.Ballot);
                }
                break;
        }
        return true;
    }

    /// <summary>Handles the start or the end of the transport's session with a node.</summary>
    public void OnLinkChanged(Member node, bool isUp)
    {
        if (!_byAddress.TryGetValue((node.Host, node.Port), out var peer))
            return;
        peer.Link.View.SetLinkState(peer.Member, isUp);
        if (isUp)
            SendHeartbeat(peer.Link, peer.Member);
        else
            peer.Link.Verified = peer.Link.Verified.Without(peer.Member);
        UpdateRoute(peer.Link);
    }

    /// <summary>
    /// Handles the transport's report that a node is suspected because its response is overdue, or is no longer suspected.
    /// </summary>
    public void OnSuspicion(Member node, bool isSuspected)
    {
        if (!_byAddress.TryGetValue((node.Host, node.Port), out var peer))
            return;
        peer.Link.View.SetSuspected(peer.Member, isSuspected);
        UpdateRoute(peer.Link);
    }

    /// <summary>Sends the heartbeats that are due. Call this method at least every 250 ms unless idle.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void OnTick(long nowMs)
    {
        _nowMs = nowMs;
        if (_links.Count == 0 || nowMs < _nextHeartbeatMs)
            return;
        _nextHeartbeatMs = nowMs + HeartbeatIntervalMs;
        var isRefresh = ++_rounds % RoundsPerRefresh == 0;
        // An unresponsive cell may have been removed, which only another cell can report. Requests fail until the map arrives.
        var needsMap = isRefresh || _links.Exists(link => link.Serving.IsEmpty);
        // Only one serving member is asked, in round-robin order, so that the cost does not grow with the number of cells.
        var refreshed = needsMap ? ++_mapRequests % Math.Max(1, _links.Sum(link => link.Serving.Count)) : -1;
        foreach (var (link, member) in _byAddress.Values)
        {
            if ((link.Serving.Contains(member) && refreshed-- == 0) || NeedsHeartbeat(link, member, isRefresh))
                SendHeartbeat(link, member);
        }
        foreach (var link in _links)
        {
            link.View.OnTick(nowMs, HeartbeatIntervalMs, gateway.TimeoutMultiplier);
            link.View.OnCongested(link.Route.Congested, nowMs);
            foreach (var member in link.View.TakeUnresponsive(nowMs))
                Unresponsive.Enqueue(link.Members[member]);
            UpdateRoute(link);
        }
    }

    /// <summary>Moves the gateway's queued requests to <see cref="Outbox"/>.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void Flush(long nowMs)
    {
        _nowMs = nowMs;
        foreach (var (link, member) in _byAddress.Values)
        {
            if (link.Route.TakeBatch(member, nowMs) is not { Length: > 0 } requests)
                continue;
            foreach (var part in Batching.Split(requests, frameBytes))
                Outbox.Add((link.Members[member], gateway.CreateBatch(part)));
        }
    }

    private bool IsOfCluster(ConfigurationReply reply) => reply.Placement?.Map.IsOfSameCluster(Placement.Map) == true;

    private bool IsBlocked(CellLink link, int member) =>
        link == Home && !(IsHome(link.Members[member]) && _isOfHomeCluster(link.Members[member]));

    private bool NeedsHeartbeat(CellLink link, int member, bool isRefresh)
    {
        // Poll all members if one is unavailable. That member may have been removed, which only the others can report.
        if (isRefresh && link.Serving != link.Configuration.Votes.AllMembers)
            return true;
        // With port forwarding, a member's advertised address may never be reachable, so it is tried less often.
        if (IsBlocked(link, member))
            return _rounds == 1 || link.Serving.IsEmpty;
        var isOutdated = link == Home && _highestHomeEpoch > link.Configuration.Epoch;
        return isOutdated || !link.Serving.Contains(member) || !link.Faulty.IsEmpty;
    }

    // A ballot with a higher epoch reveals a missed membership change, so request the new configuration. Only the seed nodes'
    // cell is checked, because the cluster map does not list the current epochs of the other cells.
    private void ObserveBallot(CellLink link, int member, Ballot ballot)
    {
        if (link != Home || ballot.Epoch <= Math.Max(_highestHomeEpoch, link.Configuration.Epoch))
            return;
        _highestHomeEpoch = ballot.Epoch;
        SendHeartbeat(link, member);
    }

    // Replies from the seed nodes' cell are not checked against the cluster map, because a single-cell map has no cluster ID.
    private void OnHomeConfiguration(int member, ConfigurationReply reply)
    {
        var node = Home!.Members[member];
        if (IsOfOtherCell(reply) || !_isOfHomeCluster(node) || reply.Configuration.Shards != Home.Configuration.Shards)
        {
            OnHeartbeatResponse(Home, member, reply, isVerified: false);
            return;
        }
        AdoptHome(reply.Configuration);
        OnHomePlacement(reply.Placement ?? Home.Configuration.Placement);
        if (Home.Configuration.IsInSlot(node, member))
            OnHeartbeatResponse(Home, member, reply, isVerified: true);
    }

    private void OnHeartbeatResponse(CellLink link, int member, ConfigurationReply reply, bool isVerified, string? fault = null)
    {
        link.OnHeartbeatResponse(member, isVerified && reply.From == member, reply.Ready, fault);
        UpdateRoute(link);
        if (!IsOfCluster(reply) || (link == Home && !IsOfOtherCell(reply)))
            return;
        Merge(reply.Placement!.Map);
        // A single member may have missed the latest map.
        if (_hasMapOfOtherCell || !link.Configuration.Votes.IsQuorum(link.Verified))
            return;
        _hasMapOfOtherCell = true;
        Changed?.Invoke();
    }

    // A member without a quorum reports no addresses.
    private void UpdateRedisAddresses(CellLink link, IReadOnlyList<string> addresses)
    {
        if (addresses.Count == 0 || addresses.SequenceEqual(link.RedisClusterAddresses))
            return;
        link.RedisClusterAddresses = addresses;
        Changed?.Invoke();
    }

    private void Merge(ClusterMap map)
    {
        var merged = Placement.Map.Merge(map);
        if (!ReferenceEquals(merged, Placement.Map))
            Install(Placement with { Map = merged });
    }

    private void Install(Placement placement)
    {
        CellLink[] previous = [.. _links];
        _links.Clear();
        _byAddress.Clear();
        // Add the seed nodes' cell first, so that a cell that has reused one of its addresses overwrites the _byAddress entry.
        if (Home is not null && placement.Map.FindCell(placement.Cell)?.State != CellState.Removed)
            Add(placement.Cell, Home);
        foreach (var cell in placement.OtherCells)
        {
            var route = gateway.Router.GetRoute(cell);
            var known = Array.Find(previous, link => link.Route == route);
            Add(cell.Id, known?.Configuration == cell.Configuration ? known : CreateLink(cell.Configuration, route, known));
        }
        foreach (var link in _links)
        {
            if (link.Published is null)
                gateway.Adopt(link.Route, link.Configuration);
            TryUpdateGateway(link);
        }
        gateway.SetPlacement(placement);
        foreach (var removed in previous.Where(old => !_links.Exists(link => link.Route == old.Route)))
        {
            removed.Verified = [];
            TryUpdateGateway(removed);
        }
        Changed?.Invoke();
    }

    private void Add(int cell, CellLink link)
    {
        link.Cell = cell;
        _links.Add(link);
        foreach (var member in link.Configuration.Votes.AllMembers)
            _byAddress[(link.Members[member].Host, link.Members[member].Port)] = (link, member);
    }

    // Creates the link to a cell's current members. Members that are unchanged from the previous link keep their reachability.
    private CellLink CreateLink(Configuration configuration, CellRoute route, CellLink? previous)
    {
        var link = new CellLink(configuration, route, previous?.WarmingUp ?? new WarmingUpMembers())
        {
            RedisClusterAddresses = previous?.RedisClusterAddresses ?? [],
        };
        foreach (var member in configuration.Votes.AllMembers)
        {
            // The transport raises no event for a session that is already up, so query the current state.
            if (isLinkUp(link.Members[member]))
                link.View.SetLinkState(member, true);
            if (previous?.Configuration.IsInSlot(link.Members[member], member) == true && previous.Reachable.Contains(member))
                link.OnHeartbeatResponse(member, isVerified: true, previous.Serving.Contains(member));
            else if (previous is not null || route != gateway.Router.Home) // A new client starts with only its seed node.
                SendHeartbeat(link, member);
        }
        return link;
    }

    private void UpdateRoute(CellLink link)
    {
        if (TryUpdateGateway(link))
            Changed?.Invoke();
    }

    // Reports the cell's usable members to the gateway. Returns false if nothing has changed since the last report.
    private bool TryUpdateGateway(CellLink link)
    {
        foreach (var member in link.Verified)
        {
            if (IsBlocked(link, member))
                link.Verified = link.Verified.Without(member);
        }
        var warmingUp = link.WarmingUp.Update(link.Serving, link.View.Suspected, link.Configuration.Votes, _nowMs);
        var state = (link.Reachable, link.Usable, link.View.Suspected, warmingUp, link.Fault);
        if (state == link.Published)
            return false;
        link.Published = state;
        gateway.SetReachable(link.Route, state.Usable, state.Suspected | warmingUp, state.Reachable - state.Suspected);
        return true;
    }

    private void SendHeartbeat(CellLink link, int member)
    {
        Outbox.Add((link.Members[member], new ConfigurationRequest()));
        link.View.OnRequestSent(member, _nowMs);
    }
}
