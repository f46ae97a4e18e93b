namespace Firecloud.Simulator.Options;

/// <summary>Defines the swarms (simulation profiles) that add backup snapshots to other swarms.</summary>
internal static class BackupSwarms
{
    /// <summary>Gets the swarm in which backups run under all kinds of faults in one cell.</summary>
    public static Swarm AllFaults { get; } =
        Create("backups", (options, r) =>
            r.Pick(TransactionSwarms.AllFaults, TransactionSwarms.StalledClients).Focus(options, r) with
            {
                Operations = 12,
            }
        );

    /// <summary>Gets the swarm in which backups and transactions run while shards move between cells.</summary>
    public static Swarm Moves { get; } =
        Create("move-backups", (options, r) => MoveSwarms.Transactions.Focus(options, r) with { Operations = 12 });

    /// <summary>Gets the swarm in which fault-free cells receive single-key writes in quick succession during backups.</summary>
    public static Swarm Writes { get; } =
        Create("backup-writes", (options, r) =>
            WithoutOutage(OutageSwarms.Outage.Focus(options, r)) with
            {
                Operations = 12,
                MeanCallIntervalMs = 15,
                Weights = [0, 1, 0, 0, 0, 0, 0, 0],
                MaxDelayMs = 2,
                TickIntervalMs = 10,
                TransactionRate = 0.01,
            }
        );

    /// <summary>
    /// Gets the swarm in which backups encounter cross-cell command groups whose commit is prepared but unfinished.
    /// </summary>
    public static Swarm Groups { get; } =
        Create("backup-groups", (options, r) =>
            WithoutOutage(OutageSwarms.Stalls.Focus(options, r)) with
            {
                Operations = 16,
                MeanCallIntervalMs = 60,
                PipelineRate = 0.8,
            }
        );

    public static IReadOnlyList<Swarm> All { get; } = [AllFaults, Moves, Writes, Groups];

    private static SimOptions WithoutOutage(SimOptions options) =>
        options with
        {
            Cells = options.Cells! with { HasOutage = false, StartsSpread = true },
        };

    private static Swarm Create(string name, Func<SimOptions, SimRandom, SimOptions> focus) =>
        new(name, (options, r) => WithSnapshots(focus(options, r))) { VariesVotes = false };

    private static SimOptions WithSnapshots(SimOptions options) =>
        options with
        {
            SnapshotRate = 4.0 / options.Operations,
            FaultFreeLatencyLimitMs = 0,
            UsesLockKeys = false, // A backup contains no locks.
            AnnounceIntervalMs = 50, // Makes idle nodes tick often, so that a replica's pause for a snapshot can time out.
        };
}
