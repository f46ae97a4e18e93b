// Connects a gateway to the cells other than its home cell (see "Routing" in docs/internals/cells.md). Nodes and clients use this
// class in the same way. It performs no I/O and reads no clock.
//
// A member is used only after it has confirmed its cluster and its cell in the current session, because the address of a removed
// member may have been given to another node. Each confirmation also carries the member's copy of the map.
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>Tracks which members of the other cells are reachable, and exchanges a gateway's messages with them.</summary>
/// <param name="gateway">The gateway whose requests are sent.</param>
/// <param name="frameBytes">The approximate maximum size of a batch, in bytes.</param>
/// <param name="isLinkUp">A function that returns true if the transport has a session with a node.</param>
internal sealed class CellLinks(Gateway gateway, int frameBytes, Func<Member, bool> isLinkUp)
{
    private const int HeartbeatIntervalMs = 250;
    private const int RoundsPerRefresh = 8;
    private const int UnresponsiveAfterMs = 3000;

    private readonly Dictionary<int, Link> _links = [];
    private readonly Dictionary<(string Host, int Port), (Link Link, int Member)> _byAddress = [];
    private long _nowMs;
    private long _nextHeartbeatMs;
    private int _rounds;

    /// <summary>Gets the messages that the host must send to the nodes' client actors. The host clears the list.</summary>
    public List<(Member To, object Message)> Outbox { get; } = [];

    /// <summary>Gets the nodes whose sessions the host must renew because they stopped responding.</summary>
    public Queue<Member> Unresponsive { get; } = [];

    /// <summary>Gets or sets a callback that runs when the map or the set of reachable members has changed.</summary>
    public Action? Changed { get; set; }

    /// <inheritdoc cref="CellRouter.Placement"/>
    public Placement Placement => gateway.Router.Placement;

    /// <summary>Gets a value indicating whether requests are waiting for a batch window.</summary>
    public bool HasUnsent => _links.Count > 0 && _links.Values.Any(link => Array.Exists(link.Route.Outbox, o => o.Count > 0));

    /// <summary>Returns a snapshot of the map and of the responsive members.</summary>
    public CellView CreateView() =>
        new(Placement, _links.Values.ToDictionary(link => link.Cell, link => link.GetResponsive()))
        {
            Faults = _links.Values.ToDictionary(link => link.Cell, link => link.Fault),
        };

    /// <summary>Gets a value indicating whether the home cell has been removed from the cluster.</summary>
    public bool IsHomeRemoved { get; private set; }

    /// <summary>Returns a responsive member of another cell, or null if there is none.</summary>
    public Member? FindResponsive() =>
        _links.Values.SelectMany(link => link.Route.Responsive.Select(member => link.Members[member])).FirstOrDefault();

    /// <summary>
    /// Handles a response from an address of the home cell at which a member of another cell runs. This happens if the home cell
    /// has been removed and its nodes have been reused.
    /// </summary>
    /// <returns>False if the responder does not belong to another cell of this cluster.</returns>
    public bool TryHandleReusedAddress(ConfigurationReply reply)
    {
        if (Placement is not { Map.ClusterId: not 0 } known || reply.Placement is not { } sender || sender.Cell == known.Cell)
            return false;
        if (sender.Map.IsOfSameCluster(known.Map))
            Merge(sender.Map);
        return sender.Map.ClusterId == 0 || sender.Map.IsOfSameCluster(known.Map);
    }

    /// <summary>Returns true if another cell still responds, but a node does not report a map of that cell's cluster.</summary>
    public bool IsContradictedByOtherCell(ConfigurationReply reply) =>
        FindResponsive() is not null && reply.Placement?.Map.IsOfSameCluster(Placement.Map) != true;

    /// <summary>Returns true if the map lists a node as a member of another cell.</summary>
    public bool Contains(Member node) => _byAddress.ContainsKey((node.Host, node.Port));

