namespace Firecloud.Simulator.Options;

/// <summary>
/// Defines the swarms (simulation profiles) that test command groups, which are Redis commands that are committed together.
/// </summary>
internal static class GroupSwarms
{
    /// <summary>
    /// Gets the swarm that adds a few Redis pipelines to a short run of another swarm, to test them under every kind of fault.
    /// </summary>
    public static Swarm AllFaults { get; } =
        Create("groups", (options, r) =>
            WithGroups(TransactionSwarms.AllFaults.Focus(options, r), r) with
            {
                Operations = 3 + r.Next(3),
            }
        );

    /// <summary>
    /// Gets the swarm that adds Redis pipelines to a long run of another swarm, which may include a client that watches keys.
    /// </summary>
    public static Swarm LongHistories { get; } =
        new("groups-long", (options, r) => WithGroups(TransactionSwarms.LongHistories.Focus(options, r), r));

    /// <summary>
    /// Gets the swarm that injects no faults. No lock may time out, and published messages must arrive in commit order.
    /// </summary>
    public static Swarm Healthy { get; } =
        new("groups-healthy", (options, r) =>
            WithGroups(TransactionSwarms.Healthy.Focus(options, r), r) with
            {
                Keys = r.Pick(2, 4),
                Operations = 8,
            }
        );

    /// <summary>
    /// Gets the swarm in which Redis scripts access undeclared keys while the nodes that run the scripts stall.
    /// </summary>
    public static Swarm Scripts { get; } =
        CreateRaces("group-scripts", (options, r) =>
            options with
            {
                Keys = r.Pick(2, 3, 6),
                Weights = [2, 2, 2, 1, 0, 0, 0, 2],
                Operations = 7,
                ScriptRate = 0.7,
                TransactionStopRate = r.Pick(0, 0.04),
            }
        );

    /// <summary>Gets the swarm in which watched keys are created, deleted and purged.</summary>
    public static Swarm Watches { get; } =
        CreateRaces("group-watches", (options, r) =>
            options with
            {
                Keys = r.Pick(1, 2),
                Weights = [1, 2, 0, 3, 0, 0, 0, 0],
                PipelineRate = 0.5,
                WatchRate = 0.7,
                MeanCallIntervalMs = r.Pick(5, 15, 40),
                Proposer = r.OneIn(2) ? options.Proposer : options.Proposer with { TombstonePurgeDelayMs = 0 },
            }
        );

    /// <summary>
    /// Gets the swarm in which delayed writes time out and must be fenced, so that they cannot take effect later.
    /// </summary>
    public static Swarm Fences { get; } =
        Create("group-fences", (options, r) =>
            WithGroups(Swarms.StaleOwners.Focus(options, r), r) with
            {
                Votes = [1, 1, 1],
                Operations = 12,
                Weights = [3, 2, 1, 1, 0, 1, 0, 2],
                ExtraDelayRate = r.Pick(0.05, 0.15),
                MaxExtraDelayMs = 400,
                MaxDelayMs = r.Pick(2, 10),
                AnnounceIntervalMs = 50,
                TransactionRate = 0,
                ScriptRate = 0,
                WatchRate = 0,
                GroupTimeoutMs = r.Pick(30, 60, 100),
                VerifiesEveryEndpoint = false,
            }
        );

    /// <summary>
    /// Gets the swarm in which shards move between cells while Redis command groups run and timed-out writes are fenced.
    /// </summary>
    public static Swarm Moves { get; } =
        Create("move-groups", (options, r) => WithGroups(MoveSwarms.Transactions.Focus(options, r), r));

    /// <summary>Gets the swarm in which Redis command groups use the commit log while it is handed over or paused.</summary>
    public static Swarm CommitLog { get; } =
        Create("commit-log-groups", (options, r) =>
            WithGroups(r.Pick(TransactionSwarms.Demotions, CellLogSwarms.Moves).Focus(options, r), r) with
            {
                Operations = 8,
            }
        );

