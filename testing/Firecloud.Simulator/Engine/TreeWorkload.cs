using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Simulator.Options;
using Checked = Firecloud.TestSupport.Checker;

namespace Firecloud.Simulator.Engine;

/// <summary>The events that <see cref="TransactionCoverage"/> counts in runs with B-tree collections.</summary>
internal enum TreeEvent
{
    EditsThatNeedTrees,
    WrittenPages,
    DeletedPages,
    OvertakenReads,
    StoppedCollectors,
    SavedTrees,
    RestoredTrees,
    RunsWithoutGarbage,
}

/// <summary>Starts the garbage collections, backups and restores of a run, and finally checks that no garbage remains.</summary>
internal sealed class TreeWorkload(Simulation simulation, TreeOptions options)
{
    // The final check is retried, because a delayed put can add a page after garbage collection has run, and a delayed backup
    // registration can stop garbage collection.
    private const int MaxFinalTries = 12;
    private const int PollIntervalMs = 100;
    private const int MaxCollectorDelayMs = 40;
    private const int MaxGetsPerPhase = 64;

    private readonly SimRandom _random = simulation.Random;
    private bool _isFinalScheduled;

    public TreeOptions Options => options;

    /// <summary>
    /// Gets the keys of the two collections. They share shards with the run's other keys, so the same shard moves affect them.
    /// </summary>
    public Key[] Keys { get; } = [ChooseKey(simulation, "x", 0), ChooseKey(simulation, "y", ^1)];

    public CollectionSteps Steps { get; } = new(simulation, options.Type);

    public PageInvariants Invariants { get; } = new(simulation);

    /// <summary>Gets the history entries for key expirations, backup reads and restore writes.</summary>
    public List<Checked.Operation> History { get; } = [];

    /// <summary>Gets the first collection that a backup has saved, which all restores use, or null.</summary>
    public CollectionState? Saved { get; set; }

    /// <summary>Gets the number of occurrences of each <see cref="TreeEvent"/>.</summary>
    public long[] Counts { get; } = new long[(int)TreeEvent.RunsWithoutGarbage + 1];

    public bool IsFinished => !_isFinalScheduled;

    /// <summary>Gets the reason why the latest check for garbage has failed, or null.</summary>
    public string? FinalFailure { get; private set; }

    private SimNode[] HealthyNodes => Array.FindAll(simulation.Nodes, node => node.IsUp && simulation.Workload.Healthy[node.Id]);

    public void Count(TreeEvent kind, long count = 1) => Counts[(int)kind] += count;

    public void MaybeStart()
    {
        MaybeCollect(Keys[0]);
        if (_random.OneIn(3))
            simulation.Transactions!.Groups!.StartRead(Keys[0]);
        if (!_random.Chance(options.BackupRate))
            return;
        var backup = new SimBackup(simulation, this);
        var isRestore = _random.OneIn(2);
        Start(node => isRestore ? backup.Restore(node, Keys[0]) : backup.Save(), phasesPerStall: isRestore ? 10 : 40);
        // Start a garbage collector that sees no registered backup yet, and then stalls before it reads the tree's root.
        if (!isRestore)
            Start(node =>
                Collect(node, Keys[0]).SelectMany<Phase, Phase>((phase, i) => i == 1 ? [SimPhaseRunner.Stall, phase] : [phase])
            );
        // Simulate the expiration of the registration, either during the backup or restore, or after it has stopped.
        Schedule(_random.OneIn(isRestore ? 3 : 8) ? _random.Next(60) : 600, () => Start(_ => backup.Unregister()));
    }

    public void OnPhaseCompleted(Phase phase, long startEvent)
    {
        Invariants.OnPhaseCompleted(phase, startEvent);
        if (
            phase.Requests is not [(var page, { Kind: OperationKind.Put }), ..]
            || !PageKeys.TryParse(page.Bytes, out var key, out _, out _)
        )
            return;
        Count(TreeEvent.WrittenPages, phase.Requests.Count);
        // The random delay starts garbage collection before, during or after the commit of the new B-tree pages.
        Schedule(_random.Next(MaxCollectorDelayMs), () => MaybeCollect(key));
    }

