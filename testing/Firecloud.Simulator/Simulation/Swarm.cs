// Defines swarms, which are families of run configurations that each stress one mechanism. If every fault is enabled, no single
// combination occurs often enough to expose bugs (swarm testing, Groce et al. 2012). Half of all seeds use the broad swarm, and
// the others rotate through all swarms.
//
// A swarm overrides some of the randomly generated options and keeps the rest. Each mutant specifies the swarm that is most
// likely to detect it.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

/// <summary>A family of run configurations that stresses one mechanism of the protocol.</summary>
/// <param name="Name">The name that selects the swarm in <c>scripts/sim.sh --swarm</c>.</param>
/// <param name="Focus">A function that adapts a randomly generated run configuration to this swarm.</param>
internal sealed record Swarm(string Name, Func<SimOptions, SimRandom, SimOptions> Focus)
{
    private const ulong OwnSeed = 0x5A12;

    private static readonly int[][] OtherVotes =
    [
        [1, 1, 1],
        [2, 1, 1],
        [1, 1, 1, 1],
        [2, 1, 1, 1, 0],
        [1, 1, 1, 1, 1],
        [2, 2, 1, 1, 1],
        [3, 1, 1, 1, 1],
        [2, 1, 1, 1, 1, 1],
        [1, 1, 1, 1, 1, 1, 1],
        [2, 1, 1, 1, 1, 1, 1, 1],
        [1, 1, 1, 1, 1, 1, 1, 1],
    ];

    /// <summary>
    /// Gets the swarm that leaves the generated configuration unchanged, so that each basic kind of fault occurs in some runs.
    /// </summary>
    public static Swarm Broad { get; } = new("broad", (drawn, _) => drawn);

    /// <summary>
    /// Gets the swarm with one contended key, shard owners that are partitioned without detecting it, and short gateway timeouts.
    /// </summary>
    public static Swarm Deceived { get; } =
        new("deceived", (drawn, _) =>
            Busy(drawn) with
            {
                Duplicates = 0.1,
                Faults = Faults.QuietCut | Faults.Heal | Faults.WrongReachability,
            }
        );

    /// <summary>
    /// Gets the swarm in which each coordinator tracks only one gateway, so that gateways are constantly evicted.
    /// </summary>
    public static Swarm Forgetful { get; } = new("forgetful", (drawn, r) => Deceived.Focus(drawn, r) with { MaxGateways = 1 });

    public static Swarm Withholding { get; } =
        new("withholding", (drawn, r) => Deceived.Focus(drawn, r) with { LargeAbove = r.Pick(-1, 4) });

    /// <summary>Gets the swarm that varies the cluster size and the distribution of votes.</summary>
    public static Swarm Voting { get; } =
        new("voting", (drawn, r) =>
            drawn with
            {
                Votes = r.Pick(OtherVotes),
                Faults = drawn.Faults | Faults.QuietCut,
                FaultEvery = r.Pick(30, 100),
            }
        );

    /// <summary>
    /// Gets the swarm in which anti-entropy copies writes that only a minority accepted. Owners cache no keys, so they must read
    /// each key from the replicas.
    /// </summary>
    public static Swarm Exchanging { get; } =
        new("exchanging", (drawn, r) =>
            Busy(drawn) with
            {
                CompareEvery = r.Pick(20, 60),
                Loss = r.Pick(0.05, 0.15, 0.3),
                Proposer = drawn.Proposer with { MaxCachedKeys = 0, MaxLingering = 0, BlindAfterMs = 0 },
                Faults = Faults.QuietCut | Faults.Heal | Faults.WrongReachability | Faults.CutLinks,
                FaultEvery = r.Pick(40, 100),
            }
        );

    /// <summary>Gets the swarm in which nodes lose their state and recover while shard ownership changes.</summary>
    public static Swarm Recovering { get; } =
        new("recovering", (drawn, r) =>
            Busy(drawn) with
            {
                Recovers = true,
                CompareEvery = r.Pick(0, 60),
                Faults =
                    Faults.LoseMemory
                    | Faults.Heal
                    | Faults.QuietCut
                    | Faults.WrongReachability
                    | (r.OneIn(2) ? Faults.DamagedStore : 0),
                FaultEvery = r.Pick(30, 60),
            }
        );

