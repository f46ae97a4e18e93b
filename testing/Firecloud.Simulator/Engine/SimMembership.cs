// Hosts the MembershipTracker of one simulated process, as MembershipActor does in production. The simulator supplies only what
// the transport would report, and the view follows from the heartbeats.
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Engine;

internal sealed class SimMembership
{
    private const string EmptyReason = "has lost its disk";
    private const int SlowMarginMs = 50;

    private readonly Simulation _simulation;
    private readonly SimNode _node;
    private readonly MembershipTracker _tracker;
    private readonly HashSet<int> _linksUp = []; // The nodes with which the transport has reported a session.
    private readonly Queue<(int To, object Message)> _output = new();
    private VotingOracle _oracle;
    private bool _isFlushing;
    private bool _isDiskStalled;
    private long _tickDueMs;

    public SimMembership(Simulation simulation, SimNode node, ClusterClock clock)
    {
        _simulation = simulation;
        _node = node;
        _oracle = new VotingOracle(node);
        var health = new HealthLimits(SlowMarginMs, node.ClockToleranceMs);
        var newClusterId = simulation.Random.NextUInt64() | 1;
        var settings = new MembershipSettings(node.Slot, SimGroup.CreateMember(node.Id), SimNode.Limits, health, newClusterId);
        _tracker = new MembershipTracker(settings, node.InstalledConfiguration, DescribeStore(), linksUp: [], clock);
        _tracker.SetDiskFull(node.DiskSpace.IsFull, node.DiskSpace.Budget);
        ScheduleTick(delayMs: 0);
    }

    /// <summary>Gets the latest view, or null before the first one.</summary>
    public MembershipViewChanged? View { get; private set; }

    public void OnTick()
    {
        var sample = new HealthSample { PauseMs = _simulation.NowMs - _tickDueMs, IsDiskStalled = _isDiskStalled };
        ScheduleTick(MembershipTracker.HeartbeatIntervalMs);
        Apply(tracker => tracker.OnTick(sample, timeoutMultiplier: 1));
    }

    /// <summary>Applies the output of the transport's failure detector.</summary>
    /// <param name="linksUp">The members with a working session.</param>
    /// <param name="suspected">The suspected members. In runs with demotions, the local member stands for a stalled disk.</param>
    public void SetLinks(MemberSet linksUp, MemberSet suspected) =>
        Apply(tracker =>
        {
            _isDiskStalled = _simulation.Options.InjectsDemotions && suspected.Contains(_node.Slot);
            foreach (var member in _node.Configuration.Votes.AllMembers.Without(_node.Slot))
            {
                var peer = SimGroup.NodeAt(_node.Configuration, member);
                var isUp = linksUp.Contains(member);
                var hasChanged = isUp ? _linksUp.Add(peer) : _linksUp.Remove(peer);
                if (hasChanged)
                    tracker.OnLinkChanged(member, isUp);
                tracker.OnSuspicion(member, suspected.Contains(member));
            }
        });

    /// <summary>Handles a heartbeat or a heartbeat response of the node's epoch.</summary>
    public void OnHeartbeatMessage(object message)
    {
        if (message is HeartbeatResponse response)
            _oracle.OnResponse(response);
        Apply(tracker => tracker.TryHandle(message));
    }

    public void OnConfigurationReply(int from, ConfigurationReply reply)
    {
        if (SimGroup.SlotOf(_node.Configuration, from) is >= 0 and var member)
            Apply(tracker => tracker.OnConfigurationReply(member, reply));
    }

    public void OnConfigurationInstalled()
    {
        var linksUp = _node.Group.GetSlots(_node.Configuration, peer => _linksUp.Contains(peer.Id));
        Apply(tracker => tracker.OnConfigurationInstalled(_node.InstalledConfiguration, DescribeStore(), linksUp));
    }

    public void OnStoreReplaced()
    {
        _oracle = new VotingOracle(_node);
        Apply(tracker => tracker.OnStoreOpened(DescribeStore()));
        OnDiskSpaceChanged();
    }

    public void OnDiskSpaceChanged() => Apply(tracker => tracker.SetDiskFull(_node.DiskSpace.IsFull, _node.DiskSpace.Budget));

    /// <summary>Passes an input to the state machine, and handles its output.</summary>
    public void Apply(Action<MembershipTracker> input)
    {
        _tracker.SetTime(new ClockReading(_node.ClockMs, _node.WallMs, _node.ClockMs));
        input(_tracker);
        var output = _tracker.Flush();
        _node.OnClusterTimeUpdated();
        if (Array.Exists(output, item => item.Message is MembershipViewChanged view && _oracle.IsUndetectableOldCopy(view)))
        {
            _node.LoseStore();
            return;
        }
        foreach (var item in output)
            _output.Enqueue(item);
        Flush();
    }

    // A notification can cause another input. Its output must follow the earlier output, as it does in a mailbox.
    private void Flush()
    {
        if (_isFlushing)
            return;
        _isFlushing = true;
        while (_output.TryDequeue(out var item))
        {
            if (item.To == _node.Slot)
                OnNotification(item.Message);
            else
                _node.SendTo(item.To, item.Message, _node.Configuration.Epoch);
        }
        _isFlushing = false;
    }

    private void OnNotification(object notification)
    {
        _simulation.Log?.Add($"{_simulation.NowMs, 7} node {_node.Id}: {notification}");
        switch (notification)
        {
            case MembershipViewChanged view:
                _oracle.Check(view);
                View = view;
                _node.OnMembershipViewChanged(view);
                break;
            case StaleStoreDetected stale when stale.StoreId == _node.Store.Identity.Id:
                _oracle.OnStoreDiscarded(stale.Reason);
                _node.LoseStore();
                break;
            case MemberUnresponsive unresponsive:
                Apply(tracker => tracker.OnLinkChanged(unresponsive.Member, isUp: false));
                _linksUp.Remove(SimGroup.NodeAt(_node.Configuration, unresponsive.Member));
                _simulation.Schedule(1, new SimEvent(EventKind.UpdateView, _node.Id, _node.Id, null, _node.Incarnation));
                break;
        }
    }

    private StoreOpened DescribeStore() => new(_node.Store, EmptyReason);

    private void ScheduleTick(int delayMs)
    {
        _tickDueMs = _simulation.NowMs + delayMs;
        _simulation.Schedule(delayMs, new SimEvent(EventKind.MembershipTick, _node.Id, _node.Id, null, _node.Incarnation));
    }
}
