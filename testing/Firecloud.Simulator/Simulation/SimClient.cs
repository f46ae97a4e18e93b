// Simulates the client library, which has its own gateway and can send requests to any node.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

/// <summary>An endpoint of the simulated network at which operations can be submitted, either a node or a client.</summary>
internal interface ISimPlace
{
    int Id { get; }
    Gateway? Gateway { get; }
    bool IsUp { get; }

    /// <summary>Gets the bit mask of the members that this endpoint considers reachable.</summary>
    uint View { get; }

    uint Suspected { get; }

    int Life { get; }

    /// <summary>Gets the cluster configuration that this endpoint currently uses.</summary>
    Configuration Configuration { get; }

    void Deliver(int from, object message, uint epoch);
    void Submit(PendingRequest call);
    void Cancel(SimCall call);
    void SetView(uint view, uint suspected = 0);
    void Tick();
    void Flush();
}

internal sealed class SimClient : ISimPlace
{
    private readonly Simulation _world;
    private readonly ulong _number;
    private ulong _serial;
    private bool _ticking;

    public SimClient(Simulation world, int id)
    {
        (_world, Id, _number) = (world, id, world.Random.NextUInt64());
        Configuration = world.Group.First.Configuration;
        Gateway = new Gateway(Configuration, -1, _number, world.Limits.Gateway, world.Random, world.Rules);
    }

    public int Id { get; }
    public Gateway Gateway { get; }
    public Configuration Configuration { get; private set; }
    public bool IsUp => true;
    public uint View { get; private set; }

    public uint Suspected { get; private set; }
    public int Life => 0;

    public void Deliver(int from, object message, uint epoch)
    {
        if (epoch > Configuration.Epoch && message is not ConfigurationNews)
            _world.Network.Send(Id, from, new ConfigurationQuestion(Configuration.Epoch, 0), Configuration.Epoch);
        BeforeInput();
        switch (message)
        {
            case ConfigurationNews news when news.Record.Configuration.Epoch > Configuration.Epoch:
                Configuration = news.Record.Configuration;
                Gateway.Adopt(Configuration);
                Gateway.SetReachable(View = _world.TrueView(Id));
                break;
            case ConfigurationNews:
                break;
            case ReplyBatch batch:
                foreach (var reply in batch.Replies)
                    Gateway.OnReply(batch.From, reply);
                break;
            case AnnouncementBatch news:
                foreach (var each in news.Announcements)
                    Gateway.OnAnnouncement(news.From, each);
                break;
            default:
                throw new InvalidOperationException($"A simulated client cannot handle a message of type {message.GetType().Name}.");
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

    public void SetView(uint view, uint suspected = 0)
    {
        (View, Suspected) = (view, suspected);
        BeforeInput();
        Gateway.SetReachable(view, suspected);
        AfterInput();
    }

    public void Tick()
    {
        Gateway.OnTick(_world.NowMs);
        _ticking = Gateway.Pending > 0;
        if (_ticking)
            _world.After(_world.Options.TickEvery, new SimEvent(EventKind.Tick, Id, Id, null, 0));
        Flush();
    }

    public void Flush()
    {
        for (var member = 0; member < Configuration.Members.Count; member++)
        {
            var node = SimGroup.NodeAt(Configuration, member);
            foreach (var part in Batching.Cut(Gateway.Take(member), _world.Options.FrameSize))
            {
                if (node >= 0)
                    _world.Network.Send(Id, node, new RequestBatch(_number, ++_serial, part), Configuration.Epoch);
            }
        }
    }

    private void BeforeInput()
    {
        if (!_ticking)
            Gateway.OnTick(_world.NowMs);
    }

    private void AfterInput()
    {
        if (!_ticking && Gateway.Pending > 0)
        {
            _ticking = true;
            _world.After(_world.Options.TickEvery, new SimEvent(EventKind.Tick, Id, Id, null, 0));
        }
        Flush();
    }
}