    /// <summary>
    /// Waits until the workload is idle, and then checks that garbage collection leaves only reachable B-tree pages.
    /// </summary>
    public void ScheduleFinalCheck(int triesLeft = MaxFinalTries)
    {
        _isFinalScheduled = true;
        Schedule(PollIntervalMs * (1 + MaxFinalTries - triesLeft), () =>
        {
            if (!simulation.Transactions!.IsIdle || simulation.Cells is { Operator.IsFinished: false } || HealthyNodes is [])
            {
                ScheduleFinalCheck(triesLeft);
                return;
            }
            _isFinalScheduled = false;
            if (triesLeft == 0 || Counts[(int)TreeEvent.RunsWithoutGarbage] > 0)
                return;
            simulation.Transactions.Start(new SimPhaseRunner(simulation, _random.Pick(HealthyNodes), CollectAndCheck(), 0));
            ScheduleFinalCheck(triesLeft - 1);
        });
    }

    private static Key ChooseKey(Simulation simulation, string prefix, Index neighbor) =>
        Enumerable
            .Range(0, int.MaxValue)
            .Select(number => new Key($"{prefix}{number}"))
            .First(key => key.Shard(simulation.Options.Shards) == simulation.Keys[neighbor].Shard(simulation.Options.Shards));

    private void MaybeCollect(Key key)
    {
        if (_random.Chance(options.CollectorRate))
            Start(node => Collect(node, key, _random.OneIn(8) ? 8 : PageCollector.MaxListedPages));
    }

    private void Start(Func<SimNode, IEnumerable<Phase>> createPhases, int phasesPerStall = 8)
    {
        var node = _random.Pick(simulation.Nodes);
        if (node.IsUp && !simulation.IsHealed)
            simulation.Transactions!.Start(new SimPhaseRunner(simulation, node, Run(), simulation.Options.TransactionStopRate));

        IEnumerator<Phase> Run()
        {
            foreach (var phase in createPhases(node))
            {
                if (!simulation.IsHealed && _random.OneIn(phasesPerStall))
                    yield return SimPhaseRunner.Stall;
                yield return phase;
            }
        }
    }

    // Runs garbage collection without its grace period, because safety must not depend on that delay.
    private IEnumerable<Phase> Collect(SimNode node, Key key, int maxListedPages = PageCollector.MaxListedPages)
    {
        var collector = new PageCollector(key, simulation.Options.Shards, simulation.Rules, maxListedPages);
        foreach (var phase in collector.Run())
        {
            if (phase == PageCollector.Listing)
                collector.List(node.Store);
            else if (phase != PageCollector.GracePeriod)
                yield return phase;
        }
        Count(TreeEvent.DeletedPages, collector.DeletedPages);
        Count(TreeEvent.StoppedCollectors, collector.IsComplete ? 0 : 1);
    }

    private IEnumerator<Phase> CollectAndCheck()
    {
        FinalFailure = "The pages could not be checked, although a quorum is healthy.";
        var collections = HealthyNodes.SelectMany(node => Keys.SelectMany(key => Collect(node, key)));
        var backup = new SimBackup(simulation, this);
        foreach (var phase in backup.UnregisterAll().Concat(collections).Concat(backup.ReadUnregistered()))
            yield return phase;
        var (roots, existing) = (SimBackup.CreateGets(Keys), new List<Key>());
        yield return roots;
        if (!roots.IsDone || backup.HasFailed)
            yield break;
        foreach (var pages in Invariants.Pages.Chunk(MaxGetsPerPhase).ToList())
        {
            var gets = SimBackup.CreateGets(pages);
            yield return gets;
            if (!gets.IsDone)
                yield break;
            existing.AddRange(pages.Where((_, i) => gets.Results[i].Value is not null));
        }
        var reachable = Keys.SelectMany((key, i) => Invariants.GetReachable(key, roots.Results[i])).ToList();
        FinalFailure = existing
            .Except(reachable)
            .Select(page => $"The unreachable {PageInvariants.Format(page)} remains after garbage collection.")
            .Concat(reachable.Except(existing).Select(page => $"The reachable {PageInvariants.Format(page)} does not exist."))
            .FirstOrDefault();
        Count(TreeEvent.RunsWithoutGarbage, FinalFailure is null ? 1 : 0);
    }

    private void Schedule(long delayMs, Action step) =>
        simulation.Schedule(delayMs, new SimEvent(EventKind.TransactionStep, 0, 0, step, -1));
}
