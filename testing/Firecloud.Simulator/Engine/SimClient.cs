// Simulates the client library, which hosts a Gateway and its CellLinks as ClientActor does.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Engine;

/// <summary>A node or client in the simulated network. Operations can be submitted at any endpoint.</summary>
internal interface ISimEndpoint
{
    int Id { get; }
    Gateway? Gateway { get; }
    bool IsUp { get; }

    /// <summary>Gets the replica group of a node, or the group that a client contacts first.</summary>
    SimGroup Group { get; }

    /// <summary>Gets the links to the cells, or null for a node in a run with a single replica group.</summary>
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
    private readonly Simulation _simulation;
    private bool _ticking;

    public SimClient(Simulation simulation, int id, SimGroup group)
    {
        (_simulation, Id, Group) = (simulation, id, group);
        var gatewayId = simulation.Random.NextUInt64();
        var first = group.First.Configuration;
        Gateway = new Gateway(first, -1, gatewayId, simulation.Limits.Gateway, simulation.Random, simulation.Rules);
        Gateway.RequestCompleted = simulation.Lifetimes.OnCompleted;
        Links = new SimCellLinks(simulation, this, Gateway, 0);
    }

    public int Id { get; }
    public SimGroup Group { get; }
    public SimCellLinks Links { get; }
    public Gateway Gateway { get; }
    public Configuration Configuration => Gateway.Router.Home.Configuration;
    public bool IsUp => true;
    public MemberSet View { get; private set; }

    public MemberSet Suspected { get; private set; }
    public int Incarnation => 0;

    public void Deliver(int from, object message, uint epoch)
    {
        BeforeInput();
        // Adopt a configuration from any node of the home cell. An idle simulated client sends no heartbeats, so it can miss the
        // replacement of all members that it can reach.
        if (
            !Links.Handle(from, message)
            && message is ConfigurationReply reply
            && _simulation.Endpoints[from].Group == Group
            && !Group.IsRemoved
        )
            Links.AdoptHome(reply.Configuration);
        AfterInput();
    }

    public void Submit(PendingRequest call)
    {
        _simulation.Lifetimes.OnSubmitted(call, Id);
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
        Links.SetHomeView(_simulation.GetActualView(Id) - view, suspected);
        AfterInput();
    }

    public void Tick()
    {
        Gateway.OnTick(_simulation.NowMs);
        Links.OnTick(_simulation.NowMs);
        _ticking = Gateway.UnfinishedCount > 0;
        if (_ticking)
            _simulation.Schedule(_simulation.Options.TickIntervalMs, new SimEvent(EventKind.Tick, Id, Id, null, 0));
        Flush();
    }

    public void Flush() => Links.Flush(_simulation.NowMs);

    private void BeforeInput()
    {
        Gateway.Wake(_simulation.NowMs);
        if (!_ticking)
            Gateway.OnTick(_simulation.NowMs);
        Links.OnTick(_simulation.NowMs);
    }

    private void AfterInput()
    {
        if (!_ticking && Gateway.UnfinishedCount > 0)
        {
            _ticking = true;
            _simulation.Schedule(_simulation.Options.TickIntervalMs, new SimEvent(EventKind.Tick, Id, Id, null, 0));
        }
        Flush();
    }
}
