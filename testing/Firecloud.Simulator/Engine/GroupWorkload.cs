using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <summary>The events that <see cref="TransactionCoverage"/> counts in runs with command groups.</summary>
internal enum GroupEvent
{
    DoneCommands,
    RefusedCommands,
    UnknownCommands,
    DirectCommands,
    ConcurrentCommands,
    AtomicReads,
    DeclinedAtomicReads,
    AbortedCommands,
    DeferredCommands,
    CanceledPipelines,
    SplitPipelines,
    SharedGroups,
    SlotCommits,
    OneKeyCommits,
    OneKeyConflicts,
    UnknownOneKeyCommits,
    RightGuesses,
    WrongGuesses,
    Hints,
    Upgrades,
    PassedWatches,
    FailedWatches,
    WatchedDeletions,
    Messages,
    Fences,
    FailedFences,
}

/// <summary>Sends random batches of commands over simulated Redis connections, and checks that they make progress.</summary>
internal sealed class GroupWorkload(Simulation simulation)
{
    private const int MaxConnections = 3;
    private const int MaxFinalTries = 5;

    private readonly SimRandom _random = simulation.Random;
    private readonly CommandGenerator _generator = new(simulation);
    private readonly SimConnection?[] _connections = new SimConnection?[MaxConnections];
    private readonly List<SimGroupHost> _hosts = [];
    private int _lastConnectionId;
    private int _scheduledFinalCount;

    /// <summary>Gets the commands that connections have received, in arrival order.</summary>
    public List<SimCommand> Commands { get; } = [];

    /// <summary>Gets the commands whose published messages have been delivered, in delivery order.</summary>
    public List<SimCommand> Published { get; } = [];

    /// <summary>Gets the number of occurrences of each <see cref="GroupEvent"/>.</summary>
    public int[] Counts { get; } = new int[(int)GroupEvent.FailedFences + 1];

    public bool IsFinished => _scheduledFinalCount == 0 && !Array.Exists(_connections, c => c is { IsPending: true });

    /// <summary>Gets the description of a command that kept failing after the cluster had healed, or null.</summary>
    public string? FinalFailure { get; private set; }

    /// <summary>
    /// Gets a value indicating whether <see cref="FinalFailure"/> occurred because a connection could not fence an earlier write
    /// with an unknown outcome.
    /// </summary>
    public bool IsBlockedByFence { get; private set; }

    public void Count(GroupEvent kind, bool hasOccurred = true) => Counts[(int)kind] += hasOccurred ? 1 : 0;

    public void Publish(SimCommand command)
    {
        command.DeliveryCount++;
        Published.Add(command);
        Count(GroupEvent.Messages);
    }

    /// <summary>Sends a batch of commands with probability <see cref="SimOptions.PipelineRate"/>.</summary>
    public void MaybeStart()
    {
        if (!_random.Chance(simulation.Options.PipelineRate))
            return;
        ref var slot = ref _connections[_random.Next(MaxConnections)];
        if (slot is not { IsOpen: true })
        {
            // Often reuse the same node, because connections can share a command group only if they are on one node.
            var node = _hosts.Count > 0 && _random.OneIn(2) ? _hosts[^1].Node : _random.Pick(simulation.Nodes);
            slot = node.IsUp ? Connect(node, mayWrite: !_random.OneIn(10)) : null;
        }
        if (slot is not { } connection)
            return;
        if (!_random.Chance(simulation.Options.WatchRate))
        {
            SendBatch(connection, watch: null);
            return;
        }
        // The client sends its EXEC some time after the WATCH.
        connection.Enqueue(
            () => [_generator.CreateWatch()],
            watch => Schedule(_random.Next(4 * simulation.Options.MeanCallIntervalMs), () =>
                {
                    if (connection.IsOpen && watch[0].IsDone)
                        SendBatch(connection, watch[0]);
                })
        );
    }

    /// <summary>
    /// Schedules command batches that must succeed: one on a new connection, and one on each connection that has yet to fence a
    /// write with an unknown outcome.
    /// </summary>
    public void ScheduleFinalBatches()
    {
        ScheduleFinalBatch(null, MaxFinalTries);
        foreach (var connection in _connections)
        {
            if (connection?.WriteToFence is not null)
                ScheduleFinalBatch(connection, MaxFinalTries);
        }
    }

    /// <summary>Reads a key as a read-only user, whose commands take no locks and therefore delay no writer.</summary>
    public void StartRead(Key key)
    {
        if (_random.Pick(simulation.Nodes) is { IsUp: true } node)
            Connect(node, mayWrite: false).Enqueue(() => [_generator.CreateRead(key)], _ => { });
    }

    /// <summary>Sends one command on a new connection.</summary>
    public void StartCommand(SimNode node, CommandStep[] steps) =>
        Connect(node, mayWrite: true).Enqueue(() => [_generator.CreateCommand(steps)], _ => { });

    public SimConnection Connect(SimNode node, bool mayWrite)
    {
        var host = _hosts.Find(other => other.Node == node && other.IsAlive);
        if (host is null)
            _hosts.Add(host = new SimGroupHost(simulation, node, simulation.Options.GroupTimeoutMs));
        return new SimConnection(simulation, host, NextConnectionId(), mayWrite)
        {
            IsOrdered = !_random.Chance(simulation.Options.UnorderedRate),
        };
    }

    public int NextConnectionId() => ++_lastConnectionId;

    // After a write with an unknown outcome, also read its key, so that the checker notices if the write takes effect too late.
    private void SendBatch(SimConnection connection, SimCommand? watch) =>
        connection.Enqueue(
            () => _generator.CreateBatch(connection, watch),
            commands =>
            {
                if (commands.Find(command => command.Result is { Kind: ResultKind.Unknown }) is not { Keys: [var use, ..] })
                    return;
                connection.Enqueue(() => [_generator.CreateRead(use.Key)], _ => { });
                simulation.Undo.OnUnknownOutcome(use.Key, connection.Node.Id);
            }
        );

    private void ScheduleFinalBatch(SimConnection? existing, int triesLeft)
    {
        _scheduledFinalCount++;
        Schedule(1 + _random.Next(200 << (MaxFinalTries - triesLeft)), () =>
        {
            _scheduledFinalCount--;
            var healthy = Array.FindAll(simulation.Nodes, node => simulation.Workload.Healthy[node.Id]);
            if (existing is { IsHealthy: false } || healthy.Length == 0)
                return;
            var connection = existing ?? Connect(_random.Pick(healthy), mayWrite: true);
            connection.Enqueue(CreateFinalBatch, commands =>
            {
                if (commands.Find(command => !command.IsDone) is not { } failed)
                    return;
                if (triesLeft > 0)
                    ScheduleFinalBatch(connection, triesLeft - 1);
                else
                    (FinalFailure, IsBlockedByFence) = (
                        $"The {failed} did not succeed, although a quorum is healthy.",
                        connection.WriteToFence is not null && failed.Result is { Kind: ResultKind.Refused }
                    );
            });
        });
    }

    // The put returns the old value, so that the checker still observes the value that is overwritten.
    private List<SimCommand> CreateFinalBatch() =>
        [
            _generator.CreatePlain(
                _random.Pick(simulation.Keys),
                Operation.Put(simulation.Workload.NewValue(), returnsOld: true)
            ),
            _generator.CreatePlain(_random.Pick(simulation.Keys), Operation.Get),
        ];

    private void Schedule(long delayMs, Action step) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.TransactionStep, 0, 0, step, -1));
}
