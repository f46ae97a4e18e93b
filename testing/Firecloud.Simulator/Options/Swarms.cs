// Defines swarms, which are families of run configurations that each stress one mechanism. If every fault is enabled, no single
// combination occurs often enough to expose bugs (swarm testing, Groce et al. 2012).
//
// A swarm overrides some of the randomly generated options and keeps the rest. Each mutant specifies the swarm that is most
// likely to detect it.

namespace Firecloud.Simulator.Options;

internal static class Swarms
{
    /// <summary>
    /// Gets the swarm that leaves the generated configuration unchanged, so that each basic kind of fault
    /// occurs in some runs.
    /// </summary>
    public static Swarm Broad { get; } = new("broad", (options, _) => options) { VariesVotes = false };

    /// <summary>
    /// Gets the swarm in which clients with short timeouts contend for one key, while shard owners are
    /// partitioned from the cluster without noticing it.
    /// </summary>
    public static Swarm StaleOwners { get; } =
        new("isolated-owner", (options, _) =>
            WithContention(options) with
            {
                DuplicateRate = 0.1,
                Faults = Faults.UndetectedLinkFailure | Faults.Heal | Faults.WrongReachability,
            }
        );

    /// <summary>
    /// Gets the swarm in which each coordinator tracks only one gateway, so that gateways are constantly
    /// evicted.
    /// </summary>
    public static Swarm GatewayEviction { get; } =
        new("gateway-eviction", (options, r) => StaleOwners.Focus(options, r) with { MaxGateways = 1 });

    /// <summary>Gets the swarm in which large values are mixed with small values.</summary>
    public static Swarm LargeValues { get; } =
        new("large-values", (options, r) => StaleOwners.Focus(options, r) with { LargeValueThreshold = r.Pick(-1, 4) });

    /// <summary>Gets the swarm that varies the cluster size and the distribution of votes.</summary>
    public static Swarm Voting { get; } =
        new("vote-distribution", (options, r) =>
            options with
            {
                Votes = r.Pick(Swarm.VoteDistributions),
                Faults = options.Faults | Faults.UndetectedLinkFailure,
                MeanFaultIntervalMs = r.Pick(30, 100),
            }
        );

    /// <summary>
    /// Gets the swarm in which anti-entropy copies writes that only a minority accepted. Owners cache no
    /// keys, so they must read each key from the replicas.
    /// </summary>
    public static Swarm AntiEntropyRepair { get; } =
        new("anti-entropy", (options, r) =>
            WithContention(options) with
            {
                AntiEntropyIntervalMs = r.Pick(20, 60),
                LossRate = r.Pick(0.05, 0.15, 0.3),
                Proposer = options.Proposer with { MaxCachedKeys = 0, MaxRetransmitBacklog = 0, BlindWriteDelayMs = 0 },
                Faults = Faults.UndetectedLinkFailure | Faults.Heal | Faults.WrongReachability | Faults.CutLinks,
                MeanFaultIntervalMs = r.Pick(40, 100),
            }
        );

    /// <summary>
    /// Gets the swarm in which nodes lose their state and recover while shard ownership changes.
    /// </summary>
    public static Swarm Recovering { get; } =
        new("recovery", (options, r) =>
            WithContention(options) with
            {
                RecoversLostState = true,
                AntiEntropyIntervalMs = r.Pick(0, 60),
                Faults =
                    Faults.LoseState
                    | Faults.Heal
                    | Faults.UndetectedLinkFailure
                    | Faults.WrongReachability
                    | (r.OneIn(2) ? Faults.CorruptStore : 0),
                MeanFaultIntervalMs = r.Pick(30, 60),
            }
        );

    /// <summary>
    /// Gets the swarm that combines tombstone purging with delayed packets and state loss.
    /// </summary>
    public static Swarm Deleting { get; } =
        new("tombstones", (options, _) =>
            WithContention(options) with
            {
                Clients = options.Clients,
                Weights = [4, 3, 1, 3, 2, 1, 0, 1],
                AntiEntropyIntervalMs = 100,
                RecoversLostState = true,
                ExtraDelayRate = 0.1,
                Faults = options.Faults | Faults.LoseState,
            }
        );