    /// <summary>
    /// Gets the swarm in which coordinators receive random load and health signals, such as reports that a
    /// member is warming up or low on space.
    /// </summary>
    public static Swarm Hints { get; } = Create("hints", (options, r) =>
        {
            var focused = r.Pick(AllFaults, Fences, CommitLog, TreeSwarms.AllFaults).Focus(options, r);
            return focused with { DrawsHints = focused.FaultFreeLatencyLimitMs == 0 };
        });

    /// <summary>
    /// Gets the swarm in which atomic reads run concurrently with commits, locks, expirations, ownership
    /// changes and reconfigurations.
    /// </summary>
    public static Swarm AtomicReads { get; } =
        Create("atomic-reads", (options, r) =>
            WithReads(
                r.Pick(
                        TransactionSwarms.AllFaults,
                        TransactionSwarms.StalledClients,
                        TransactionSwarms.Expiring,
                        TransactionSwarms.InterruptedCommits,
                        TransactionSwarms.Demotions
                    )
                    .Focus(options, r),
                r
            )
        );

    /// <summary>Gets the swarm in which atomic reads run while shards move between cells.</summary>
    public static Swarm MovingAtomicReads { get; } =
        Create("move-atomic-reads", (options, r) =>
            WithReads(r.Pick(MoveSwarms.Transactions, CellLogSwarms.Moves).Focus(options, r), r)
        );

    /// <summary>Gets the swarm in which most pipelines only put values, so that they commit without locks.</summary>
    public static Swarm BlindCommits { get; } = Create("blind-commits", (options, r) =>
        {
            var focused = r.Pick(TransactionSwarms.CommitLog, TransactionSwarms.StalledClients, SnapshotSwarms.Races)
                .Focus(options, r);
            return WithGroups(focused, r) with
            {
                Operations = 10,
                Weights = [2, 12, 0, 0, 1, 1, 0, 1],
                TransactionRate = r.Pick(0, 0.3),
                ScriptRate = 0,
                WatchRate = 0,
                ExpirationRate = 0,
                UpdateRate = 0,
                Proposer = focused.Proposer with { MaxCachedKeys = r.Pick(1, 100), BlindWriteDelayMs = r.Pick(0, 50) },
            };
        });

    public static IReadOnlyList<Swarm> All { get; } =
    [
        AllFaults,
        LongHistories,
        Healthy,
        Scripts,
        Watches,
        Fences,
        Moves,
        CommitLog,
        Hints,
        AtomicReads,
        MovingAtomicReads,
        BlindCommits,
    ];

    private static Swarm Create(string name, Func<SimOptions, SimRandom, SimOptions> focus) =>
        new(name, focus) { VariesVotes = false };

    // Inject faults only into the code that runs command groups, so that most groups get far enough to reach a rare race.
    private static Swarm CreateRaces(string name, Func<SimOptions, SimRandom, SimOptions> focus) =>
        Create(name, (options, r) => focus(WithRaces(options), r));

    private static SimOptions WithRaces(SimOptions options) =>
        options.WithDefaultScenario() with
        {
            Votes = [1, 1, 1],
            Operations = 12,
            MeanCallIntervalMs = 10,
            MaxDelayMs = 4,
            AnnounceIntervalMs = 50,
            PipelineRate = 0.8,
            GroupTimeoutMs = 1000,
            LockTimeoutMs = 40,
        };

    private static SimOptions WithReads(SimOptions options, SimRandom r) =>
        WithGroups(options, r) with
        {
            Operations = Math.Min(options.Operations, 10),
            TransactionRate = r.Pick(0.2, 0.5),
            WatchRate = 0,
            ReadOnlyBatchRate = 0.7,
            UnorderedRate = 0.3,
        };

    private static SimOptions WithGroups(SimOptions options, SimRandom r) =>
        options with
        {
            TransactionRate = r.Pick(0, 0, 0.2),
            PipelineRate = r.Pick(0.7, 1),
            ScriptRate = r.Pick(0, 0.2, 0.5),
            WatchRate = r.Pick(0, 0.3),
            GroupTimeoutMs = options.FaultFreeLatencyLimitMs > 0 ? SimOptions.HealedTimeoutMs : r.Pick(60, 200, 600, 2000),
        };
}
