// Injects random faults into a simulation run and heals the cluster at the end of the run.
//
// A node loses its state only if the other nodes still form a quorum with complete state. Otherwise the cluster would have to
// stop, and there would be nothing left to check.
using System.Numerics;
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal sealed class FaultInjector
{
    private static readonly Faults[] All = [.. Enum.GetValues<Faults>().Where(f => BitOperations.IsPow2((int)f))];

    private readonly Simulation _world;
    private readonly SimRandom _random;
    private readonly Faults[] _kinds;

    public FaultInjector(Simulation world)
    {
        (_world, _random) = (world, world.Random);
        _kinds = [.. All.Where(f => (world.Options.Faults & f) != 0)];
    }

    /// <summary>
    /// Gets a value indicating whether the cluster can still make progress. False if no quorum of nodes has retained its state.
    /// </summary>
    public bool CanBeLive { get; private set; } = true;

    public void Begin()
    {
        if (_world.Options.HealthyMs > 0)
        {
            _world.Network.BecomeHealthy();
            return;
        }
        if (_random.OneIn(3))
            _world.Network.SlowTo = _random.Next(_world.Members);
        if (_random.OneIn(4))
            _world.Network.SlowFrom = _random.Next(_world.Members);
        Next();
    }

    public void Strike()
    {
        var node = _world.Nodes[_random.Next(_world.Members)];
        switch (_kinds[_random.Next(_kinds.Length)])
        {
            case Faults.CutLinks:
                CutLinks();
                break;
            case Faults.Partition:
                Partition();
                break;
            case Faults.Heal:
                HealLinks();
                break;
            case Faults.Pause:
                node.Pause(_random.Next(_random.OneIn(4) ? 2000 : 200));
                break;
            case Faults.Crash:
                Crash(node);
                break;
            case Faults.LoseMemory:
                LoseMemory(node);
                break;
            case Faults.WrongReachability:
                Deceive(_world.Places[_random.Next(_world.Places.Length)]);
                break;
            case Faults.QuietCut:
                QuietCut(node);
                break;
            case Faults.SlowNode:
                SlowSomebody();
                break;
            case Faults.Stall when _world.Network.StalledUntilMs == 0:
                // Prefer to stall node 0, because it is the master in most configurations and therefore owns most shards.
                _world.Network.Stall(_random.OneIn(4) ? node.Id : 0, _world.NowMs + _random.Next(6000, 10_000));
                break;
            case Faults.IsolateOwner:
                IsolateOwner();
                break;
            case Faults.FullDisk:
                FillDisk(node);
                break;
            case Faults.DamagedStore:
                DamageStore(node);
                break;
            case Faults.ChangeMembers:
                Order(node);
                break;
            case Faults.Restore:
                _world.Workload.Restore();
                break;
            case Faults.Cancel:
                if (_world.Workload.AnyUnderWay() is { } call)
                    _world.Workload.Cancel(call);
                break;
        }
        Next();
    }

    /// <summary>Restarts a node if it is down.</summary>
    public void Restart(SimNode node)
    {
        if (node.IsUp)
            return;
        node.Start();
        if (!node.IsUp)
            return; // The node is not a member, so it did not start.
        node.SetView(_world.TrueView(node.Id));
        NoticeLinks();
    }

    /// <summary>
    /// Ends the fault phase by making a random quorum healthy. The remaining nodes are either disconnected or made healthy as
    /// well.
    /// </summary>
    public void Heal()
    {
        CanBeLive = _world.Group.IsQuorum(_ => true);
        if (!CanBeLive)
            return;
        var all = (1u << _world.Members) - 1;
        var healthy = all;
        // A fault-free run keeps all nodes healthy.
        for (var tries = 0; _world.Options.HealthyMs == 0 && tries < 20 && !_random.OneIn(4); tries++)
        {
            healthy = (uint)_random.Next(1 << _world.Members);
            if (_world.Group.IsQuorum(n => (healthy >> n.Id & 1) != 0))
                break;
            healthy = all;
        }
        Silence(~healthy & all);
        _world.Network.BecomeHealthy();
        foreach (var node in _world.Nodes)
        {
            if ((healthy >> node.Id & 1) == 0)
                continue;
            node.Continue();
            node.Room = StoreRoom.NoDisk;
            if (!node.IsUp)
                Restart(node);
        }
        _world.Network.ReleaseHeld();
        foreach (var place in _world.Places)
        {
            var well = place.IsUp && (place.Id >= _world.Members || (healthy >> place.Id & 1) != 0);
            _world.Workload.Healthy[place.Id] = well;
            if (well)
                _world.Greet(place);
            if (well && place is SimNode node)
                node.SetFull(0);
        }
        AskForMore();
    }

    private void Next()
    {
        if (_world.Options.FaultEvery == 0)
            return;
        _world.After(1 + _random.Next(2 * _world.Options.FaultEvery), new SimEvent(EventKind.Fault, 0, 0, null, -1));
    }

    private void Silence(uint members)
    {
        var places = _world.Places.Length;
        for (var a = 0; a < places; a++)
        {
            for (var b = 0; b < places; b++)
            {
                var cut = IsOf(a) || IsOf(b);
                _world.Network.Cut(a, b, cut);
            }
        }
        foreach (var node in _world.Nodes)
        {
            if (IsOf(node.Id) && node.IsUp && _random.OneIn(2))
                CrashForGood(node);
        }

        bool IsOf(int place) => place < _world.Members && (members >> place & 1) != 0;
    }

    private void AskForMore()
    {
        // Members in different epochs cannot form a quorum together, so the final operations are delayed until lagging members
        // have received the latest configuration.
        var isBehind = _world.Nodes.Where(n => n.IsUp).DistinctBy(n => n.Configuration.Epoch).Count() > 1;
        var begin = isBehind ? 2 * _world.Options.DetectAfter + 500 : 0;
        for (var key = 0; key < _world.Keys.Length; key++)
        {
            _world.Workload.AskLater(begin + _random.Next(400), AnyHealthy(), key, put: false);
        }
        if (!_world.Options.AsksEveryNode)
            return;
        // These operations start after shard ownership has stabilized. The first put may legitimately return "unknown", because
        // that put may be how an old owner learns that it was deposed, and a restarted gateway knows no version that is certainly
        // older than its write.
        var delay = 3000;
        foreach (var place in _world.Places)
        {
            if (!_world.Workload.Healthy[place.Id])
                continue;
            var key = _random.Next(_world.Keys.Length);
            _world.Workload.AskLater(delay += 300, place.Id, key, put: false);
            _world.Workload.AskLater(delay += 300, place.Id, key, put: true, mustBeDone: false);
            _world.Workload.AskLater(delay += 300, place.Id, key, put: true);
        }
    }

    private int AnyHealthy()
    {
        while (true)
        {
            var place = _random.Next(_world.Places.Length);
            if (_world.Workload.Healthy[place])
                return place;
        }
    }

    private void CutLinks()
    {
        for (var many = 1 + _random.Next(5); many > 0; many--)
        {
            _world.Network.Cut(_random.Next(_world.Places.Length), _random.Next(_world.Places.Length), true);
        }
        NoticeLinks();
    }

    // Assigns every node and client to one of two to four random partitions, so that all partition shapes occur, including
    // clients on the minority side.
    private void Partition()
    {
        var sides = 2 + _random.Next(3);
        var side = new int[_world.Places.Length];
        for (var i = 0; i < side.Length; i++)
            side[i] = _random.Next(sides);
        for (var a = 0; a < side.Length; a++)
        {
            for (var b = 0; b < side.Length; b++)
                _world.Network.Cut(a, b, side[a] != side[b]);
        }
        _world.Network.ReleaseHeld();
        NoticeLinks();
    }

    private void HealLinks()
    {
        for (var a = 0; a < _world.Places.Length; a++)
        {
            for (var b = 0; b < _world.Places.Length; b++)
                _world.Network.Cut(a, b, false);
        }
        _world.Network.ReleaseHeld();
        NoticeLinks();
    }

    /// <summary>
    /// Schedules a delayed update for every node or client whose view of reachability or disk space is out of date.
    /// </summary>
    public void NoticeLinks()
    {
        foreach (var place in _world.Places)
        {
            var knowsDisks = place is not SimNode node || node.Full == _world.FullDisks(node);
            if (place.View == _world.TrueView(place.Id) && place.Suspected == 0 && knowsDisks)
                continue;
            var delay = 1 + _random.Next(2 * _world.Options.DetectAfter);
            _world.After(delay, new SimEvent(EventKind.NoticeLinks, place.Id, place.Id, null, -1));
        }
    }

    private void Deceive(ISimPlace place)
    {
        if (!place.IsUp)
            return;
        var drawn = (uint)_random.Next(1 << _world.Members);
        if (_world.Options.Suspects && _random.OneIn(2))
            place.SetView(place.View, drawn);
        else
            place.SetView(drawn);
        _world.After(1 + _random.Next(500), new SimEvent(EventKind.NoticeLinks, place.Id, place.Id, null, -1));
    }

    // Cuts off a node without its knowledge, while the other nodes detect the failure immediately. The node can then still act as
    // shard owner for the clients that reach it.
    private void QuietCut(SimNode node)
    {
        foreach (var other in _world.Nodes)
        {
            if (other == node)
                continue;
            _world.Network.Cut(node.Id, other.Id, true);
            _world.Network.Cut(other.Id, node.Id, _random.OneIn(2));
            if (other.IsUp && SimGroup.PlaceOf(other.Configuration, node.Id) is >= 0 and var place)
                other.SetView(other.View & ~(1u << place));
        }
        _world.After(200 + _random.Next(800), new SimEvent(EventKind.NoticeLinks, node.Id, node.Id, null, -1));
    }

    private void IsolateOwner()
    {
        var owner = _world.Nodes.MaxBy(n => n.Coordinator?.Proposer.Owner(0).Ballot ?? Ballot.None)!;
        foreach (var from in _world.Places)
        {
            foreach (var to in _world.Places)
                _world.Network.Cut(from.Id, to.Id, from == owner || to == owner);
        }
        foreach (var other in _world.Places.Where(p => p != owner))
            _world.Greet(other);
    }

    private void SlowSomebody()
    {
        _world.Network.SlowTo = _random.Next(-1, _world.Members);
        _world.Network.SlowFrom = _random.Next(-1, _world.Members);
    }

    private void Crash(SimNode node)
    {
        if (!node.IsUp)
            return;
        CrashForGood(node);
        ComeBack(node);
    }

    private void CrashForGood(SimNode node)
    {
        node.Crash();
        _world.Workload.Forget(node.Id);
        NoticeLinks();
    }

    private void FillDisk(SimNode node)
    {
        node.Room = node.Room.IsFull ? StoreRoom.NoDisk : new StoreRoom(true, IsExhausted: _random.OneIn(3), 0);
        if (node.IsUp)
            node.SetFull(_world.FullDisks(node));
        NoticeLinks();
    }

    private void DamageStore(SimNode node)
    {
        if (!node.IsUp || !OthersAreQuorum(node))
            return;
        node.LoseStore();
        NoticeLinks();
    }

    private bool OthersAreQuorum(SimNode node) => _world.Group.IsQuorum(n => n != node);

    // Simulates an operator who requests a membership change at the given node. The request is rejected if another change is in
    // progress.
    private void Order(SimNode node)
    {
        if (node.IsUp)
            node.Order(record =>
                record.Goal is null && Draw(record.Configuration) is { } goal
                    ? record with
                    {
                        Goal = goal,
                        Revision = record.Revision + 1,
                    }
                    : null
            );
    }

    private Configuration? Draw(Configuration now)
    {
        var places = Math.Min(now.Members.Count + 1, Votes.MaxMembers);
        var members = Enumerable.Range(0, places).Select(i => i < now.Members.Count ? now.Members[i] : Member.Nobody).ToArray();
        var votes = Enumerable.Range(0, places).Select(i => now.Votes[i]).ToArray();
        int[] taken = [.. Enumerable.Range(0, places).Where(i => members[i] != Member.Nobody)];
        int[] free = [.. Enumerable.Range(0, places).Where(i => members[i] == Member.Nobody)];
        var newcomers = _world.Nodes.Where(n => SimGroup.PlaceOf(now, n.Id) < 0).ToArray();
        var place = _random.Pick(taken);
        switch (_random.Next(4))
        {
            case 0: // Swap the votes of two members, which can move the master role.
                var other = _random.Pick(taken);
                (votes[place], votes[other]) = (votes[other], votes[place]);
                break;
            case 1 when newcomers.Length > 0:
                members[place] = SimGroup.MachineOf(_random.Pick(newcomers).Id);
                break;
            case 2 when newcomers.Length > 0 && free.Length > 0:
                members[free[0]] = SimGroup.MachineOf(_random.Pick(newcomers).Id);
                votes[free[0]] = _random.Next(2);
                break;
            case 3 when taken.Length > 3:
                (members[place], votes[place]) = (Member.Nobody, 0);
                break;
            default:
                return null;
        }
        return votes.Sum() > 0 ? now.With(members, votes, now.Epoch) : null;
    }

    private void LoseMemory(SimNode node)
    {
        if (!OthersAreQuorum(node))
            return;
        var wasUp = node.IsUp;
        node.LoseMemory();
        _world.Workload.Forget(node.Id);
        NoticeLinks();
        if (wasUp)
            ComeBack(node);
    }

    private void ComeBack(SimNode node) =>
        _world.After(
            _random.Next(_random.OneIn(3) ? 1000 : 50),
            new SimEvent(EventKind.Restart, node.Id, node.Id, null, node.Life)
        );
}
