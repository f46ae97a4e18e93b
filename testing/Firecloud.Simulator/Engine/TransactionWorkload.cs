using Firecloud.Client.Calls;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <summary>Starts a simulation run's random transactions and commit slot cleanups, and checks that they make progress.</summary>
internal sealed class TransactionWorkload(Simulation simulation)
{
    private const int MaxKeys = 3;
    private const double CleanerStopRate = 0.08;

    // Even a healthy cluster can refuse a transaction as busy, or lose the outcome of its commit.
    private const int MaxFinalTries = 5;

    private static readonly SizeLimits Limits = new(1000, 1000);

    private readonly SimRandom _random = simulation.Random;
    private readonly Dictionary<(int Endpoint, int Incarnation), TransactionContext> _contexts = [];
    private readonly List<SimTransaction> _transactions = [];
    private readonly List<SimPhaseRunner> _runners = [];
    private readonly List<Key> _slots = [];
    private ISimEndpoint? _lastEndpoint;
    private bool _isFinalScheduled;
    private string? _finalFailure;

    public IReadOnlyList<SimTransaction> All => _transactions;

    /// <summary>Gets the snapshots that backups have started.</summary>
    public List<SimSnapshot> Snapshots { get; } = [];

    /// <summary>Gets the connections and their command groups, or null if the run has none.</summary>
    public GroupWorkload? Groups { get; } = simulation.Options.HasGroups ? new GroupWorkload(simulation) : null;

    /// <summary>Gets the workload for collections stored as B-trees, or null if the run has no collections.</summary>
    public TreeWorkload? Trees { get; } = simulation.Options.Trees is { } trees ? new TreeWorkload(simulation, trees) : null;

    /// <summary>Gets the operations of all transactions and commands.</summary>
    public IEnumerable<ClientOperation> Steps =>
        _transactions.SelectMany(t => t.Steps).Concat(Groups is null ? [] : GroupHistory.GetOperations(Groups));

    /// <summary>Gets the counters of all coordinators of the run, including those that have crashed.</summary>
    public HashSet<TransactionCounters> Counters { get; } = [];

    /// <summary>
    /// Gets a value indicating whether all work at healthy endpoints has finished and no lock remains to be resolved.
    /// </summary>
    public bool IsFinished =>
        Trees is not { IsFinished: false } && IsIdle && Snapshots.TrueForAll(s => s.IsFinished) && FindLockedKey() is null;

    /// <summary>Gets a value indicating whether all work at healthy endpoints has finished.</summary>
    public bool IsIdle => !_isFinalScheduled && Groups is not { IsFinished: false } && !_runners.Exists(r => r.IsPending);

    /// <summary>Starts a transaction with the probability <see cref="SimOptions.TransactionRate"/>.</summary>
    public void MaybeStart()
    {
        var options = simulation.Options;
        Groups?.MaybeStart();
        Trees?.MaybeStart();
        if (_random.Chance(options.SnapshotRate))
            new SimSnapshot(simulation, _random.Pick(10, 40, 100)).Start();
        if (_random.Chance(options.SlotCleanupRate))
            Schedule(_random.Next(4 * options.LockTimeoutMs), () => CleanSlot(null));
        if (_lastEndpoint is null || !_random.Chance(options.EndpointAffinity))
            _lastEndpoint = _random.Pick(simulation.Endpoints);
        if (!_lastEndpoint.IsUp || !_random.Chance(options.TransactionRate))
            return;
        var timeoutMs = options.FaultFreeLatencyLimitMs > 0 ? SimOptions.HealedTimeoutMs : _random.Pick(200, 600, 2000);
        Start(_lastEndpoint, isReadOnly: _random.OneIn(5), timeoutMs, options.TransactionStopRate, _ => { });
    }

    /// <summary>Schedules work that must succeed, because the cluster has healed.</summary>
    public void ScheduleFinalWork()
    {
        if (Groups is null)
            ScheduleFinalTransaction(MaxFinalTries);
        else
            Groups.ScheduleFinalBatches();
        Trees?.ScheduleFinalCheck();
    }

    /// <summary>
    /// Starts and tracks a runner, which must finish unless an injected fault stops it or its endpoint is unhealthy.
    /// </summary>
    public void Start(SimPhaseRunner runner)
    {
        _runners.Add(runner);
        runner.Advance();
    }

