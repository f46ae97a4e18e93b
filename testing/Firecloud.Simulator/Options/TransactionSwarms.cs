using Firecloud.Protocol.Transactions;

namespace Firecloud.Simulator.Options;

/// <summary>Defines the swarms (simulation profiles) that test transactions.</summary>
internal static class TransactionSwarms
{
    /// <summary>
    /// Gets the swarm that adds a few transactions to a short run of another swarm, to test them under every kind of fault.
    /// </summary>
    public static Swarm AllFaults { get; } = new("transactions", (options, r) =>
        {
            var swarm = r.Next(8) switch
            {
                0 => Swarms.Recovering,
                1 => Swarms.MembershipChanges,
                _ => r.Pick([.. Swarms.WithoutRangeReads]),
            };
            var focused = WithTransactions(swarm.Focus(options, r), r);
            return focused with
            {
                Votes = r.OneIn(4) ? [2, 1, 1, 1] : [1, 1, 1],
                Operations = 3 + r.Next(4),
                MeanCallIntervalMs = Math.Min(focused.MeanCallIntervalMs, 60),
                MaxExtraDelayMs = Math.Min(focused.MaxExtraDelayMs, 300),
                Faults = (focused.Faults & ~Faults.Stall) | Faults.Heal,
                HasWatcher = false,
                VerifiesEveryEndpoint = false,
            };
        }) { VariesVotes = false };

    /// <summary>
    /// Gets the swarm that adds transactions to a long run of another swarm, which may include a client that watches keys.
    /// </summary>
    public static Swarm LongHistories { get; } = new("transactions-long", (options, r) =>
        {
            var focused = WithTransactions(r.Pick([.. Swarms.WithoutRangeReads]).Focus(options, r), r);
            return focused with
            {
                Operations = 30 + r.Next(30),
                MeanCallIntervalMs = Math.Max(focused.MeanCallIntervalMs, 100),
                MaxExtraDelayMs = Math.Min(focused.MaxExtraDelayMs, 3000),
            };
        });

    /// <summary>
    /// Gets the swarm in which clients often stall or stop mid-transaction, so that shard owners must resolve the abandoned
    /// locks. Commit slots are deleted concurrently.
    /// </summary>
    public static Swarm StalledClients { get; } =
        new("transaction-stalls", (options, r) =>
            WithTransactions(Swarms.StaleOwners.Focus(options, r), r) with
            {
                Votes = [1, 1, 1],
                Operations = 12,
                Weights = [3, 2, 0, 2, 0, 1, 0, 1],
                MeanCallIntervalMs = r.Pick(20, 60),
                EndpointAffinity = r.Pick(0.5, 0.9),
                MaxDelayMs = r.Pick(2, 10),
                MaxExtraDelayMs = 300,
                MeanFaultIntervalMs = r.Pick(0, 0, 200),
                AntiEntropyIntervalMs = r.Pick(0, 40),
                ExpirationRate = r.Pick(0, 0.4),
                MaxTimeToLiveMs = 100,
                MaxClockSkewMs = 0,
                TransactionStopRate = r.Pick(0.02, 0.04),
                SlotCleanupRate = r.Pick(0, 1),
                LockTimeoutMs = 40,
                VerifiesEveryEndpoint = false,
            }
        )
        {
            VariesVotes = false,
        };

    /// <summary>Gets the fault-free swarm, in which transactions contend for two keys and no lock may time out.</summary>
    public static Swarm Healthy { get; } =
        new("transactions-healthy", (options, r) =>
            WithTransactions(Swarms.Healthy.Focus(options, r), r) with
            {
                Keys = 2,
                Operations = 12,
            }
        );

    /// <summary>
    /// Gets the swarm in which one client reuses its commit slots (the keys that record transaction outcomes) while background
    /// cleanup deletes them.
    /// </summary>
    public static Swarm SlotReuse { get; } =
        CreateRaces("transaction-slots", (options, r) =>
            options with
            {
                Weights = [3, 2, 0, 0, 0, 0, 0, 2],
                MeanCallIntervalMs = r.Pick(60, 150),
                EndpointAffinity = 1,
                CommitCleanupRate = r.Pick(0, 0.7, 0.7),
            }
        );

    /// <summary>Gets the swarm in which a client's next transaction commits while the previous one still has locks.</summary>
    public static Swarm DisjointKeys { get; } =
        CreateRaces("transaction-disjoint", (options, _) =>
            options with
            {
                Keys = 6,
                Operations = 14,
                Weights = [3, 2, 0, 0, 0, 0, 0, 2],
                MeanCallIntervalMs = 150,
                EndpointAffinity = 1,
                TransactionStopRate = 0.03,
            }
        );

    /// <summary>Gets the swarm in which keys are deleted and purged between the steps of a transaction.</summary>
    public static Swarm Purging { get; } =
        CreateRaces("transaction-purges", (options, _) =>
            options with
            {
                Weights = [0, 1, 0, 1, 0, 0, 0, 0],
                Operations = 24,
                TransactionRate = 0.2,
                Proposer = options.Proposer with { TombstonePurgeDelayMs = 0 },
            }
        );

    /// <summary>
    /// Gets the swarm in which values expire while transactions have them locked, and replicas report the overdue locks.
    /// </summary>
    public static Swarm Expiring { get; } =
        CreateRaces("transaction-expiration", (options, _) =>
            options with
            {
                Operations = 5,
                MeanCallIntervalMs = 1500, // Long enough for a replica to report an overdue lock, which takes about a second.
                TickIntervalMs = 50,
                AntiEntropyIntervalMs = 400,
                ExpirationRate = 0.6,
                MaxTimeToLiveMs = 200,
            }
        );

