namespace Firecloud.Simulator.Engine;

/// <summary>Takes nodes through the steps of a graceful shutdown.</summary>
/// <param name="simulation">The run.</param>
/// <param name="terminate">Ends the process of a node and schedules its restart.</param>
internal sealed class PlannedStops(Simulation simulation, Action<SimNode> terminate)
{
    private const int MaxNoticePeriodMs = 60;
    private const int PollIntervalMs = 10;
    private const int TimeoutMs = 500;

    private readonly List<(SimNode Node, int Incarnation)> _started = [];

    /// <summary>Gets the number of planned stops in which the node gave up its shards before the timeout.</summary>
    public int CompletedCount { get; private set; }

    /// <summary>Demotes a node at the members that it can reach, and stops it after a notice period.</summary>
    public void Start(SimNode node)
    {
        if (!node.IsUp || IsPaused(node) || IsStopping(node))
            return;
        _started.Add((node, node.Incarnation));
        node.Membership?.Apply(tracker => tracker.AnnounceShutdown());
        foreach (var member in node.Group.Nodes)
            Schedule(node, simulation.Random.Next(simulation.Options.MaxDelayMs), () => Demote(node, member));
        Schedule(node, simulation.Random.Next(MaxNoticePeriodMs), () => Poll(node));
        Schedule(node, TimeoutMs, () => terminate(node));
    }

    /// <summary>Returns true if the current process of a node has begun to stop.</summary>
    public bool IsStopping(SimNode node) => _started.Contains((node, node.Incarnation));

    private void Demote(SimNode stopping, SimNode member)
    {
        if (member is { IsUp: true, Membership: null } && !IsPaused(member) && simulation.Network.IsUp(stopping.Id, member.Id))
            member.SetView(member.View, member.Suspected.With(stopping.Slot));
    }

    private void Poll(SimNode node)
    {
        if (IsPaused(node) || !node.TryStop())
        {
            Schedule(node, PollIntervalMs, () => Poll(node));
            return;
        }
        CompletedCount++;
        Schedule(node, simulation.Random.Next(MaxNoticePeriodMs), () => terminate(node));
    }

    private bool IsPaused(SimNode node) => node.PausedUntilMs > simulation.NowMs;

    private void Schedule(SimNode node, int delayMs, Action step) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.FaultStep, node.Id, node.Id, step, node.Incarnation));
}