    /// <summary>
    /// Gets the swarm in which streamed repairs run almost continuously and their responses are delayed, while keys are deleted,
    /// tombstones are purged and disks are lost.
    /// </summary>
    public static Swarm Streaming { get; } =
        new("streams", (options, random) =>
            options with
            {
                Keys = random.Pick(1, 3, 6),
                Operations = 24,
                Weights = [2, 4, 1, 4, 1, 0, 0, 0],
                MeanCallIntervalMs = 60,
                MaxDelayMs = random.Pick(2, 10),
                Fifo = false,
                ExtraDelayRate = 0.15,
                MaxExtraDelayMs = 300,
                AntiEntropyIntervalMs = 50,
                MinRecordsForRepairPass = 0,
                Stream = options.Stream with { RetryMs = 400 },
                Proposer = options.Proposer with { TombstonePurgeDelayMs = 0 },
                RecoversLostState = true,
                Faults = options.Faults | Faults.LoseState,
            }
        );

    /// <summary>
    /// Gets the swarm with slow disk syncs and frequent crashes, so that nodes crash before a sync
    /// completes.
    /// </summary>
    public static Swarm Crashing { get; } =
        new("crashes", (options, _) =>
            options with
            {
                Keys = 1,
                Shards = 1,
                MaxSyncTimeMs = 30,
                Faults = options.Faults | Faults.Crash,
                MeanFaultIntervalMs = 30,
            }
        );

    /// <summary>
    /// Gets the swarm that combines slow disk syncs, crashes and partitioned owners. A quorum read can then
    /// find an unsynced write that the replicas later lose in a crash.
    /// </summary>
    public static Swarm ReadingUnsynced { get; } =
        new("unsynced-reads", (options, r) =>
            StaleOwners.Focus(options, r) with
            {
                Operations = 30,
                MaxSyncTimeMs = 150,
                Faults = Faults.Crash | Faults.UndetectedLinkFailure | Faults.Heal,
                MeanFaultIntervalMs = 25,
            }
        );

    /// <summary>
    /// Gets the swarm in which disks fill up and regain free space. A full disk rejects new values, and a
    /// read-only one rejects all writes.
    /// </summary>
    public static Swarm FullDisks { get; } =
        new("full-disks", (options, r) =>
            options with
            {
                Weights = [4, 4, 2, 2, 1, 2, 1, 1],
                Faults =
                    Faults.FullDisk
                    | Faults.Heal
                    | (options.Faults & (Faults.CutLinks | Faults.UndetectedLinkFailure | Faults.LoseState)),
                MeanFaultIntervalMs = r.Pick(20, 60),
                AntiEntropyIntervalMs = r.Pick(0, 60),
            }
        );

    /// <summary>
    /// Gets the swarm in which a node's store becomes corrupt while its coordinator continues to own shards.
    /// </summary>
    public static Swarm CorruptStores { get; } =
        new("corruption", (options, r) =>
            WithContention(options) with
            {
                RecoversLostState = true,
                MaxSyncTimeMs = r.Pick(0, 10, 30),
                Faults =
                    Faults.CorruptStore
                    | Faults.Heal
                    | Faults.Crash
                    | (options.Faults & (Faults.UndetectedLinkFailure | Faults.Pause | Faults.CutLinks)),
                MeanFaultIntervalMs = r.Pick(30, 60),
            }
        );

    /// <summary>
    /// Gets the swarm in which nodes restart with their store, an old copy of it or an empty one, and learn from heartbeats
    /// whether they may vote.
    /// </summary>
    public static Swarm Restarting { get; } =
        new("heartbeats", (options, r) =>
            WithContention(options) with
            {
                ExchangesHeartbeats = true,
                Operations = 30,
                MeanCallIntervalMs = r.Pick(40, 100),
                Faults =
                    Faults.RestoreOldCopy
                    | Faults.LoseState
                    | Faults.Crash
                    | Faults.Heal
                    | (options.Faults & (Faults.CutLinks | Faults.Partition | Faults.Pause))
                    | (r.OneIn(2) ? Faults.CorruptStore : 0),
                MeanFaultIntervalMs = r.Pick(60, 200),
            }
        );

    /// <summary>Gets the swarm in which restores raise the epoch and range reads confirm the new epoch.</summary>
    public static Swarm Restoring { get; } =
        new("restore", (options, r) =>
            MembershipChanges!.Focus(options, r) with
            {
                RangeReadRate = 0.5,
                Faults =
                    Faults.Restore
                    | Faults.Heal
                    | (options.Faults & (Faults.UndetectedLinkFailure | Faults.LoseState | Faults.Crash)),
                MeanFaultIntervalMs = r.Pick(50, 150),
            }
        );