    private void ScheduleFinalTransaction(int triesLeft)
    {
        _isFinalScheduled = true;
        Schedule(1 + _random.Next(200 << (MaxFinalTries - triesLeft)), () =>
        {
            _isFinalScheduled = false;
            if (Array.FindAll(simulation.Endpoints, e => simulation.Workload.Healthy[e.Id]) is not [_, ..] healthy)
                return;
            var endpoint = _random.Pick(healthy);
            Start(endpoint, isReadOnly: false, SimOptions.HealedTimeoutMs, stopRate: 0, transaction =>
            {
                if (transaction.Result!.Value.Kind == ResultKind.Done)
                    MaybeAbandonLocks(endpoint);
                else if (triesLeft > 0)
                    ScheduleFinalTransaction(triesLeft - 1);
                else
                    _finalFailure = $"The {transaction} did not succeed, although a quorum is healthy.";
            });
        });
    }

    /// <summary>Describes work that is unfinished although the cluster has healed, or returns null.</summary>
    public string? FindLivenessViolation() =>
        _finalFailure
        ?? Groups?.FinalFailure
        ?? Trees?.FinalFailure
        ?? (
            FindLockedKey() is { } key ? $"Key {key} is still locked, although a quorum is healthy."
            : IsFinished ? null
            : "A transaction or a command did not finish, although a quorum is healthy."
        );

    /// <summary>Describes a lock that timed out in a fault-free run, which only a deadlock can cause, or returns null.</summary>
    public string? FindDeadlock() =>
        simulation.Options.FaultFreeLatencyLimitMs > 0 && Counters.Any(c => c.Resolved > 0)
            ? "A transaction lock timed out in a run without faults."
            : null;

    // Returns a key that is still locked, but only in runs that must clean up locks in the background. Replicas report overdue
    // locks only with anti-entropy, and an owner ignores the reports while its table of in-flight calls is half full.
    // Retransmissions to a member that stays down can fill a small table.
    private Key? FindLockedKey()
    {
        var limits = simulation.Options.Proposer;
        if (simulation.Options.AntiEntropyIntervalMs == 0 || limits.MaxRetransmitBacklog >= limits.MaxInFlightCalls / 2)
            return null;
        var voters = simulation.Nodes.Where(n => simulation.Workload.Healthy[n.Id] && n.HasCompleteState).ToList();
        foreach (var key in simulation.Keys)
        {
            if (voters.Select(node => GetRecord(node, key)).MaxBy(record => record.Version)?.Lock is not null)
                return key;
        }
        return null;
    }

    // Sometimes starts a transaction that may stop midway. Later requests are unlikely to encounter its abandoned locks, so the
    // background cleanup must remove them.
    private void MaybeAbandonLocks(ISimEndpoint endpoint)
    {
        if (simulation.Options is { AntiEntropyIntervalMs: > 0, TransactionStopRate: > 0 } && _random.OneIn(3))
            Start(endpoint, isReadOnly: false, SimOptions.HealedTimeoutMs, stopRate: 0.2, _ => { });
    }

    /// <summary>Starts a transaction on the given keys, or on random ones.</summary>
    public void Start(
        ISimEndpoint endpoint,
        bool isReadOnly,
        int timeoutMs,
        double stopRate,
        Action<SimTransaction> finished,
        Key[]? keys = null
    )
    {
        keys ??= [.. simulation.Keys.OrderBy(_ => _random.Next()).Take(_random.Pick(1, 2, 2, 2, MaxKeys))];
        Operation[] operations = [.. keys.Select((_, i) => isReadOnly || (i > 0 && _random.OneIn(3)) ? Operation.Get : Choose())];
        Start(endpoint, [.. keys.Zip(operations)], timeoutMs, stopRate, finished);

        // An operation inside a transaction cannot refer to a version.
        Operation Choose() =>
            simulation.Workload.ChooseOperation(endpoint.Id)
                is { IsGet: false, Kind: not OperationKind.CompareVersionAndSet } write
                ? write
                : Operation.Put(simulation.Workload.NewValue());
    }