    /// <summary>Gets the swarm that combines tombstone purging with delayed packets and state loss.</summary>
    public static Swarm Deleting { get; } =
        new("deleting", (drawn, _) =>
            Busy(drawn) with
            {
                Clients = drawn.Clients,
                Weights = [4, 3, 1, 3, 2, 1, 0, 1],
                CompareEvery = 100,
                Recovers = true,
                Late = 0.1,
                Faults = drawn.Faults | Faults.LoseMemory,
            }
        );

    /// <summary>Gets the swarm with slow disk syncs and frequent crashes, so that nodes crash before a sync completes.</summary>
    public static Swarm Crashing { get; } =
        new("crashing", (drawn, _) =>
            drawn with
            {
                Keys = 1,
                Shards = 1,
                SyncTime = 30,
                Faults = drawn.Faults | Faults.Crash,
                FaultEvery = 30,
            }
        );

    /// <summary>
    /// Gets the swarm that combines slow syncs and crashes with partitioned owners, so that a quorum read can see a write that
    /// its replicas then lose.
    /// </summary>
    public static Swarm ReadingUnsynced { get; } =
        new("unsynced", (drawn, r) =>
            Deceived.Focus(drawn, r) with
            {
                Operations = 30,
                SyncTime = 150,
                Faults = Faults.Crash | Faults.QuietCut | Faults.Heal,
                FaultEvery = 25,
            }
        );

    /// <summary>
    /// Gets the swarm in which disks fill up and regain free space. A full disk rejects new values, and an exhausted disk rejects
    /// all writes.
    /// </summary>
    public static Swarm FullDisks { get; } =
        new("disks", (drawn, r) =>
            drawn with
            {
                Weights = [4, 4, 2, 2, 1, 2, 1, 1],
                Faults = Faults.FullDisk | Faults.Heal | (drawn.Faults & (Faults.CutLinks | Faults.QuietCut | Faults.LoseMemory)),
                FaultEvery = r.Pick(20, 60),
                CompareEvery = r.Pick(0, 60),
            }
        );

    /// <summary>Gets the swarm in which a node's store becomes corrupt while its coordinator continues to own shards.</summary>
    public static Swarm Damaged { get; } =
        new("damaged", (drawn, r) =>
            Busy(drawn) with
            {
                Recovers = true,
                SyncTime = r.Pick(0, 10, 30),
                Faults =
                    Faults.DamagedStore
                    | Faults.Heal
                    | Faults.Crash
                    | (drawn.Faults & (Faults.QuietCut | Faults.Pause | Faults.CutLinks)),
                FaultEvery = r.Pick(30, 60),
            }
        );

    /// <summary>
    /// Gets the swarm that restores backups, so that some gateways require versions far above those of the other gateways.
    /// </summary>
    public static Swarm Restoring { get; } =
        new("restoring", (drawn, r) =>
            drawn with
            {
                Faults = Faults.Restore | Faults.Heal | (drawn.Faults & (Faults.QuietCut | Faults.LoseMemory | Faults.Crash)),
                FaultEvery = r.Pick(50, 150),
            }
        );

    /// <summary>
    /// Gets the swarm with process pauses and restarts, after which a node must reacquire its shards with ballots above the
    /// promised ballots.
    /// </summary>
    public static Swarm Sleeping { get; } =
        new("sleeping", (drawn, r) =>
            Busy(drawn) with
            {
                Clients = r.Pick(0, 2),
                Faults =
                    Faults.Pause | Faults.Heal | (drawn.Faults & (Faults.Crash | Faults.QuietCut | Faults.WrongReachability)),
                FaultEvery = r.Pick(50, 200),
            }
        );

    /// <summary>Gets the swarm that submits more concurrent operations than the coordinators and gateways admit.</summary>
    public static Swarm Crowded { get; } =
        new("crowded", (drawn, r) =>
            drawn with
            {
                CallEvery = r.Pick(1, 3),
                Operations = 20 + r.Next(30),
                Proposer = drawn.Proposer with { MaxRounds = 2 + r.Next(8), MaxBatches = r.Pick(1, 2, int.MaxValue) },
                Gateway = drawn.Gateway with { MaxPending = 2 + r.Next(6) },
            }
        );