    /// <summary>Handles the placement that a member of the home cell has reported or installed.</summary>
    public void OnHomePlacement(Placement home)
    {
        // A map without a cluster ID lists only its own cell. It cannot be merged, and never replaces the map of a cluster.
        if (ReferenceEquals(home, Placement) || (home.Map.ClusterId == 0 && Placement.Map.ClusterId != 0))
            return;
        if (home.Map.ClusterId != 0 && Placement.Map.IsOfSameCluster(home.Map))
            Merge(home.Map);
        else if (home.Map.Shards.Count == gateway.Router.Home.Configuration.Shards)
            Install(home);
    }

    /// <summary>Handles a message from a node.</summary>
    /// <returns>False if the node is not a member of another cell.</returns>
    public bool TryHandle(Member from, object message)
    {
        if (!_byAddress.TryGetValue((from.Host, from.Port), out var sender))
            return false;
        var (link, member) = sender;
        switch (message)
        {
            case ConfigurationReply reply:
                OnConfiguration(link, member, reply);
                break;
            case ReplyBatch batch when batch.From == member && link.Verified.Contains(member):
                foreach (var reply in batch.Replies)
                    gateway.OnReply(link.Route, member, reply);
                if (batch.HasMovedKeys)
                    SendHeartbeat(link, member);
                break;
            case AnnouncementBatch batch when batch.From == member && link.Verified.Contains(member):
                foreach (var announcement in batch.Announcements)
                    link.Route.Shards.OnAnnouncement(member, announcement);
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

    /// <summary>Handles the transport's report that a node's response is overdue or has arrived after all.</summary>
    public void OnSuspicion(Member node, bool isSuspected)
    {
        if (!_byAddress.TryGetValue((node.Host, node.Port), out var peer))
            return;
        peer.Link.View.SetSuspected(peer.Member, isSuspected);
        UpdateRoute(peer.Link);
    }

    /// <summary>Sends the heartbeats that are due. Call this method at least every 250 ms.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void OnTick(long nowMs)
    {
        _nowMs = nowMs;
        if (_links.Count == 0 || nowMs < _nextHeartbeatMs)
            return;
        _nextHeartbeatMs = nowMs + HeartbeatIntervalMs;
        // One member of one cell at a time is asked for its map, so the cost does not grow with the number of healthy cells.
        var refreshed = ++_rounds % RoundsPerRefresh == 0 ? _rounds / RoundsPerRefresh % _byAddress.Count : -1;
        foreach (var (link, member) in _byAddress.Values)
        {
            if (refreshed-- == 0 || !link.Serving.Contains(member) || !link.Faulty.IsEmpty)
                SendHeartbeat(link, member);
        }
        foreach (var link in _links.Values)
        {
            link.View.OnTick(nowMs, HeartbeatIntervalMs, gateway.TimeoutMultiplier);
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

    private void OnConfiguration(Link link, int member, ConfigurationReply reply)
    {
        var isOfCluster = reply.Placement is { } sender && sender.Map.IsOfSameCluster(Placement.Map);
        var isExpected = isOfCluster && reply.Placement!.Cell == link.Cell && reply.From == member;
        // Members that return with their disks after the loss of these disks was accepted have outdated records.
        isExpected =
            isExpected
            && (reply.Placement!.IsSuspended || reply.Placement.Incarnation >= Placement.Map.FindCell(link.Cell)!.Incarnation);
        link.View.OnResponseReceived(member);
        link.Verified = isExpected ? link.Verified.With(member) : link.Verified.Without(member);
        link.SetFault(member, CellComparison.FindFault(Placement.Map, link.Cell, reply.Placement));
        link.Voting = reply.Ready ? link.Voting.With(member) : link.Voting.Without(member);
        UpdateRoute(link);
        if (isOfCluster)
            Merge(reply.Placement!.Map);
    }

    private void Merge(ClusterMap map)
    {
        var merged = Placement.Map.Merge(map);
        if (!ReferenceEquals(merged, Placement.Map))
            Install(Placement with { Map = merged });
    }

    private void Install(Placement placement)
    {
        var cells = placement.Map.LiveCells.Where(cell => cell.Id != placement.Cell).ToArray();
        var removed = _links.Values.Where(link => !Array.Exists(cells, cell => cell.Id == link.Cell)).ToArray();
        var replaced = new List<Link>();
        IsHomeRemoved = placement.Map.FindCell(placement.Cell)?.State == CellState.Removed;
        _byAddress.Clear();
        foreach (var cell in cells)
        {
            var previous = _links.GetValueOrDefault(cell.Id);
            var link = previous?.Configuration == cell.Configuration ? previous : CreateLink(cell, previous);
            if (link != previous)
                replaced.Add(_links[cell.Id] = link);
            foreach (var member in cell.Configuration.Votes.AllMembers)
                _byAddress[(link.Members[member].Host, link.Members[member].Port)] = (link, member);
        }
        foreach (var link in replaced)
        {
            gateway.Adopt(link.Route, link.Configuration);
            gateway.SetReachable(link.Route, link.Usable, link.View.Suspected);
        }
        gateway.SetPlacement(placement);
        foreach (var link in removed)
        {
            _links.Remove(link.Cell);
            gateway.SetReachable(link.Route, [], []);
        }
        Changed?.Invoke();
    }

    // Creates the link for a cell's current members. The members that keep their slots remain usable.
    private Link CreateLink(Cell cell, Link? previous)
    {
        var link = new Link(cell.Id, cell.Configuration, gateway.Router.GetRoute(cell));
        foreach (var member in cell.Configuration.Votes.AllMembers)
        {
            if (isLinkUp(link.Members[member]))
                link.View.SetLinkState(member, true);
            if (previous?.Configuration.IsInSlot(link.Members[member], member) == true && previous.Serving.Contains(member))
            {
                link.View.OnResponseReceived(member);
                (link.Verified, link.Voting) = (link.Verified.With(member), link.Voting.With(member));
            }
            else
                SendHeartbeat(link, member);
        }
        return link;
    }

    private void UpdateRoute(Link link)
    {
        var view = (link.Usable, link.View.Suspected, link.Fault);
        if (view == link.PublishedView)
            return;
        link.PublishedView = view;
        gateway.SetReachable(link.Route, view.Usable, view.Suspected);
        Changed?.Invoke();
    }

    private void SendHeartbeat(Link link, int member)
    {
        Outbox.Add((link.Members[member], new ConfigurationRequest()));
        link.View.OnRequestSent(member, _nowMs);
    }

    private sealed class Link(int cell, Configuration configuration, CellRoute route)
    {
        private IReadOnlyList<Member> _responsive = [];

        private readonly string?[] _faults = new string?[configuration.Members.Count];
        private MemberSet _faulty;

        public int Cell => cell;

        public Configuration Configuration => configuration;

        public IReadOnlyList<Member> Members => configuration.Members;

        public CellRoute Route => route;

        public ReachabilityView View { get; } = new(configuration.Members.Count, -1, UnresponsiveAfterMs);

        // The members that have confirmed their cluster and their cell in the current session.
        public MemberSet Verified { get; set; }

        public MemberSet Voting { get; set; }

        public MemberSet Serving => View.Reachable & Verified & Voting;

        // If no voting member is reachable, another member forwards the request or returns the reason for refusing it.
        public MemberSet Usable => Serving.IsEmpty ? View.Reachable & Verified : Serving;

        public (MemberSet Usable, MemberSet Suspected, string? Fault)? PublishedView { get; set; }

        public IReadOnlyList<Member> GetResponsive()
        {
            Member[] current = [.. route.Responsive.Select(member => Members[member])];
            return _responsive.SequenceEqual(current) ? _responsive : _responsive = current;
        }

        public MemberSet Faulty => _faulty & View.Reachable;

        // A minority with a fault may only lag behind its cell.
        public string? Fault => configuration.Votes.IsQuorum(Faulty) ? _faults[Faulty.First()] : null;

        public void SetFault(int member, string? fault) =>
            (_faults[member], _faulty) = (fault, fault is null ? _faulty.Without(member) : _faulty.With(member));
    }
}
