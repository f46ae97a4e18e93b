using Firecloud.Protocol.Coordinators;

namespace Firecloud.Simulator.Engine;

/// <summary>Decides when a simulated node ticks, flushes its output and sends announcements, and tracks process pauses.</summary>
internal sealed class SimNodeScheduler(Simulation simulation, SimNode node)
{
    private const int MaxInputGapMs = 400;

    private long _lastAnnounceMs;
    private bool _mayAnnounce;
    private bool _ticking;
    private bool _flushing;
    private long _awakeMs;
    private long _pausedFromMs = -1;

    public long PausedUntilMs { get; private set; }

    /// <summary>
    /// Gets the time until which events may be deferred. <see cref="Resume"/> does not release the events that a pause has
    /// already deferred, so a resumed node can still have a stalled sync.
    /// </summary>
    public long DeferredUntilMs { get; private set; }

    private Coordinator Coordinator => node.Coordinator!;

    private bool HasOutput
    {
        get
        {
            var (proposer, gateway) = (Coordinator.Proposer.Outbox, Coordinator.Gateway.Outbox);
            if (
                proposer.ToAll.Count > 0
                || Coordinator.Proposer.Context.Calls.HedgedReads.HasUnsent
                || Coordinator.Proposer.Context.DelayedAccepts.HasUnsent
                || proposer.Replies.Count > 0
                || !Coordinator.Proposer.Context.HandOvers.IsIdle
                || Coordinator.Proposer.Context.Log is { IsIdle: false }
                || !Coordinator.Proposer.Refreshes.IsIdle
                || Coordinator.Proposer.Context.LockWaits.Overdue.Count > 0
                || (simulation.Options.DrawsHints && Coordinator.HasBacklog)
                || node.Links is { HasOutput: true }
            )
                return true;
            for (var member = 0; member < node.Configuration.Members.Count; member++)
            {
                if (proposer.ToMember[member].Count > 0 || gateway[member].Count > 0)
                    return true;
            }
            return false;
        }
    }

    /// <summary>Resets the scheduler when the node starts, which clears any pause and any pending tick or flush.</summary>
    public void OnNodeStarted() =>
        (_ticking, _flushing, PausedUntilMs, _pausedFromMs, _awakeMs) = (false, false, 0, -1, simulation.NowMs);

    public void Pause(long durationMs) => (_pausedFromMs, PausedUntilMs) = (simulation.NowMs, simulation.NowMs + durationMs);

    public void Resume() => (DeferredUntilMs, PausedUntilMs) = (Math.Max(DeferredUntilMs, PausedUntilMs), 0);

    /// <summary>Schedules a tick if the node has background work and no tick is scheduled yet.</summary>
    public void EnsureTickingIfBusy()
    {
        if (!_ticking && node.IsBusy)
            ScheduleTick();
    }

    /// <summary>
    /// Returns true if the node is due to announce its ballots to the other nodes, and restarts the interval in that case.
    /// </summary>
    public bool TryStartAnnouncement()
    {
        if (simulation.NowMs - _lastAnnounceMs < simulation.Options.AnnounceIntervalMs)
            return false;
        _lastAnnounceMs = simulation.NowMs;
        _mayAnnounce = false;
        return true;
    }

    /// <summary>Schedules a flush of the output that a tick produced, and then schedules the next tick.</summary>
    public void AfterTick()
    {
        if (HasOutput)
            ScheduleFlush();
        _ticking = false;
        ScheduleTick();
    }

    public void OnFlushStarted()
    {
        _flushing = false;
        // A flush can be the first message after a pause.
        if (_pausedFromMs >= 0)
            ReplayIdleTicks();
        simulation.Transactions?.Counters.Add(Coordinator.Proposer.Context.Node.TransactionCounters);
    }

    /// <summary>
    /// Replays the ticks that the simulator skipped while the node was idle. Otherwise, the coordinator would mistake the idle
    /// period for a process pause.
    /// </summary>
    public void ReplayIdleTicks()
    {
        var awakeUntil = _pausedFromMs >= 0 ? _pausedFromMs : simulation.NowMs;
        for (; _awakeMs < awakeUntil; _awakeMs += MaxInputGapMs)
            Coordinator.Wake(node.ClockMs - simulation.NowMs + _awakeMs);
        Coordinator.Wake(node.ClockMs - simulation.NowMs + awakeUntil);
        Coordinator.Wake(node.ClockMs);
        (_pausedFromMs, _awakeMs) = (-1, simulation.NowMs);
    }

    /// <summary>Brings the clocks of the coordinator up to date before the coordinator handles an input.</summary>
    public void BeforeInput()
    {
        ReplayIdleTicks();
        Coordinator.SetTime(node.ClusterTime);
        if (!_ticking)
            Coordinator.OnTick(node.CreateTick());
        node.Links?.OnTick(node.ClockMs);
    }

    /// <summary>Schedules the node's next timer tick and output flush after the node has processed an input.</summary>
    public void AfterInput()
    {
        _mayAnnounce = true;
        if (!_ticking)
            ScheduleTick();
        ScheduleFlush();
    }

    // Schedules the next tick. To save time, an idle node gets no tick unless it may have an update to broadcast. Its clock is
    // brought up to date when its next input arrives.
    private void ScheduleTick()
    {
        var busy =
            Coordinator.Gateway.UnfinishedCount > 0
            || Coordinator.Proposer.Context.Calls.Count > 0
            || Coordinator.Proposer.Context.DelayedAccepts.HasUnsent
            || Coordinator.Proposer.PendingPurgeCount > 0
            || Coordinator.Proposer.MustReplaceOwner
            || !Coordinator.Proposer.Context.HandOvers.IsIdle
            || !Coordinator.Proposer.Context.LockWaits.IsIdle
            || Coordinator.Proposer.Context.Log is { IsIdle: false }
            || ((simulation.Options.HasSmallWindow || simulation.Options.DrawsHints) && Coordinator.HasClientRequests)
            || node.IsBusy;
        if (!busy && !_mayAnnounce)
            return;
        _ticking = true;
        var untilAnnouncementMs = _lastAnnounceMs + simulation.Options.AnnounceIntervalMs - simulation.NowMs;
        var delay = busy ? simulation.Options.TickIntervalMs : Math.Max(1, untilAnnouncementMs);
        simulation.Schedule(delay, new SimEvent(EventKind.Tick, node.Id, node.Id, null, node.Incarnation));
    }

    private void ScheduleFlush()
    {
        if (simulation.Options.MaxFlushDelayMs == 0)
            node.Flush();
        else if (!_flushing)
        {
            _flushing = true;
            simulation.Schedule(
                simulation.Random.Next(simulation.Options.MaxFlushDelayMs),
                new SimEvent(EventKind.Flush, node.Id, node.Id, null, node.Incarnation)
            );
        }
    }
}