    /// <summary>Gets the swarm that produces long histories of 60 to 119 operations.</summary>
    public static Swarm Long { get; } =
        new("long", (drawn, r) =>
            drawn with
            {
                Operations = 60 + r.Next(60),
                CallEvery = r.Pick(20, 60),
                Keys = r.Pick(2, 3),
                Repeats = 0,
                Timeout = 0,
                Delay = r.Pick(2, 10),
                Loss = r.Pick(0, 0.02),
                Late = 0.02,
                LateBy = 300,
                FaultEvery = 300,
            }
        );

    /// <summary>
    /// Gets the swarm in which values expire within a few calls, while ownership changes between nodes with skewed clocks.
    /// </summary>
    public static Swarm Expiring { get; } =
        new("expiring", (drawn, r) =>
            Deceived.Focus(drawn, r) with
            {
                Weights = [6, 1, 1, 1, 1, 1, 1, 2],
                Expiring = 0.4,
                LifeTime = 100,
                ClockSkew = 50,
                SyncTime = 0,
            }
        );

    /// <summary>Gets the swarm of read-modify-write operations, whose values reveal any request that was applied twice.</summary>
    public static Swarm Updating { get; } = new("updating", (drawn, r) =>
        {
            var appends = r.OneIn(2);
            return Deceived.Focus(drawn, r) with
            {
                // Disable increments when appending, because the value can become too long to parse as a number.
                Weights = [4, 1, 1, 1, 0, 1, 1, appends ? 0 : 1],
                Expiring = 0,
                Updating = 0.5,
                Appending = appends,
            };
        });

    /// <summary>Gets the fault-free swarm, in which every call must complete within a few round trips.</summary>
    public static Swarm Healthy { get; } =
        new("healthy", (drawn, r) =>
            drawn with
            {
                HealthyMs = 60,
                // Without FIFO delivery, a batch could overtake the previous batch, which would then be discarded.
                Fifo = true,
                Weights = [3, 3, 1, 3, 1, 1, 1, 1],
                Loyalty = r.Pick(0, 0.9),
                Operations = 30,
                CallEvery = r.Pick(1, 5, 20),
                Timeout = 0,
                Repeats = 0,
                LocalDelay = 0,
                FlushAfter = 0,
                SyncTime = 0,
                TickEvery = 5,
                CompareEvery = r.Pick(0, 60),
                Faults = 0,
                FaultEvery = 0,
                Proposer = drawn.Proposer with
                {
                    MaxBatches = r.Pick(1, 2, int.MaxValue),
                    ResendAfterMs = 100,
                    ReadPatienceMs = 5,
                },
                Gateway = drawn.Gateway with { MaxBatches = r.Pick(1, 2, int.MaxValue), AttemptMs = 150 },
            }
        );

    /// <summary>Gets the swarm that replaces, adds and removes members and moves votes while other faults occur.</summary>
    /// <remarks>
    /// Idle periods are kept short, because nodes generate events continuously during a membership change. Gateways get a grace
    /// period, because no quorum shares one epoch for a moment while a new configuration propagates.
    /// </remarks>
    public static Swarm Changing { get; } =
        new("changing", (drawn, r) =>
            drawn with
            {
                Changes = true,
                LateBy = Math.Min(drawn.LateBy, 3000),
                Gateway = drawn.Gateway with { QuorumGraceMs = 5000 },
                Recovers = true,
                Operations = 14 + r.Next(20),
                CallEvery = r.Pick(20, 60, 120),
                CompareEvery = r.Pick(0, 100),
                Faults = Faults.ChangeMembers | Faults.Heal | (drawn.Faults & WhileChanging),
                FaultEvery = r.Pick(30, 100),
            }
        );

