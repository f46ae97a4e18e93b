// Simulates the client library, which has its own gateway and can send requests to any node.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Cells;

namespace Firecloud.Simulator.Simulation;

/// <summary>A node or client in the simulated network. Operations can be submitted at any endpoint.</summary>
internal interface ISimEndpoint
{
    int Id { get; }
    Gateway? Gateway { get; }
    bool IsUp { get; }

    /// <summary>Gets the replica group of a node, or the group that a client contacts first.</summary>
    SimGroup Group { get; }

    /// <summary>Gets the links to the other cells, or null if the run has a single replica group.</summary>
    SimCellLinks? Links { get; }

    /// <summary>Gets the members that this endpoint considers reachable.</summary>
    MemberSet View { get; }

    MemberSet Suspected { get; }

    int Incarnation { get; }

    /// <summary>Gets the cluster configuration that this endpoint currently uses.</summary>
    Configuration Configuration { get; }

    void Deliver(int from, object message, uint epoch);
    void Submit(PendingRequest call);
    void Cancel(SimCall call);
    void SetView(MemberSet view, MemberSet suspected = default);
    void Tick();
    void Flush();
}

internal sealed class SimClient : ISimEndpoint
{
    private const int MapRefreshIntervalMs = 500;

    private readonly Simulation _simulation;
    private long _nextMapRefreshMs = MapRefreshIntervalMs;
    private bool _ticking;

    public SimClient(Simulation simulation, int id, SimGroup group)
    {
        (_simulation, Id, Group) = (simulation, id, group);
        var gatewayId = simulation.Random.NextUInt64();
        Configuration = group.First.Configuration;
        Gateway = new Gateway(Configuration, -1, gatewayId, simulation.Limits.Gateway, simulation.Random, simulation.Rules);
        Links = simulation.Cells is null ? null : new SimCellLinks(simulation, this, Gateway, 0);
    }

    public int Id { get; }
    public SimGroup Group { get; }
    public SimCellLinks? Links { get; }
    public Gateway Gateway { get; }
    public Configuration Configuration { get; private set; }
    public bool IsUp => true;
    public MemberSet View { get; private set; }

    public MemberSet Suspected { get; private set; }
    public int Incarnation => 0;

    public void Deliver(int from, object message, uint epoch)
    {
        var isFromOtherCell = Links?.IsFromOtherCell(from, message) == true;
        if (!isFromOtherCell && epoch > Configuration.Epoch && message is not ConfigurationUpdate)
            _simulation.Network.Send(Id, from, new ConfigurationUpdateRequest(Configuration.Epoch, 0), Configuration.Epoch);
        BeforeInput();
        switch (message)
        {
            case var _ when isFromOtherCell:
                Links!.Handle(from, message);
                break;
            case ConfigurationUpdate update when update.Record.Configuration.Epoch > Configuration.Epoch:
                Configuration = update.Record.Configuration;
                Gateway.Adopt(Configuration);
                Gateway.SetReachable(View = _simulation.GetActualView(Id));
                Links?.OnHomePlacement(Configuration.Placement);
                break;
            case ConfigurationUpdate update:
                Links?.OnHomePlacement(update.Record.Configuration.Placement);
                break;
            case ReplyBatch batch:
                foreach (var reply in batch.Replies)
                    Gateway.OnReply(batch.From, reply);
                if (batch.HasMovedKeys)
                    RequestMap(from);
                break;
            case AnnouncementBatch update:
                foreach (var announcement in update.Announcements)
                    Gateway.OnAnnouncement(update.From, announcement);
                break;
            default:
                throw new InvalidOperationException(
                    $"A simulated client cannot handle a message of type {message.GetType().Name}."
                );
        }
        AfterInput();
    }

    public void Submit(PendingRequest call)
    {
        BeforeInput();
        Gateway.Submit(call);
        AfterInput();
    }

    public void Cancel(SimCall call)
    {
        BeforeInput();
        Gateway.Cancel(call);
        AfterInput();
    }

    public void SetView(MemberSet view, MemberSet suspected = default)
    {
        (View, Suspected) = (view, suspected);
        BeforeInput();
        Gateway.SetReachable(view, suspected);
        AfterInput();
    }

    public void Tick()
    {
        Gateway.OnTick(_simulation.NowMs);
        SendHeartbeats();
        _ticking = Gateway.Queue.Count > 0;
        if (_ticking)
            _simulation.Schedule(_simulation.Options.TickIntervalMs, new SimEvent(EventKind.Tick, Id, Id, null, 0));
        Flush();
    }

    public void Flush()
    {
        for (var member = 0; member < Configuration.Members.Count; member++)
        {
            var node = SimGroup.NodeAt(Configuration, member);
            foreach (var part in Batching.Split(Gateway.TakeBatch(member, _simulation.NowMs), _simulation.Options.FrameSize))
            {
                if (node >= 0)
                    _simulation.Network.Send(Id, node, Gateway.CreateBatch(part), Configuration.Epoch);
            }
        }
        Links?.Flush(_simulation.NowMs);
    }

    private void BeforeInput()
    {
        if (!_ticking)
            Gateway.OnTick(_simulation.NowMs);
        SendHeartbeats();
    }

    private void SendHeartbeats()
    {
        Links?.OnTick(_simulation.NowMs);
        if (Links is null || _simulation.NowMs < _nextMapRefreshMs)
            return;
        _nextMapRefreshMs = _simulation.NowMs + MapRefreshIntervalMs;
        RequestMap(_simulation.Random.Pick(Group.Nodes).Id);
    }

    private void RequestMap(int node) =>
        _simulation.Network.Send(Id, node, new ConfigurationUpdateRequest(0, 0), Configuration.Epoch);

    private void AfterInput()
    {
        if (!_ticking && Gateway.Queue.Count > 0)
        {
            _ticking = true;
            _simulation.Schedule(_simulation.Options.TickIntervalMs, new SimEvent(EventKind.Tick, Id, Id, null, 0));
        }
        Flush();
    }
}