    /// <summary>
    /// Gets the swarm in which nodes pause or restart, and must then reacquire their shards with higher
    /// ballots than the replicas have promised.
    /// </summary>
    public static Swarm ProcessPauses { get; } =
        new("pauses", (options, r) =>
            WithContention(options) with
            {
                Clients = r.Pick(0, 2),
                Faults =
                    Faults.Pause
                    | Faults.Heal
                    | (options.Faults & (Faults.Crash | Faults.UndetectedLinkFailure | Faults.WrongReachability)),
                MeanFaultIntervalMs = r.Pick(50, 200),
            }
        );

    /// <summary>
    /// Gets the swarm that submits more concurrent operations than the coordinators and gateways admit.
    /// </summary>
    public static Swarm Overload { get; } =
        new("admission-limits", (options, r) =>
            options with
            {
                MeanCallIntervalMs = r.Pick(1, 3),
                Operations = 20 + r.Next(30),
                Proposer = options.Proposer with { MaxInFlightCalls = 2 + r.Next(8), MaxBatches = r.Pick(1, 2, int.MaxValue) },
                Gateway = options.Gateway with { MaxPending = 2 + r.Next(6) },
            }
        );

    /// <summary>Gets the swarm that produces long histories of 60 to 119 operations.</summary>
    public static Swarm LongHistories { get; } =
        new("long-histories", (options, r) =>
            options with
            {
                Operations = 60 + r.Next(60),
                MeanCallIntervalMs = r.Pick(20, 60),
                Keys = r.Pick(2, 3),
                ResubmitRate = 0,
                MeanTimeoutMs = 0,
                MaxDelayMs = r.Pick(2, 10),
                LossRate = r.Pick(0, 0.02),
                ExtraDelayRate = 0.02,
                MaxExtraDelayMs = 300,
                MeanFaultIntervalMs = 300,
            }
        );

    /// <summary>
    /// Gets the swarm in which values expire within a few calls, while ownership changes between nodes with
    /// skewed clocks.
    /// </summary>
    public static Swarm Expiring { get; } =
        new("expiration", (options, r) =>
            StaleOwners.Focus(options, r) with
            {
                Weights = [6, 1, 1, 1, 1, 1, 1, 2],
                ExpirationRate = 0.4,
                MaxTimeToLiveMs = 100,
                MaxClockSkewMs = 50,
                MaxSyncTimeMs = 0,
            }
        );

    /// <summary>Gets the swarm in which one node starts with a wrong clock, and that clock steps while values expire.</summary>
    public static Swarm WrongClock { get; } =
        new("wrong-clock", (options, r) =>
            Expiring.Focus(options, r) with
            {
                Faults = Faults.StepClock | Faults.Crash | Faults.Partition | Faults.CutLinks | Faults.Pause | Faults.Heal,
                MaxTimeToLiveMs = r.Pick(100, 400),
                MaxClockSkewMs = r.Pick(0, 20),
                NodeWithWrongClock = r.Pick(0, 0, 1, 2),
            }
        );

    /// <summary>Gets the swarm in which nodes are demoted at random, and disagree about which ones are.</summary>
    public static Swarm Demoting { get; } =
        new("demotion", (options, r) =>
            StaleOwners.Focus(options, r) with
            {
                Faults = Faults.WrongReachability | Faults.Heal | r.Pick(Faults.Heal, Faults.CutLinks, Faults.Crash),
                InjectsSuspicions = true,
                InjectsDemotions = true,
            }
        );

    /// <summary>Gets the swarm in which nodes hand over their shards and stop, as in a rolling restart.</summary>
    public static Swarm Stopping { get; } =
        new("planned-stops", (options, r) =>
            Demoting.Focus(options, r) with
            {
                Faults =
                    Faults.PlannedStop
                    | Faults.Heal
                    | r.Pick(Faults.Heal, Faults.CutLinks, Faults.WrongReachability, Faults.Pause),
            }
        );

    /// <summary>Gets the swarm in which so many increments overlap with takeovers that their entries are evicted.</summary>
    public static Swarm HotKey { get; } =
        new("hot-key", (options, r) =>
            Demoting.Focus(options, r) with
            {
                Operations = 24,
                MeanCallIntervalMs = 5,
                MeanFaultIntervalMs = 40,
                Weights = [1, 0, 0, 0, 0, 0, 0, 8],
                ExpirationRate = 0,
                InjectsDemotions = r.OneIn(2),
                Proposer = options.Proposer with { MaxCachedKeys = 1000, BlindWriteDelayMs = 500 },
            }
        );