    /// <summary>
    /// Gets a variant of <see cref="Changing"/> with longer runs and frequent partitions, so that votes change several times
    /// while some members are unreachable.
    /// </summary>
    public static Swarm Revoting { get; } =
        new("revoting", (drawn, r) =>
            Changing.Focus(drawn, r) with
            {
                Votes = [2, 1, 1, 1],
                Keys = 1 + r.Next(2),
                Shards = 1,
                Operations = 20 + r.Next(30),
                CallEvery = r.Pick(60, 200),
                CompareEvery = r.Pick(0, 30),
                SyncTime = 0,
                Faults =
                    Faults.ChangeMembers | Faults.Heal | Faults.Partition | Faults.QuietCut | (drawn.Faults & Faults.LoseMemory),
                FaultEvery = r.Pick(60, 150),
            }
        );

    /// <summary>
    /// Gets the swarm in which a client watches all keys while nodes crash, links fail and shard ownership changes.
    /// </summary>
    public static Swarm Watching { get; } =
        new("watching", (drawn, r) =>
            Busy(drawn) with
            {
                Watches = true,
                Keys = 1 + r.Next(3),
                Shards = r.Pick(1, 2),
                Operations = 20 + r.Next(30),
                CallEvery = r.Pick(5, 20, 60),
                Expiring = 0,
                Recovers = true,
                CompareEvery = r.Pick(40, 100),
                LateBy = Math.Min(drawn.LateBy, 1500),
                MaxGateways = 100,
                Faults =
                    Faults.Heal
                    | (r.OneIn(2) ? Faults.CutLinks | Faults.Partition : Faults.QuietCut)
                    | (drawn.Faults & (Faults.Crash | Faults.Pause | Faults.WrongReachability | Faults.SlowNode)),
                FaultEvery = r.Pick(60, 200, 600),
            }
        );

    /// <summary>
    /// Gets the swarm that uses tiny change logs with one entry per page, so that the logs overflow whenever a watcher lags. Half
    /// of the runs inject no faults and use slow syncs under a steady load, which makes the logs overflow one after another.
    /// </summary>
    public static Swarm Overflowing { get; } = new("overflowing", (drawn, r) =>
        {
            var faulty = Watching.Focus(drawn, r) with
            {
                ChangeLog = new ChangeLogLimits(MaxEntries: r.Pick(2, 4, 8), MaxPageBytes: 1, LookBack: 1),
                Keys = 8,
                HotKeyShare = 0.8,
                Weights = [1, 6, 1, 1, 0, 0, 0, 1],
                CallEvery = r.Pick(2, 10, 30),
                CompareEvery = r.Pick(100, 1000),
                // Keep this limit high enough to purge tombstones. Otherwise their periodic rewrites overflow the logs forever.
                Proposer = drawn.Proposer with
                {
                    MaxLingering = 100,
                },
            };
            var steady = faulty with
            {
                ChangeLog = faulty.ChangeLog with { MaxEntries = r.Pick(16, 32) },
                Weights = [0, 1, 0, 0, 0, 0, 0, 0],
                Operations = 40 + r.Next(40),
                CallEvery = 25,
                Delay = 2,
                SyncTime = r.Pick(100, 150),
                Loss = 0,
                Late = 0,
                LateBy = 1,
                Duplicates = 0,
                Repeats = 0,
                Gateway = drawn.Gateway with { AttemptMs = 400 },
                FaultEvery = 0,
            };
            return r.OneIn(2) ? faulty : steady;
        });

    /// <summary>
    /// Gets the swarm in which a node stalls for many seconds while a client watches keys that are rarely written.
    /// </summary>
    public static Swarm Stalling { get; } =
        new("stalling", (drawn, r) =>
            Watching.Focus(drawn, r) with
            {
                Keys = r.Pick(4, 8),
                Shards = 8,
                Operations = 3 + r.Next(8),
                Weights = [0, 6, 1, 1, 0, 0, 0, 1],
                CallEvery = r.Pick(60, 200),
                Clients = r.Pick(0, 0, 1),
                Timeout = r.Pick(0, 20, 20),
                Gateway = drawn.Gateway with { AttemptMs = 400 },
                Fifo = false,
                TickEvery = 50,
                CompareEvery = r.Pick(1000, 20_000),
                Faults = Faults.Stall | (r.OneIn(4) ? drawn.Faults & (Faults.Crash | Faults.Pause) : 0),
                FaultEvery = 200,
            }
        );