    /// <summary>Starts a transaction that runs the given operations, which must have distinct keys.</summary>
    public void Start(
        ISimEndpoint endpoint,
        (Key Key, Operation Operation)[] steps,
        int timeoutMs,
        double stopRate = 0,
        Action<SimTransaction>? finished = null
    )
    {
        var context = GetContext(endpoint);
        var ranges =
            simulation.Options.RangeTransactionRate > 0 && _random.Chance(simulation.Options.RangeTransactionRate)
                ? ChooseRanges()
                : [];
        var isSnapshot = ranges.Length > 0 && _random.OneIn(2);
        if (isSnapshot)
            steps = [];
        var machine = new Transaction(
            context,
            [.. steps.Select(step => new TransactionKey(step.Key, mayWrite: !step.Operation.IsGet))],
            timeoutMs,
            context.CreatePriority((endpoint as SimNode)?.WallMs ?? simulation.WallMs)
        )
        {
            NeedsValidatedReads = _transactions.Count % 3 == 0,
            Ranges = ranges,
        };
        var transaction = new SimTransaction(simulation, endpoint.Id, machine, [.. steps.Select(step => step.Operation)])
        {
            SnapshotExtent = isSnapshot ? _random.Pick(RangeExtent.Page, RangeExtent.Large, RangeExtent.Whole) : null,
        };
        _transactions.Add(transaction);
        simulation.Log?.Add($"{simulation.NowMs, 7} {transaction} starts");
        var phases = transaction.Run().Select(TrackSlot).GetEnumerator();
        Start(
            new SimPhaseRunner(simulation, endpoint, phases, stopRate)
            {
                Finished = () => finished?.Invoke(transaction),
                Requests = transaction.Requests,
            }
        );
    }

    /// <summary>
    /// Records the commit slot that a phase accesses, if any, so that the simulated cleaner can delete it. Returns the same
    /// phase.
    /// </summary>
    public Phase TrackSlot(Phase phase)
    {
        if (phase.Requests is not [var (key, operation), ..] || !TransactionKeys.IsSlot(key.Span))
            return phase;
        _slots.Add(key);
        if (CommitRecord.IsCommit(operation.Value) && _random.Chance(simulation.Options.CommitCleanupRate))
            Schedule(_random.OneIn(2) ? 0 : _random.Next(simulation.Options.LockTimeoutMs), () => CleanSlot(key));
        return phase;
    }

    // Returns a listing, and sometimes a count of the same keys.
    private RangeRequest[] ChooseRanges()
    {
        var bound = _random.Pick(simulation.Keys).Bytes;
        var interval = _random.Pick(
            KeyInterval.All,
            KeyInterval.All,
            new KeyInterval(bound, null),
            new KeyInterval([], [.. bound, 0])
        );
        var count = new RangeRequest(interval, int.MaxValue, TimeoutMs: 0) { IsCount = true };
        var listing = new RangeRequest(interval, _random.Pick(1, 2, 100, 100, int.MaxValue), TimeoutMs: 0)
        {
            IsReverse = _random.OneIn(2),
            WithValues = true,
        };
        return _random.OneIn(3) ? [listing, count] : [listing];
    }

    // Deleting a commit slot must be safe at any time. To test this, the simulated cleaner prefers slots that are in use.
    private void CleanSlot(Key? target)
    {
        var node = _random.Pick(simulation.Nodes);
        if (_slots.Count == 0 || !node.IsUp || simulation.IsHealed)
            return;
        var slot = target ?? _slots[Math.Max(0, _slots.Count - 1 - _random.Next(4))];
        if (GetRecord(node, slot).VisibleVersion is not { IsNone: false } version)
            return;
        var phases = SlotCleaner.Delete(slot, version, simulation.Rules).GetEnumerator();
        new SimPhaseRunner(simulation, node, phases, CleanerStopRate).Advance();
    }

    /// <summary>Returns the context shared by all transactions in the endpoint's current incarnation.</summary>
    public TransactionContext GetContext(ISimEndpoint endpoint)
    {
        if (_contexts.TryGetValue((endpoint.Id, endpoint.Incarnation), out var context))
            return context;
        return _contexts[(endpoint.Id, endpoint.Incarnation)] = new(
            () => simulation.NowMs,
            () => _random.NextUInt64(),
            () => Trees?.Options.Limits ?? Limits,
            () =>
                simulation.Options.Cells is { HidesMapFromTransactions: true }
                    ? simulation.Configuration.Placement.Map
                    : endpoint.Gateway?.Router.Placement.Map
        )
        {
            Rules = simulation.Rules,
            LockTimeoutMs = simulation.Options.LockTimeoutMs,
            PreferredMode = simulation.Options.PreferredMode,
            AllowsBlindCommits = true,
            // The caches are unbounded, because their eviction order depends on hash codes and would make runs nondeterministic.
            Pages = Trees is { Options.CachesPages: true } ? new ClockCache<PageAddress, TreeNode>(long.MaxValue) : null,
            Guesses = new(new ClockCache<Key, Record>(long.MaxValue)),
            GetGrowthBudgetBytes = () => (endpoint as SimNode)?.Coordinator?.GrowthBudgetBytes ?? long.MaxValue,
        };
    }

    private Record GetRecord(SimNode node, Key key) => node.Store.Get(key.Shard(simulation.Options.Shards), key).Record;

    private void Schedule(long delayMs, Action step) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.TransactionStep, 0, 0, step, -1));
}