    /// <summary>
    /// Gets the swarm of read-modify-write operations, whose values reveal any request that was applied
    /// twice.
    /// </summary>
    public static Swarm Updating { get; } = new("read-modify-write", (options, r) =>
        {
            var appends = r.OneIn(2);
            return StaleOwners.Focus(options, r) with
            {
                // Runs that use appends get no increments (the last weight), because appends can make a value too long to parse.
                Weights = [4, 1, 1, 1, 0, 1, 1, appends ? 0 : 1],
                ExpirationRate = 0,
                UpdateRate = 0.5,
                UsesByteUpdates = appends,
            };
        });

    /// <summary>
    /// Gets the fault-free swarm, in which every call must complete within a few round trips.
    /// </summary>
    /// <remarks>Delivery is FIFO, because a batch that is overtaken by a later batch would be discarded.</remarks>
    public static Swarm Healthy { get; } =
        new("healthy", (options, r) =>
            options with
            {
                FaultFreeLatencyLimitMs = 60,
                Fifo = true,
                Weights = [3, 3, 1, 3, 1, 1, 1, 1],
                EndpointAffinity = r.Pick(0, 0.9),
                Operations = 30,
                MeanCallIntervalMs = r.Pick(1, 5, 20),
                MeanTimeoutMs = 0,
                ResubmitRate = 0,
                MaxLocalDelayMs = 0,
                MaxFlushDelayMs = 0,
                MaxSyncTimeMs = 0,
                TickIntervalMs = 5,
                AntiEntropyIntervalMs = r.Pick(0, 60),
                Faults = 0,
                MeanFaultIntervalMs = 0,
                Proposer = options.Proposer with
                {
                    MaxBatches = r.Pick(1, 2, int.MaxValue),
                    RetransmitAfterMs = 100,
                    ReadQuorumTimeoutMs = 5,
                },
                Gateway = options.Gateway with { MaxBatches = r.Pick(1, 2, int.MaxValue), AttemptTimeoutMs = 150 },
            }
        );

    /// <summary>Gets the swarm that changes members and votes while other faults occur.</summary>
    /// <remarks>
    /// Idle periods are kept short, because nodes generate events continuously during a membership change. Gateways get a grace
    /// period, because the cluster briefly has no quorum while a new configuration propagates.
    /// </remarks>
    public static Swarm MembershipChanges { get; } =
        new("reconfiguration", (options, r) =>
            options with
            {
                AllowsReconfiguration = true,
                MaxExtraDelayMs = Math.Min(options.MaxExtraDelayMs, 3000),
                Gateway = options.Gateway with { QuorumGraceMs = 5000 },
                RecoversLostState = true,
                Operations = 14 + r.Next(20),
                MeanCallIntervalMs = r.Pick(20, 60, 120),
                AntiEntropyIntervalMs = r.Pick(0, 100),
                Faults = Faults.ChangeMembers | Faults.Heal | (options.Faults & ReconfigurationFaults),
                MeanFaultIntervalMs = r.Pick(30, 100),
            }
        );

    /// <summary>
    /// Gets the swarm that combines membership changes with long runs and frequent partitions, so that votes change several
    /// times while some members are unreachable.
    /// </summary>
    public static Swarm VoteChanges { get; } =
        new("vote-changes", (options, r) =>
            MembershipChanges.Focus(options, r) with
            {
                Votes = [2, 1, 1, 1],
                Keys = 1 + r.Next(2),
                Shards = 1,
                Operations = 20 + r.Next(30),
                MeanCallIntervalMs = r.Pick(60, 200),
                AntiEntropyIntervalMs = r.Pick(0, 30),
                MaxSyncTimeMs = 0,
                Faults =
                    Faults.ChangeMembers
                    | Faults.Heal
                    | Faults.Partition
                    | Faults.UndetectedLinkFailure
                    | (options.Faults & Faults.LoseState),
                MeanFaultIntervalMs = r.Pick(60, 150),
            }
        );