    /// <summary>Gets the swarm in which a client watches all keys while members are replaced and votes move.</summary>
    public static Swarm WatchingChanges { get; } =
        new("watchchanging", (drawn, r) =>
            Changing.Focus(drawn, r) with
            {
                Watches = true,
                Expiring = 0,
                CompareEvery = 100,
                MaxGateways = 100,
                ChangeLog = r.OneIn(2) ? new ChangeLogLimits() : new ChangeLogLimits(MaxEntries: 8, MaxPageBytes: 1, LookBack: 1),
            }
        );

    /// <summary>
    /// Gets the swarm that tests leases that outlast a takeover, while deposed owners keep writing and owners evict every idle
    /// key.
    /// </summary>
    public static Swarm Leasing { get; } =
        new("leasing", (drawn, r) =>
            Deceived.Focus(drawn, r) with
            {
                Keys = r.Pick(4, 8),
                Operations = 120,
                CallEvery = 15,
                Loyalty = 0,
                Weights = [1, 0, 0, 0, 0, 0, 0, 0],
                Leasing = r.Pick(0.1, 0.2),
                Expiring = 0,
                Repeats = 0,
                Timeout = 100,
                Delay = r.Pick(2, 10),
                LifeTime = r.Pick(400, 800),
                LateBy = Math.Min(drawn.LateBy, 300),
                CompareEvery = 40,
                DetectAfter = 10,
                Faults = Faults.IsolateOwner | Faults.Heal,
                FaultEvery = r.Pick(150, 300),
                Proposer = drawn.Proposer with { MaxCachedKeys = r.Pick(0, 0, 1), BlindAfterMs = 0, MaxBatches = int.MaxValue },
            }
        );

    private const Faults WhileChanging =
        Faults.CutLinks | Faults.Partition | Faults.Crash | Faults.LoseMemory | Faults.QuietCut | Faults.Pause;

    public static IReadOnlyList<Swarm> All { get; } =
    [
        Broad,
        Deceived,
        Forgetful,
        Withholding,
        Voting,
        Exchanging,
        Recovering,
        Deleting,
        Crashing,
        ReadingUnsynced,
        FullDisks,
        Damaged,
        Restoring,
        Sleeping,
        Crowded,
        Long,
        Expiring,
        Updating,
        Healthy,
        Changing,
        Revoting,
        Watching,
        Overflowing,
        Stalling,
        WatchingChanges,
        Leasing,
    ];

    /// <summary>Returns the swarm that a seed uses by default.</summary>
    public static Swarm Of(ulong seed) => seed % 2 == 0 ? Broad : All[(int)(seed / 2 % (ulong)All.Count)];

    public static Swarm Named(string name) =>
        All.FirstOrDefault(s => s.Name == name)
        ?? throw new ArgumentException($"Unknown swarm '{name}'. Valid names: {string.Join(", ", All.Select(s => s.Name))}.");

    /// <summary>
    /// Adapts a generated run configuration to this swarm. Except in the broad swarm, one in four runs also gets a different
    /// distribution of votes.
    /// </summary>
    public SimOptions Of(SimOptions drawn, ulong seed)
    {
        var random = new SimRandom(seed ^ OwnSeed);
        var focused = Focus(drawn, random);
        if (this != Broad && random.OneIn(4))
            focused = focused with { Votes = random.Pick(OtherVotes) };
        // Raise the gateway limit to at least the number of nodes plus one. With a lower limit, a gateway could be evicted
        // between every two attempts and never make progress.
        return this == Forgetful
            ? focused
            : focused with
            {
                MaxGateways = Math.Max(focused.MaxGateways, focused.Votes.Length + 1),
            };
    }

    private static SimOptions Busy(SimOptions drawn) =>
        drawn with
        {
            Keys = 1,
            Shards = 1,
            Operations = 14,
            CallEvery = 20,
            Clients = 2,
            Gateway = drawn.Gateway with { AttemptMs = 40 },
            FaultEvery = 100,
        };
}
