// The swarms (simulation profiles) with several cells. Their runs are small and their timers are short, so that a million runs
// take minutes. Many cells have a single member, because most mechanisms need several replicas on only one side of a shard move.
namespace Firecloud.Simulator.Options;

/// <summary>
/// Defines the swarms (simulation profiles) in which shards move between cells.
/// </summary>
internal static class MoveSwarms
{
    private const Faults AnyFault = Faults.All | Faults.CorruptStore | Faults.CrashCell | Faults.PartitionCells;

    private static readonly int[] One = [1];
    private static readonly int[] Two = [2, 1];
    private static readonly int[] Three = [1, 1, 1];
    private static readonly int[] Four = [2, 1, 1, 1];

    /// <summary>Gets the swarm in which random faults occur during shard moves.</summary>
    public static Swarm RandomFaults { get; } = Create("move-faults", (options, _, _) => options);

    /// <summary>Gets the swarm in which a few operations and frequent faults coincide with a single shard move.</summary>
    public static Swarm Short { get; } =
        Create("move-short", (options, cells, r) =>
            options with
            {
                Shards = 2,
                Keys = r.Pick(1, 1, 2),
                Operations = 6,
                MeanCallIntervalMs = r.Pick(8, 16),
                MeanFaultIntervalMs = r.Pick(30, 60),
                MaxExtraDelayMs = 100,
                AntiEntropyIntervalMs = 0,
                MaxFlushDelayMs = 0,
                Cells = cells with
                {
                    Votes = r.Pick<int[][]>([One, One], [One, One], [One, Three], [Three, One]),
                    Moves = 1,
                    MeanCommandIntervalMs = 60,
                    MinMoveDurationMs = 0,
                },
            }
        );

    /// <summary>
    /// Gets the swarm in which a quorum of the source cell keeps serving a shard that the target cell is already importing.
    /// </summary>
    public static Swarm LateEpochs { get; } =
        Create("move-late-epochs", (options, cells, r) =>
            WithFewFaults(options, r) with
            {
                Operations = 24,
                Weights = [4, 3, 1, 1, 0, 1, 0, 1],
                Proposer = options.Proposer with { BlindWriteDelayMs = 0 },
                Cells = cells with
                {
                    Votes = [Three, r.Pick(One, One, Three)],
                    StartsSpread = false,
                    LateEpochRate = 0.7,
                    DeliversLogPause = true,
                },
            }
        );

    /// <summary>Gets the swarm in which writes are retried after their key was deleted, purged and moved.</summary>
    public static Swarm Retries { get; } =
        Create("move-retries", (options, cells, r) =>
            WithFewFaults(options, r) with
            {
                Clients = 1,
                Operations = 14,
                Weights = [5, 2, 0, 3, 1, 0, 0, 2],
                Proposer = options.Proposer with { TombstonePurgeDelayMs = 0 },
                Gateway = options.Gateway with { AttemptTimeoutMs = r.Pick(100, 250) },
                Cells = cells with
                {
                    Votes = [r.Pick(One, One, One, Three), r.Pick(One, One, One, Three)],
                    MinMoveDurationMs = r.Pick(0, 200),
                    LateReplyRate = 0.5,
                },
            }
        );

    /// <summary>
    /// Gets the swarm in which a shard moves to another cell and back, and one member learns only of the second move.
    /// </summary>
    public static Swarm Returns { get; } =
        Create("move-returns", (options, cells, r) =>
            WithFewFaults(options, r) with
            {
                MeanCallIntervalMs = 40,
                Weights = [4, 3, 0, 2, 0, 0, 0, 1],
                Cells = cells with
                {
                    Votes = [Three, One],
                    StartsSpread = false,
                    Moves = r.Pick(2, 3),
                    MeanCommandIntervalMs = 20,
                    MissesDeparture = true,
                },
            }
        );

    /// <summary>
    /// Gets the swarm in which a deposed shard owner's request to pull a record reaches the source cell after the shard move has
    /// finished.
    /// </summary>
    public static Swarm LatePulls { get; } =
        Create("move-late-pulls", (options, cells, r) =>
            WithFewFaults(options, r) with
            {
                MeanCallIntervalMs = 40,
                Weights = [6, 3, 0, 0, 0, 0, 0, 1],
                Gateway = options.Gateway with { AttemptTimeoutMs = 60 },
                Cells = cells with { Votes = [One, Three], StartsSpread = false, Moves = 1, LatePullRate = 1 },
            }
        );