    /// <summary>
    /// Gets the swarm in which shard ownership changes while leases are active. Former owners keep writing,
    /// and owners evict idle keys from their caches.
    /// </summary>
    public static Swarm Leasing { get; } =
        new("leases", (options, r) =>
            StaleOwners.Focus(options, r) with
            {
                Keys = r.Pick(4, 8),
                Operations = 120,
                MeanCallIntervalMs = 15,
                EndpointAffinity = 0,
                Weights = [1, 0, 0, 0, 0, 0, 0, 0],
                LeaseRate = r.Pick(0.1, 0.2),
                UsesLockKeys = true,
                ExpirationRate = 0,
                ResubmitRate = 0,
                MeanTimeoutMs = 100,
                MaxDelayMs = r.Pick(2, 10),
                MaxTimeToLiveMs = r.Pick(400, 800),
                MaxExtraDelayMs = Math.Min(options.MaxExtraDelayMs, 300),
                AntiEntropyIntervalMs = 40,
                MeanDetectionDelayMs = 10,
                Faults = Faults.IsolateOwner | Faults.Heal,
                MeanFaultIntervalMs = r.Pick(150, 300),
                Proposer = options.Proposer with
                {
                    MaxCachedKeys = r.Pick(0, 0, 1),
                    BlindWriteDelayMs = 0,
                    MaxBatches = int.MaxValue,
                },
            }
        );

    /// <summary>Gets the swarm in which shard ownership changes while values have sliding expirations.</summary>
    public static Swarm Sliding { get; } =
        new("sliding", (options, r) => Leasing.Focus(options, r) with { UsesLockKeys = false });

    private const Faults ReconfigurationFaults =
        Faults.CutLinks | Faults.Partition | Faults.Crash | Faults.LoseState | Faults.UndetectedLinkFailure | Faults.Pause;

    public static IReadOnlyList<Swarm> WithoutRangeReads { get; } =
    [
        Broad,
        StaleOwners,
        GatewayEviction,
        LargeValues,
        Voting,
        AntiEntropyRepair,
        Recovering,
        Deleting,
        Crashing,
        ReadingUnsynced,
        FullDisks,
        CorruptStores,
        Restoring,
        ProcessPauses,
        Overload,
        LongHistories,
        Expiring,
        Updating,
        Healthy,
        MembershipChanges,
        VoteChanges,
        WatchSwarms.Watching,
        WatchSwarms.Overflowing,
        WatchSwarms.Stalling,
        WatchSwarms.Resuming,
        WatchSwarms.WatchingMembershipChanges,
        Leasing,
    ];

    /// <summary>Gets the swarms of the basic protocol, which have one cell and no transactions.</summary>
    public static IReadOnlyList<Swarm> Basic { get; } =
    [
        .. WithoutRangeReads,
        RangeSwarms.AllFaults,
        RangeSwarms.DivergentSlices,
        RangeSwarms.Expiring,
        OverloadSwarms.AllFaults,
        OverloadSwarms.Eviction,
        Streaming,
        WrongClock,
        Demoting,
        Stopping,
        HotKey,
        Restarting,
    ];

    /// <summary>Gets every swarm.</summary>
    public static IReadOnlyList<Swarm> All =>
        [
            .. Basic,
            WatchSwarms.ResumingAfterRestarts,
            WatchSwarms.Expiring,
            Sliding,
            .. TransactionSwarms.All,
            .. GroupSwarms.All,
            .. TreeSwarms.All,
            .. OutageSwarms.All,
            .. MoveSwarms.All,
            .. BackupSwarms.All,
            .. CellLogSwarms.All,
            .. LateWriteSwarms.All,
            .. SnapshotSwarms.All,
            .. DeletionSwarms.All,
        ];

    /// <summary>Returns the swarm that a seed uses by default. Consecutive seeds cycle through all swarms.</summary>
    public static Swarm ForSeed(ulong seed) => All[(int)(seed % (ulong)All.Count)];

    public static Swarm GetByName(string name) =>
        All.FirstOrDefault(s => s.Name == name)
        ?? throw new ArgumentException($"Unknown swarm '{name}'. Valid names: {string.Join(", ", All.Select(s => s.Name))}.");

    public static SimOptions WithContention(SimOptions options) =>
        options with
        {
            Keys = 1,
            Shards = 1,
            Operations = 14,
            MeanCallIntervalMs = 20,
            Clients = 2,
            Gateway = options.Gateway with { AttemptTimeoutMs = 40 },
            MeanFaultIntervalMs = 100,
        };
}
