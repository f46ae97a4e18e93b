namespace Firecloud.Lab.Faults;

internal enum NodeState
{
    Up,

    /// <summary>The node's process has started but has not yet served a client operation.</summary>
    Starting,

    /// <summary>The node gets little CPU time, but is expected to serve.</summary>
    Starved,

    /// <summary>The node's processor, disk or network is so slow that only the other nodes are expected to serve.</summary>
    Slow,

    Paused,
    Down,
}

/// <summary>
/// An immutable snapshot of the faults on all nodes and links. The snapshot determines which nodes can serve requests.
/// </summary>
internal sealed class FaultState
{
    private readonly NodeState[] _nodes;
    private readonly bool[,] _cut;
    private readonly double[,] _loss;
    private readonly bool[] _isDiskFull;
    private readonly double[] _clockOffsets;

    private FaultState(NodeState[] nodes, bool[,] cut, double[,] loss, bool[] full, double[] clocks) =>
        (_nodes, _cut, _loss, _isDiskFull, _clockOffsets) = (nodes, cut, loss, full, clocks);

    public int Members => _nodes.Length;

    /// <summary>Gets a value indicating whether no fault is active. Nodes may still be starting.</summary>
    public bool IsHealed =>
        _nodes.All(n => n is NodeState.Up or NodeState.Starting)
        && !_isDiskFull.Any(f => f)
        && _clockOffsets.All(c => c == 0)
        && !_cut.Cast<bool>().Any(c => c)
        && _loss.Cast<double>().All(l => l == 0);

    /// <summary>Gets a value indicating whether no fault is active and every node is serving.</summary>
    public bool IsHealthy => IsHealed && _nodes.All(n => n == NodeState.Up);

    public static FaultState Healthy(int members) =>
        new(
            new NodeState[members],
            new bool[members, members],
            new double[members, members],
            new bool[members],
            new double[members]
        );

    public NodeState Node(int node) => _nodes[node];

    public bool IsCut(int from, int to) => _cut[from, to];

    /// <summary>Returns the fraction of packets that a directed link drops.</summary>
    public double LossOf(int from, int to) => _loss[from, to];

    /// <summary>Returns the state after a fault is applied.</summary>
    /// <exception cref="ScenarioException">
    /// The fault is not possible in this state, such as starting a node that is already running.
    /// </exception>
    public FaultState With(Fault fault)
    {
        var next = new FaultState(
            [.. _nodes],
            (bool[,])_cut.Clone(),
            (double[,])_loss.Clone(),
            [.. _isDiskFull],
            [.. _clockOffsets]
        );
        foreach (var (from, to) in fault.Arcs)
            next.Apply(fault, from, to);
        foreach (var node in fault.Nodes)
            next.Apply(fault, node);
        return next;
    }

    /// <summary>Returns the state after a starting node has begun to serve.</summary>
    public FaultState WithNodeReady(int node) =>
        new([.. _nodes.Select((s, i) => i == node ? NodeState.Up : s)], _cut, _loss, _isDiskFull, _clockOffsets);

    /// <summary>
    /// Returns true if a node is running and can exchange messages with a quorum, directly or through other running nodes.
    /// Requests and responses may take different paths.
    /// </summary>
    /// <param name="node">The index of the node.</param>
    /// <param name="votes">The number of votes of each node.</param>
    public bool CanServe(int node, IReadOnlyList<int> votes)
    {
        if (!IsServing(node))
            return false;
        var (outbound, inbound) = (FindReachable(node, (u, v) => !_cut[u, v]), FindReachable(node, (u, v) => !_cut[v, u]));
        var sum = Enumerable.Range(0, Members).Where(n => outbound[n] && inbound[n]).Sum(n => votes[n]);
        return sum > votes.Sum() / 2;
    }

    private bool IsServing(int node) => _nodes[node] is NodeState.Up or NodeState.Starved;

    private bool[] FindReachable(int node, Func<int, int, bool> isLinkUp)
    {
        var seen = new bool[Members];
        seen[node] = true;
        var pending = new Stack<int>([node]);
        while (pending.TryPop(out var from))
        {
            for (var to = 0; to < Members; to++)
            {
                if (seen[to] || !IsServing(to) || !isLinkUp(from, to))
                    continue;
                seen[to] = true;
                pending.Push(to);
            }
        }
        return seen;
    }

    private void Apply(Fault fault, int from, int to)
    {
        if (fault.Kind != FaultKind.Loss)
            _cut[from, to] = fault.Kind == FaultKind.Cut;
        _loss[from, to] = fault.Kind == FaultKind.Loss ? fault.Amount : 0;
    }

    private void Apply(Fault fault, int node)
    {
        var running = _nodes[node] is NodeState.Up or NodeState.Starting;
        var (allowed, next) = fault.Kind switch
        {
            FaultKind.Kill or FaultKind.Vanish => (_nodes[node] != NodeState.Down, NodeState.Down),
            FaultKind.Terminate or FaultKind.Remove => (running, NodeState.Down),
            FaultKind.Start => (_nodes[node] == NodeState.Down, NodeState.Starting),
            FaultKind.Replace => (_nodes[node] == NodeState.Down, NodeState.Starting),
            FaultKind.Restart => (_nodes[node] != NodeState.Down, NodeState.Starting),
            FaultKind.Pause => (running, NodeState.Paused),
            FaultKind.Resume => (_nodes[node] == NodeState.Paused, NodeState.Up),
            FaultKind.Starve => (running, NodeState.Starved),
            _ when fault.IsDelay || fault.Kind == FaultKind.Throttle => (running, NodeState.Slow),
            FaultKind.Relieve => (_nodes[node] is NodeState.Starved or NodeState.Slow, NodeState.Up),
            FaultKind.Wipe => (_nodes[node] == NodeState.Down, NodeState.Down),
            FaultKind.FillDisk => (!_isDiskFull[node], _nodes[node]),
            FaultKind.FreeDisk => (_isDiskFull[node], _nodes[node]),
            _ => (true, _nodes[node]),
        };
        if (!allowed)
        {
            throw new ScenarioException(
                $"Cannot apply '{fault.Text}': node {Scenario.NodeNames[node]} is {_nodes[node]}{(_isDiskFull[node] ? " and its disk is full" : "")}."
            );
        }
        _nodes[node] = next;
        if (fault.Kind == FaultKind.Clock)
            _clockOffsets[node] = fault.Amount;
        _isDiskFull[node] = fault.Kind == FaultKind.FillDisk || (_isDiskFull[node] && fault.Kind != FaultKind.FreeDisk);
    }
}