    /// <summary>
    /// Gets the swarm in which a shard moves while writes are incomplete, and the Ingest messages that copy its records arrive
    /// very late.
    /// </summary>
    public static Swarm Ingests { get; } =
        Create("move-ingests", (options, cells, r) =>
            options with
            {
                Shards = 2,
                Keys = r.Pick(3, 8),
                HotKeyShare = 0,
                Operations = 40,
                Weights = [3, 5, 0, 2, 0, 0, 0, 0],
                MeanCallIntervalMs = r.Pick(8, 20),
                MeanFaultIntervalMs = r.Pick(0, 60, 150),
                Proposer = options.Proposer with { TombstonePurgeDelayMs = 0 },
                Cells = cells with
                {
                    Votes = r.Pick<int[][]>([Three, One], [One, Three], [Three, Three], [Four, Four]),
                    StartsSpread = false,
                    Moves = r.Pick(1, 1, 2),
                    MeanCommandIntervalMs = 150,
                    LateIngestRate = 0.5,
                    LateAcceptRate = r.Pick(0, 0.7),
                },
            }
        );

    /// <summary>Gets the swarm in which a cell is drained and removed while other cells move shards to it.</summary>
    public static Swarm Drains { get; } =
        Create("move-drains", (options, cells, r) =>
            options with
            {
                Operations = 6,
                Cells = cells with
                {
                    Votes = [One, r.Pick(One, One, Three), r.Pick(One, One, Three)],
                    StartsSpread = true,
                    DrainsLastCell = true,
                },
            }
        );

    /// <summary>Gets the swarm in which the members and votes of the cells change during moves.</summary>
    public static Swarm MembershipChanges { get; } =
        Create("move-reconfiguration", (options, cells, r) =>
            options with
            {
                Faults = (options.Faults & (Faults)r.Next()) | Faults.ChangeMembers | Faults.Heal,
                MeanFaultIntervalMs = 40,
                Cells = cells with { Votes = [Three, r.Pick(Three, Three, Four)], Spares = 1 },
            }
        );

    /// <summary>Gets the swarm in which a second cell is added to a single-cell cluster, and sometimes removed again.</summary>
    public static Swarm Growth { get; } =
        Create("move-growth", (options, cells, r) =>
            options with
            {
                Cells = cells with { Votes = [r.Pick(One, Three, Four), Four], AddsCells = true, DrainsLastCell = r.OneIn(4) },
            }
        );

    /// <summary>
    /// Gets the swarm in which cells lose data during shard moves. Either no replica's store survives, or only an outdated one
    /// does.
    /// </summary>
    public static Swarm Losses { get; } =
        Create("move-losses", (options, cells, r) =>
            options with
            {
                Shards = 3,
                Keys = 3,
                Operations = 50,
                MeanCallIntervalMs = r.Pick(20, 100),
                MeanFaultIntervalMs = r.Pick(0, 0, 200, 500),
                ExpirationRate = 0,
                LeaseRate = 0,
                ResubmitRate = 0,
                AntiEntropyIntervalMs = 0,
                Cells = cells with
                {
                    Votes = r.Pick<int[][]>(
                        [One, One],
                        [Two, One],
                        [Two, Two],
                        [One, Three],
                        [Two, One, One],
                        [One, One, One],
                        [Four, One]
                    ),
                    Moves = r.Pick(2, 4),
                    MeanCommandIntervalMs = 100,
                    Losses = r.Pick(1, 2),
                },
            }
        );

    /// <summary>
    /// Gets the swarm in which range reads span several cells, and the cells respond at different stages of a shard move.
    /// </summary>
    public static Swarm Ranges { get; } =
        Create("move-ranges", (options, cells, r) =>
            WithRareWrites(options, cells with { LateRangeRate = r.Pick(0, 0.3, 0.6) }, r) with
            {
                RangeReadRate = 0.3,
                FrameSize = r.Pick(options.FrameSize, 30, 60),
            }
        );

    /// <summary>Gets the swarm in which a client watches keys while their shards move between cells.</summary>
    public static Swarm Watches { get; } =
        Create("move-watches", (options, cells, r) =>
            WithRareWrites(options, cells, r) with
            {
                HasWatcher = true,
                WatcherAbsenceMs = r.Pick(0, 0, 200, 5000),
                Clients = 1,
                ExpirationRate = 0,
                LeaseRate = 0,
                TickIntervalMs = 40,
                AntiEntropyIntervalMs = 2000, // The change log needs timer ticks, which require anti-entropy to be enabled.
            }
        );

    /// <summary>Gets the swarm in which shards move between cells while they hold transaction locks and commit slots.</summary>
    public static Swarm Transactions { get; } =
        Create("move-transactions", (options, _, r) =>
            options with
            {
                Shards = 3,
                Keys = r.Pick(2, 3),
                Operations = 4,
                MeanCallIntervalMs = 40,
                TransactionRate = 0.7,
                TransactionStopRate = r.Pick(0, 0.03),
                SlotCleanupRate = r.Pick(0, 0.5),
                LockTimeoutMs = 60,
                ResubmitRate = 0,
                LeaseRate = 0,
            }
        );

    /// <summary>Gets the swarm that picks one of the shard move swarms for each run, favoring those with short runs.</summary>
    public static Swarm Mixed { get; } = new("moves", (options, r) =>
        {
            var swarm = r.Next(96) switch
            {
                0 => MembershipChanges,
                1 => Growth,
                < 4 => Transactions,
                < 6 => LatePulls,
                < 8 => Returns,
                < 10 => Drains,
                < 14 => LateEpochs,
                < 20 => Retries,
                < 32 => RandomFaults,
                < 36 => Ingests,
                >= 94 => Watches,
                >= 90 => Ranges,
                _ => Short,
            };
            return swarm.Focus(options, r);
        }) { VariesVotes = false };

