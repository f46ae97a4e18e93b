// Swarm.cs - kinds of worlds, each made for one mechanism: where everything may happen, little of it happens often enough to
// matter (swarm testing, Groce et al. 2012). Half of all seeds play broad worlds, the others take turns in these.
//
// A swarm replaces a part of what was drawn; the rest stays as it came. Planted bugs name the swarm that suits them (Traps.cs).
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

/// <summary>A kind of worlds.</summary>
/// <param name="Name">For scripts/sim.sh --swarm.</param>
/// <param name="Focus">What it makes of a world that was drawn.</param>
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

    /// <summary>All kinds of faults, each in some runs.</summary>
    public static Swarm Broad { get; } = new("broad", (drawn, _) => drawn);

    /// <summary>One busy key, owners that are cut off without noticing, gateways that lose patience.</summary>
    public static Swarm Deceived { get; } =
        new("deceived", (drawn, _) =>
            Busy(drawn) with
            {
                Duplicates = 0.1,
                Faults = Faults.QuietCut | Faults.Heal | Faults.WrongReachability,
            }
        );

    /// <summary>Coordinators remember one gateway, so they forget the order of all others.</summary>
    public static Swarm Forgetful { get; } = new("forgetful", (drawn, r) => Deceived.Focus(drawn, r) with { MaxGateways = 1 });

    public static Swarm Withholding { get; } =
        new("withholding", (drawn, r) => Deceived.Focus(drawn, r) with { LargeAbove = r.Pick(-1, 4) });

    /// <summary>Groups of other sizes, and members with other votes.</summary>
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
    /// Writes that a minority took are heard of in exchanges; owners keep nothing in mind, so they look up everything.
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

    /// <summary>Memories are lost and taken over from others while owners change.</summary>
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

    /// <summary>Tombstones are dropped, late packets come, members forget.</summary>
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

    /// <summary>Syncs take long, and crashes come before their end.</summary>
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

    /// <summary>The same with owners cut off: a get by Reads sees what two replicas have written, and both forget it.</summary>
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

    /// <summary>Disks fill up and have room again; what is full takes no new values, what is exhausted nothing.</summary>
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

    /// <summary>Stores are found damaged under a coordinator that goes on owning shards.</summary>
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

    /// <summary>Backups are restored: some gateways ask for versions far above all others'.</summary>
    public static Swarm Restoring { get; } =
        new("restoring", (drawn, r) =>
            drawn with
            {
                Faults = Faults.Restore | Faults.Heal | (drawn.Faults & (Faults.QuietCut | Faults.LoseMemory | Faults.Crash)),
                FaultEvery = r.Pick(50, 150),
            }
        );

    /// <summary>
    /// Processes stand still, and nodes start again: what they held is taken anew, above what their replicas have promised.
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

    /// <summary>More is asked than fits.</summary>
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

    /// <summary>Histories that are long.</summary>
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

    /// <summary>Values live as long as a few calls; owners change, and their clocks differ.</summary>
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

    /// <summary>Values are computed on what is there; a request that is done twice shows in them.</summary>
    public static Swarm Updating { get; } = new("updating", (drawn, r) =>
        {
            var appends = r.OneIn(2);
            return Deceived.Focus(drawn, r) with
            {
                Weights = [4, 1, 1, 1, 0, 1, 1, appends ? 0 : 1], // what bytes were put into may be too long for a number
                Expiring = 0,
                Updating = 0.5,
                Appending = appends,
            };
        });

    /// <summary>Nothing goes wrong: every call ends within a few times the way there and back.</summary>
    public static Swarm Healthy { get; } =
        new("healthy", (drawn, r) =>
            drawn with
            {
                HealthyMs = 60,
                Fifo = true, // else a batch may overtake the one before it, which is lost then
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

    /// <summary>Members are replaced, added and removed, and votes move, while all else goes wrong.</summary>
    /// <remarks>
    /// Nodes work all the time while a change is under way, so silences are short. While an epoch spreads no quorum is of one
    /// epoch, for a moment: gateways wait, unless they are told not to.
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

    /// <summary>As <see cref="Changing"/>, but nothing is lost, so that votes move far while some members are away.</summary>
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

    /// <summary>Somebody watches all keys while nodes die, links are cut and owners change.</summary>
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
    /// Uses tiny change logs with one entry per page, so that the logs overflow whenever a watcher lags. Half of the runs inject
    /// no faults and use slow syncs under a steady load, which makes the logs overflow one after another.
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

    /// <summary>A node stalls for many seconds while a watcher follows keys that are rarely written.</summary>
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

    /// <summary>A watcher follows all keys while members are replaced and votes move.</summary>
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
    /// Tests leases that outlast a takeover, while deposed owners keep writing and owners evict every idle key.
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

    /// <summary>The kind of world that a seed plays.</summary>
    public static Swarm Of(ulong seed) => seed % 2 == 0 ? Broad : All[(int)(seed / 2 % (ulong)All.Count)];

    public static Swarm Named(string name) =>
        All.FirstOrDefault(s => s.Name == name)
        ?? throw new ArgumentException($"There is no swarm '{name}'; there are {string.Join(", ", All.Select(s => s.Name))}.");

    /// <summary>A world of this kind; in one of four swarms' worlds also the votes are others.</summary>
    public SimOptions Of(SimOptions drawn, ulong seed)
    {
        var random = new SimRandom(seed ^ OwnSeed);
        var focused = Focus(drawn, random);
        if (this != Broad && random.OneIn(4))
            focused = focused with { Votes = random.Pick(OtherVotes) };
        // Where fewer gateways are remembered than ask at a time, some may be forgotten between two attempts, over and over.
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
