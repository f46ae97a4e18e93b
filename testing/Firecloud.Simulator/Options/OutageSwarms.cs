namespace Firecloud.Simulator.Options;

/// <summary>Defines the swarms (simulation profiles) in which a whole cell fails.</summary>
internal static class OutageSwarms
{
    /// <summary>
    /// Gets the swarm in which the only fault is the outage of a whole cell, so operations that do not depend on that cell must
    /// succeed.
    /// </summary>
    public static Swarm Outage { get; } = new("cell-outage", CreateOptions) { VariesVotes = false };

    /// <summary>
    /// Gets the swarm that combines a cell outage with nodes that stall while committing command groups, so that shard owners
    /// must resolve the unfinished commits.
    /// </summary>
    public static Swarm Stalls { get; } =
        new("cell-outage-stalls", (options, r) =>
            CreateOptions(options, r) with
            {
                TransactionStopRate = 0.02,
                LockTimeoutMs = 40,
                TickIntervalMs = 40,
                CommitCleanupRate = r.Pick(0, 0.2),
            }
        )
        {
            VariesVotes = false,
        };

    public static IReadOnlyList<Swarm> All { get; } = [Outage, Stalls];

    private static SimOptions CreateOptions(SimOptions options, SimRandom r)
    {
        int[][] votes = r.Next(16) switch
        {
            0 =>
            [
                [1],
                [1, 1, 1],
            ],
            1 =>
            [
                [1, 1, 1],
                [1],
            ],
            < 5 =>
            [
                [1],
                [1],
                [1],
            ],
            _ =>
            [
                [1],
                [1],
            ],
        };
        return options.WithDefaultScenario() with
        {
            Cells = new CellOptions
            {
                Votes = votes,
                Moves = 0,
                HasOutage = true,
                MeanCommandIntervalMs = 1000,
            },
            Shards = 2 * votes.Length,
            Keys = 2 * votes.Length,
            Clients = r.Pick(0, 0, 1),
            Operations = 1,
            Weights = [4, 2, 2, 1, 0, 0, 0, 2],
            MaxDelayMs = r.Pick(2, 6),
            Fifo = true,
            MaxSyncTimeMs = r.Pick(0, 0, 0, 3),
            MeanDetectionDelayMs = r.Pick(10, 300),
            AllowsReconfiguration = true,
            TickIntervalMs = 100,
            AnnounceIntervalMs = 1000,
            SerializesMessages = r.OneIn(16),
            GroupTimeoutMs = SimOptions.HealedTimeoutMs,
            Gateway = options.Gateway with { AttemptTimeoutMs = 1000, BackoffMs = 20, QuorumGraceMs = 100 },
        };
    }
}