    public static IReadOnlyList<Swarm> All { get; } =
    [
        Mixed,
        RandomFaults,
        Short,
        LateEpochs,
        Retries,
        Returns,
        LatePulls,
        Ingests,
        Drains,
        MembershipChanges,
        Growth,
        Losses,
        Ranges,
        Watches,
        Transactions,
    ];

    private static Swarm Create(string name, Func<SimOptions, CellOptions, SimRandom, SimOptions> focus) =>
        new(name, (options, r) =>
        {
            var cells = CreateCells(r);
            return focus(Shorten(options, r) with { Cells = cells }, cells, r);
        }) { VariesVotes = false };

    private static CellOptions CreateCells(SimRandom r) =>
        new()
        {
            Votes = r.Next(16) switch
            {
                0 => [Four, Four],
                1 => [One, Three, One],
                < 4 => [Three, Three],
                < 10 => [r.Pick(Three, Three, Four), One],
                _ => [One, r.Pick(Three, Three, Four)],
            },
            MaxFirstEpoch = r.Pick(1, 3, 20),
            StartsSpread = r.OneIn(3),
            Moves = r.Pick(1, 1, 2, 3),
            MeanCommandIntervalMs = r.Pick(20, 60),
            PollIntervalMs = r.Pick(20, 50),
            MinMoveDurationMs = r.Pick(0, 0, 0, 100),
            LateEpochRate = r.Pick(0, 0, 0.2),
            LateReplyRate = r.Pick(0, 0, 0.2),
            LateIngestRate = r.Pick(0, 0, 0.3),
        };

    private static SimOptions Shorten(SimOptions options, SimRandom r) =>
        options with
        {
            Shards = r.Pick(2, 2, 3),
            Keys = r.Pick(1, 1, 2, 3),
            Clients = r.Pick(0, 1, 1),
            Operations = 8 + r.Next(7),
            MeanCallIntervalMs = r.Pick(10, 20, 30),
            MaxDelayMs = r.Pick(2, 2, 6),
            MaxLocalDelayMs = r.Pick(0, 0, 2),
            LossRate = r.Pick(0, 0, 0.02, 0.08),
            ExtraDelayRate = r.Pick(0, 0.01, 0.04),
            MaxExtraDelayMs = r.Pick(100, 300, 1000),
            Faults = ((Faults)r.Next() & AnyFault) | Faults.Heal,
            MeanFaultIntervalMs = r.Pick(30, 60, 150),
            MeanDetectionDelayMs = r.Pick(10, 50),
            MaxSyncTimeMs = r.Pick(0, 0, 3, 8),
            RecoversLostState = true,
            AllowsReconfiguration = true,
            AntiEntropyIntervalMs = r.OneIn(16) ? 100 : 0,
            MaxFlushDelayMs = r.Pick(0, 0, 0, 2),
            TickIntervalMs = r.Pick(20, 40),
            SerializesMessages = r.OneIn(16),
            VerifiesEveryEndpoint = false,
            LeaseRate = options.ExpirationRate > 0 ? r.Pick(0, 0.2) : 0,
            MaxGateways = 100,
            Proposer = options.Proposer with { RetransmitAfterMs = r.Pick(40, 100) },
            Gateway = options.Gateway with { AttemptTimeoutMs = r.Pick(60, 150), BackoffMs = 20 },
        };

    // Access each key only rarely, because frequent access masks bugs. A later write hides a missed change, and any request
    // copies its key to the target cell of a shard move.
    private static SimOptions WithRareWrites(SimOptions options, CellOptions cells, SimRandom r) =>
        options with
        {
            Shards = 3,
            Keys = r.Pick(4, 8),
            HotKeyShare = r.Pick(0, 0.6),
            Operations = 50,
            Weights = [4, 4, 0, 1, 0, 0, 0, 0],
            MeanCallIntervalMs = r.Pick(6, 12),
            MeanFaultIntervalMs = r.Pick(0, 100, 300),
            MaxExtraDelayMs = 100,
            Cells = cells with
            {
                Votes = r.Pick([One, One], [One, One, One], cells.Votes),
                StartsSpread = r.OneIn(2),
                Moves = r.Pick(1, 2, 2, 4),
            },
        };

    // Keep faults rare, because otherwise most runs would never reach the scenario under test.
    private static SimOptions WithFewFaults(SimOptions options, SimRandom r) =>
        options with
        {
            Keys = r.Pick(1, 1, 2),
            MeanFaultIntervalMs = r.Pick(0, 0, 150),
            LossRate = r.Pick(0, 0, 0.02),
            ExtraDelayRate = r.Pick(0, 0.01),
        };
}
