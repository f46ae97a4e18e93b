namespace Firecloud.Simulator.Options;

/// <summary>Defines the swarms (simulation profiles) with command groups. A run uses them only if it names them.</summary>
internal static class GroupSwarms
{
    /// <summary>Gets the swarm that adds a few batches to a short run of another swarm, so that every fault occurs.</summary>
    public static Swarm AllFaults { get; } =
        Create("groups", (options, r) =>
            WithGroups(TransactionSwarms.AllFaults.Focus(options, r), r) with
            {
                Operations = 3 + r.Next(3),
            }
        );

    /// <summary>Gets the swarm that adds batches to a long run of another swarm, which may have a watcher.</summary>
    public static Swarm LongHistories { get; } =
        new("groups-long", (options, r) => WithGroups(TransactionSwarms.LongHistories.Focus(options, r), r));

    /// <summary>Gets the fault-free swarm, in which no lock may time out and messages must arrive in commit order.</summary>
    public static Swarm Healthy { get; } =
        new("groups-healthy", (options, r) =>
            WithGroups(TransactionSwarms.Healthy.Focus(options, r), r) with
            {
                Keys = r.Pick(2, 4),
                Operations = 8,
            }
        );

    /// <summary>Gets the swarm in which scripts follow chains of keys while their hosts stall.</summary>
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

    /// <summary>Gets the swarm in which writes time out while their attempts are delayed, so that they need fences.</summary>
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

    /// <summary>Gets the swarm in which shards move between cells while groups and fences use them.</summary>
    public static Swarm Moves { get; } =
        Create("move-groups", (options, r) => WithGroups(MoveSwarms.Transactions.Focus(options, r), r));

    public static IReadOnlyList<Swarm> All { get; } = [AllFaults, LongHistories, Healthy, Scripts, Watches, Fences, Moves];

    private static Swarm Create(string name, Func<SimOptions, SimRandom, SimOptions> focus) =>
        new(name, focus) { VariesVotes = false };

    // Inject faults only into the runners of command groups, so that most groups get far enough to reach a rare race.
    private static Swarm CreateRaces(string name, Func<SimOptions, SimRandom, SimOptions> focus)
    {
        var options = new SimOptions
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
        return Create(name, (_, r) => focus(options, r));
    }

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
