namespace Firecloud.Simulator.Options;

/// <summary>Defines the swarms (simulation profiles) in which clients delete ranges at once.</summary>
internal static class DeletionSwarms
{
    /// <summary>Gets the swarm that deletes ranges during single-key operations, range reads and watches.</summary>
    public static Swarm SingleKeys { get; } =
        new("deletions", (options, r) =>
            WithDeletions(r.Pick(RangeSwarms.AllFaults, RangeSwarms.DivergentSlices, WatchSwarms.Watching).Focus(options, r), r)
        );

    /// <summary>Gets the swarm that deletes ranges during transactions, command groups, snapshots and backups.</summary>
    public static Swarm Transactions { get; } =
        new("deletion-transactions", (options, r) =>
            WithDeletions(
                r.Pick(SnapshotSwarms.AllFaults, GroupSwarms.AllFaults, GroupSwarms.Watches, BackupSwarms.Writes)
                    .Focus(options, r),
                r
            )
        )
        {
            VariesVotes = false,
        };

    public static IReadOnlyList<Swarm> All { get; } = [SingleKeys, Transactions];

    // A deletion interrupts the other requests, so it cannot meet the limit for their latency. Locks belong to no range.
    private static SimOptions WithDeletions(SimOptions options, SimRandom r) =>
        options with
        {
            RangeDeletionRate = options.UsesLockKeys || options.FaultFreeLatencyLimitMs > 0 ? 0 : r.Pick(0.1, 0.3),
            RangeErasureDelayMs = r.Pick(0, 300, 3000), // Erasing a large range takes that long.
            Gateway = options.Gateway with { QuorumGraceMs = 5000 }, // A new epoch briefly has no quorum.
            MaxExtraDelayMs = Math.Min(options.MaxExtraDelayMs, 3000),
        };
}
