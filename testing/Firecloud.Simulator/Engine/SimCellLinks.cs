// Connects the CellLinks of a simulated node or client to the network, as OtherCells and ClientActor do in production. A session
// ends when its link fails or its node restarts, and the endpoint notices that when it updates its view.
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Engine;

internal sealed class SimCellLinks
{
    private const int NoSession = -1;

    private readonly Simulation _simulation;
    private readonly ISimEndpoint _endpoint;
    private readonly CellLinks _links;
    private readonly int[] _sessions; // The incarnation of each node with which the endpoint believes it has a session.
    private CellView? _view;
    private int[] _presumedDown = []; // The reachable nodes that a client's failure detector wrongly reports as unreachable.

    public SimCellLinks(Simulation simulation, ISimEndpoint endpoint, Gateway gateway, long clockMs)
    {
        (_simulation, _endpoint) = (simulation, endpoint);
        _sessions = Array.ConvertAll(simulation.Nodes, GetActualSession);
        _links = new CellLinks(gateway, simulation.Options.FrameSize, node => _sessions[SimGroup.NodeOf(node)] != NoSession);
        _links.Changed = () => _view = null;
        _links.OnTick(clockMs);
        if (endpoint is SimClient)
            _links.LinkHome(_ => true, clockMs);
        _links.OnHomePlacement(endpoint.Configuration.Placement);
    }

    public CellView View => _view ??= _links.CreateView();

    public bool HasOutput => _links.Outbox.Count > 0 || _links.Unresponsive.Count > 0 || _links.HasUnsent;

    public bool HasOutdatedSession =>
        _presumedDown.Length > 0 || Array.Exists(_simulation.Nodes, node => _sessions[node.Id] != GetActualSession(node));

    /// <summary>Creates a node's response to a heartbeat.</summary>
    public static ConfigurationReply CreateHeartbeatResponse(SimNode node) =>
        new(node.Slot, node.Configuration, SimNode.Limits, node.IsReady);

    /// <summary>Exchanges the first heartbeats directly, bypassing the simulated network to save simulation events.</summary>
    public void Connect()
    {
        UpdateSessions();
        foreach (var (member, _) in _links.Outbox.ToArray())
            _links.TryHandle(member, CreateHeartbeatResponse(_simulation.Nodes[SimGroup.NodeOf(member)]));
        _links.Outbox.Clear();
    }

    /// <summary>Reports the sessions that have started or ended since the last call.</summary>
    public void UpdateSessions()
    {
        foreach (var node in _simulation.Nodes)
        {
            if (_sessions[node.Id] != GetActualSession(node))
                RenewSession(node);
        }
    }

    /// <summary>Applies the output of a client's failure detector for the members of the cell that it contacts first.</summary>
    public void SetHomeView(MemberSet presumedDown, MemberSet suspected)
    {
        var home = _endpoint.Configuration;
        _presumedDown = [.. presumedDown.Select(member => SimGroup.NodeAt(home, member))];
        UpdateSessions();
        foreach (var member in home.Votes.AllMembers)
            _links.OnSuspicion(home.Members[member], suspected.Contains(member));
    }

    public void AdoptHome(Configuration configuration) => _links.AdoptHome(configuration);

    public void OnHomePlacement(Placement placement) => _links.OnHomePlacement(placement);

    public void OnTick(long clockMs) => _links.OnTick(clockMs);

    /// <summary>Returns true if a message is a response from a node of another cell.</summary>
    public bool IsFromOtherCell(int from, object message) =>
        message is ReplyBatch or AnnouncementBatch or ConfigurationReply && _simulation.Endpoints[from].Group != _endpoint.Group;

    public bool Handle(int from, object message) => _links.TryHandle(SimGroup.CreateMember(from), message);

    public void Flush(long clockMs)
    {
        while (_links.Unresponsive.TryDequeue(out var member))
            RenewSession(_simulation.Nodes[SimGroup.NodeOf(member)]);
        _links.Flush(clockMs);
        foreach (var (member, message) in _links.Outbox)
            _simulation.Network.Send(_endpoint.Id, SimGroup.NodeOf(member), message, _endpoint.Configuration.Epoch);
        _links.Outbox.Clear();
    }

    private void RenewSession(SimNode node)
    {
        (_endpoint as SimNode)?.Master.OnSessionChanged(node);
        if (_sessions[node.Id] != NoSession)
            _links.OnLinkChanged(SimGroup.CreateMember(node.Id), isUp: false);
        if ((_sessions[node.Id] = GetActualSession(node)) != NoSession)
            _links.OnLinkChanged(SimGroup.CreateMember(node.Id), isUp: true);
    }

    private int GetActualSession(SimNode node) =>
        (_endpoint is SimClient ? !_presumedDown.Contains(node.Id) : node.Group != _endpoint.Group)
        && node.IsUp
        && _simulation.Network.IsUpBothWays(_endpoint.Id, node.Id)
            ? node.Incarnation
            : NoSession;
}