    /// <summary>
    /// Gets the swarm in which owners are deposed and writes are lost during commits, while clients read at other nodes, read
    /// ranges and take backups.
    /// </summary>
    public static Swarm CommitLog { get; } =
        new("commit-log", (options, r) =>
            WithTransactions(r.Pick(Swarms.StaleOwners, Swarms.Crashing, Swarms.Deleting).Focus(options, r), r) with
            {
                Votes = r.OneIn(2) ? [2, 1, 1, 1] : [1, 1, 1],
                Shards = 4,
                Operations = 24,
                MeanCallIntervalMs = r.Pick(15, 40),
                MaxDelayMs = r.Pick(2, 10),
                MaxExtraDelayMs = 200,
                LossRate = r.Pick(0, 0.03, 0.1),
                MeanFaultIntervalMs = r.Pick(80, 200),
                TransactionRate = 0.4,
                TransactionStopRate = 0,
                RangeReadRate = 0.2,
                SnapshotRate = r.Pick(0, 0.1),
                PreferredMode = CommitMode.Log,
                Proposer = options.Proposer with { MaxInFlightCalls = 10_000, MaxCachedKeys = 1000, TombstonePurgeDelayMs = 0 },
            }
        )
        {
            VariesVotes = false,
        };

    /// <summary>Gets the swarm in which owners fail while they log a commit, so that the next owner must replay it.</summary>
    public static Swarm InterruptedCommits { get; } =
        CreateRaces("commit-log-takeovers", (options, r) =>
            options with
            {
                Shards = r.Pick(1, 2, 4),
                Keys = r.Pick(2, 3, 4),
                Operations = 24,
                Weights = [5, 2, 0, 2, 0, 0, 0, 1],
                MeanCallIntervalMs = r.Pick(8, 25),
                MaxDelayMs = 3,
                LossRate = r.Pick(0, 0.05, 0.15),
                ExtraDelayRate = r.Pick(0, 0.1),
                MaxExtraDelayMs = 60,
                Faults = Faults.Heal,
                MeanFaultIntervalMs = 40,
                MeanDetectionDelayMs = 5,
                TickIntervalMs = 15,
                CommitFaultRate = r.Pick(0.2, 0.6),
                TransactionRate = 0.5,
                TransactionStopRate = r.Pick(0, 0, 0.03),
                RangeReadRate = r.Pick(0, 0.3),
                SnapshotRate = r.Pick(0, 0, 0.2),
                Gateway = options.Gateway with { AttemptTimeoutMs = 40, BackoffMs = 5 },
                PreferredMode = CommitMode.Log,
                Proposer = options.Proposer with { RetransmitAfterMs = 40, HandOverTimeoutMs = 20 },
            }
        );

    /// <summary>Gets the swarm in which demotions and planned stops hand over the shards while transactions commit.</summary>
    public static Swarm Demotions { get; } =
        new("transaction-demotions", (options, r) =>
            WithTransactions(r.Pick(Swarms.Demoting, Swarms.Stopping).Focus(options, r), r) with
            {
                Votes = r.OneIn(2) ? [2, 1, 1, 1] : [1, 1, 1],
                MaxDelayMs = r.Pick(2, 10),
                MaxExtraDelayMs = 200,
                MeanCallIntervalMs = 40,
                MeanFaultIntervalMs = r.Pick(30, 80),
                TransactionRate = 0.5,
            }
        )
        {
            VariesVotes = false,
        };

    public static IReadOnlyList<Swarm> All { get; } =
    [
        AllFaults,
        LongHistories,
        StalledClients,
        Healthy,
        SlotReuse,
        DisjointKeys,
        Purging,
        Expiring,
        CommitLog,
        InterruptedCommits,
        Demotions,
    ];

    // Inject faults only into the clients that run transactions, so that most transactions get far enough to reach a rare race.
    private static Swarm CreateRaces(string name, Func<SimOptions, SimRandom, SimOptions> focus) =>
        new(name, (options, r) =>
            focus(
                options.WithDefaultScenario() with
                {
                    Votes = [1, 1, 1],
                    Keys = 2,
                    Clients = 1,
                    MaxDelayMs = 2,
                    AnnounceIntervalMs = 50,
                    TransactionRate = 0.8,
                    TransactionStopRate = 0.06,
                    LockTimeoutMs = 40,
                },
                r
            )
        )
        {
            VariesVotes = false,
        };

    private static SimOptions WithTransactions(SimOptions options, SimRandom r)
    {
        options = options with
        {
            Keys = r.Pick(2, 2, 3),
            Shards = r.Pick(1, 2, 4),
            TransactionRate = r.Pick(0.5, 0.8),
            RangeReadRate = r.Pick(0, 0, 0, 0.3),
            AnnounceIntervalMs = 50, // Makes idle nodes tick often, because lock timeouts are checked only on ticks.
            // The gateway must admit all requests that a transaction sends in parallel.
            Gateway = options.Gateway with
            {
                MaxPending = options.Gateway.MaxPending + 2,
            },
        };
        // A request can wait for a lock, so it takes longer than in a run without transactions.
        if (options.FaultFreeLatencyLimitMs > 0)
            return options with { FaultFreeLatencyLimitMs = options.LockTimeoutMs, MaxClockSkewMs = 0 };
        options = options with
        {
            TransactionStopRate = r.Pick(0, 0.005, 0.02),
            SlotCleanupRate = r.Pick(0, 0.3),
            LockTimeoutMs = r.Pick(40, 100, 250),
        };
        return r.OneIn(6) ? OverloadSwarms.WithSmallWindow(options, r) : options;
    }
}
