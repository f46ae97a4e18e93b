namespace Firecloud.Simulator.Options;

/// <summary>Defines the swarms (simulation profiles) that test the commit logs of several cells.</summary>
internal static class CellLogSwarms
{
    private static readonly int[] One = [1];
    private static readonly int[] Two = [2, 1];
    private static readonly int[] Three = [1, 1, 1];
    private static readonly int[] Four = [2, 1, 1, 1];

    /// <summary>Gets the swarm in which shards move back and forth while owners log commits and fail.</summary>
    public static Swarm Moves { get; } = Create("cell-log-moves", (options, _, _) => options);

    /// <summary>
    /// Gets the swarm that combines logged commits and moves with command groups, backups, range reads, a watcher, new members,
    /// new cells and random faults.
    /// </summary>
    public static Swarm AllFaults { get; } = Create("cell-log-faults", (options, cells, r) =>
        {
            var changesMembers = r.OneIn(2);
            var addsCell = !changesMembers && r.OneIn(3);
            var faults = (Faults)r.Next() & (Faults.All | Faults.CorruptStore | Faults.CrashCell | Faults.PartitionCells);
            return (r.OneIn(4) ? WithWatcher(options) : options) with
            {
                Operations = 14,
                MeanCallIntervalMs = r.Pick(40, 80),
                TransactionRate = 0.4,
                PipelineRate = r.Pick(0, 0.3),
                ScriptRate = r.Pick(0, 0.3),
                GroupTimeoutMs = r.Pick(200, 2000),
                RangeReadRate = r.Pick(0, 0.2),
                SnapshotRate = r.Pick(0, 0.2),
                MaxSyncTimeMs = r.Pick(0, 3),
                MeanFaultIntervalMs = r.Pick(60, 150),
                Faults = Faults.Heal | (changesMembers ? (faults & (Faults)r.Next()) | Faults.ChangeMembers : faults),
                Cells = cells with
                {
                    Votes = [Three, addsCell ? Four : Three],
                    Spares = changesMembers ? 1 : 0,
                    AddsCells = addsCell,
                },
            };
        });

    /// <summary>Gets the swarm in which gets, range reads and backups meet commits that only the log of a cell has.</summary>
    public static Swarm Reads { get; } =
        Create("cell-log-reads", (options, cells, r) =>
            options with
            {
                Weights = [8, 1, 0, 1, 0, 0, 0, 0],
                RangeReadRate = r.Pick(0, 0.3),
                SnapshotRate = 0.3,
                Cells = cells with { Moves = 1, LateApplyRate = 0.9 },
            }
        );

    /// <summary>Gets the swarm in which transactions with an outdated map try to log the keys of several cells.</summary>
    public static Swarm StaleMaps { get; } =
        Create("cell-log-stale-maps", (options, cells, r) =>
            options with
            {
                Shards = 2,
                Keys = 3,
                Operations = 80,
                Weights = [3, 2, 0, 0, 0, 0, 0, 0],
                MeanCallIntervalMs = r.Pick(4, 8),
                TransactionRate = 0.1,
                TransactionStopRate = r.Pick(0, 0.03),
                LockTimeoutMs = 250,
                MaxDelayMs = r.Pick(3, 12),
                CommitFaultRate = 0,
                Cells = cells with
                {
                    Votes = [One, One],
                    Moves = r.Pick(1, 1, 3),
                    HidesMapFromTransactions = true,
                    LateApplyRate = 0,
                },
            }
        );

    /// <summary>Gets the swarm in which a watcher waits for the last commits of a failed owner in any cell.</summary>
    /// <remarks>Anti-entropy and retransmissions are often off, because they hide a log slot that is not reported.</remarks>
    public static Swarm Watches { get; } =
        Create("cell-log-watches", (options, cells, r) =>
            WithWatcher(options) with
            {
                Operations = 10,
                CommitFaultRate = 0.6,
                AntiEntropyIntervalMs = r.Pick(2000, 100_000),
                Proposer = options.Proposer with { MaxRetransmitBacklog = r.Pick(0, 0, 100) },
                Cells = cells with { Votes = [One, Three], Moves = 1 },
            }
        );

    /// <summary>Gets the swarm in which a cell recovers from an outdated store, whose log predates some moves.</summary>
    public static Swarm Losses { get; } =
        Create("cell-log-losses", (options, cells, r) =>
            options with
            {
                Operations = 30,
                MeanCallIntervalMs = 80,
                CommitFaultRate = 0,
                LossRate = 0,
                Cells = cells with
                {
                    Votes = r.Pick<int[][]>([Two, Two], [Two, Two], [Two, One], [Three, Three]),
                    Moves = r.Pick(2, 4, 8),
                    Losses = r.Pick(1, 1, 2),
                },
            }
        );

    public static IReadOnlyList<Swarm> All { get; } = [Moves, AllFaults, Reads, StaleMaps, Watches, Losses];

    // The change log needs timer ticks, which require anti-entropy to be enabled.
    private static SimOptions WithWatcher(SimOptions options) =>
        options with
        {
            HasWatcher = true,
            TickIntervalMs = 40,
            AntiEntropyIntervalMs = 2000,
        };

    private static Swarm Create(string name, Func<SimOptions, CellOptions, SimRandom, SimOptions> focus) =>
        new(name, (options, r) =>
        {
            var cells = CreateCells(r);
            return focus(WithCommits(options, r) with { Cells = cells }, cells, r);
        }) { VariesVotes = false };

    private static SimOptions WithCommits(SimOptions options, SimRandom r) =>
        TransactionSwarms.InterruptedCommits.Focus(options, r) with
        {
            Shards = r.Pick(2, 3, 3),
            Keys = r.Pick(2, 2, 3, 4),
            Operations = 20,
            MeanCallIntervalMs = r.Pick(25, 50),
            LossRate = r.Pick(0, 0, 0.05),
            ExtraDelayRate = r.Pick(0, 0.03),
            CommitFaultRate = r.Pick(0, 0.1, 0.4),
            RangeReadRate = 0,
            SnapshotRate = 0,
            RecoversLostState = true,
            AllowsReconfiguration = true,
            SerializesMessages = r.OneIn(16),
        };

    private static CellOptions CreateCells(SimRandom r) =>
        new()
        {
            Votes = r.Pick<int[][]>([One, Three], [Three, One], [Three, Three], [Two, Two]),
            MaxFirstEpoch = r.Pick(1, 20),
            StartsSpread = !r.OneIn(3),
            Moves = r.Pick(2, 4),
            PollIntervalMs = 20,
            MinMoveDurationMs = r.Pick(0, 0, 150),
            MaxLogPauseMs = r.Pick(60, 400),
            TargetsCommits = true,
            HidesMapFromTransactions = r.OneIn(3),
            LateEpochRate = r.Pick(0, 0, 0.3),
            LateApplyRate = r.Pick(0, 0.5, 0.9),
            DeliversLogPause = r.OneIn(2),
        };
}
