namespace Firecloud.Simulator.Options;

/// <summary>Defines the swarms (simulation profiles) that test snapshots of ranges, and ranges in transactions.</summary>
internal static class SnapshotSwarms
{
    /// <summary>Gets the swarm that adds ranges to any swarm of transactions in one cell.</summary>
    public static Swarm AllFaults { get; } =
        new("snapshots", (options, r) => WithRanges(r.Pick([.. TransactionSwarms.All]).Focus(options, r), r))
        {
            VariesVotes = false,
        };

    /// <summary>
    /// Gets the swarm in which frequent writes overlap with slow listings, while owners lose their role unnoticed.
    /// </summary>
    public static Swarm Races { get; } =
        new("snapshot-races", (options, r) =>
            WithRanges(TransactionSwarms.StalledClients.Focus(options, r), r) with
            {
                Keys = r.Pick(2, 3, 4),
                Operations = 20,
                Weights = [1, 6, 0, 2, 0, 0, 0, 1],
                MeanCallIntervalMs = r.Pick(5, 20),
                FrameSize = r.Pick(30, 60),
                LossRate = r.Pick(0, 0.1, 0.2),
                MeanFaultIntervalMs = r.Pick(0, 40, 100),
            }
        )
        {
            VariesVotes = false,
        };

    /// <summary>Gets the swarm in which ranges span several cells, whose shards move.</summary>
    public static Swarm Cells { get; } =
        new("snapshot-cells", (options, r) =>
            WithRanges(r.Pick(MoveSwarms.Transactions, CellLogSwarms.Moves).Focus(options, r), r)
        )
        {
            VariesVotes = false,
        };

    public static IReadOnlyList<Swarm> All { get; } = [AllFaults, Races, Cells];

    private static SimOptions WithRanges(SimOptions options, SimRandom r) =>
        options with
        {
            // The keys of locks belong to no range.
            RangeTransactionRate = options.UsesLockKeys ? 0 : r.Pick(0.4, 0.7),
            FrameSize = r.Pick(options.FrameSize, 60),
        };
}
