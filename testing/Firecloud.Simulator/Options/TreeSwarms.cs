using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Options;

/// <summary>The part of <see cref="SimOptions"/> that configures collections that are stored as B-trees.</summary>
/// <param name="Type">The type of the collections.</param>
/// <param name="Limits">The size limits, which determine the size of a B-tree page.</param>
/// <param name="CachesPages">True if the nodes cache B-tree pages.</param>
/// <param name="CollectorRate">
/// The probability that a client call or a B-tree page write triggers garbage collection of unused pages.
/// </param>
/// <param name="BackupRate">The probability that a backup or a restore starts together with a client call.</param>
internal sealed record TreeOptions(ValueKind Type, SizeLimits Limits, bool CachesPages, double CollectorRate, double BackupRate);

/// <summary>Defines the swarms (simulation profiles) that test B-tree collections.</summary>
internal static class TreeSwarms
{
    /// <summary>
    /// Gets the swarm that adds collections with tiny B-tree pages to another swarm, to test them under every kind of fault.
    /// </summary>
    public static Swarm AllFaults { get; } = Create("trees", backupRate: 0.1, (options, r) =>
        {
            var focused = GroupSwarms.AllFaults.Focus(options, r);
            return focused with
            {
                Operations = 6 + r.Next(6),
                MeanCallIntervalMs = 150,
                MeanFaultIntervalMs = 2 * focused.MeanFaultIntervalMs,
                MaxDelayMs = Math.Min(focused.MaxDelayMs, 10),
            };
        });

    /// <summary>Gets the swarm in which readers, writers and garbage collectors stall and overtake each other.</summary>
    public static Swarm Races { get; } = Create("tree-races", backupRate: 0, CreateRaces);

    /// <summary>
    /// Gets the swarm in which backups and restores race with B-tree garbage collection, and can lose their entries in the list
    /// of running backups.
    /// </summary>
    public static Swarm Backups { get; } = Create("tree-backups", backupRate: 0.15, CreateRaces);

    /// <summary>
    /// Gets the swarm in which B-trees move between cells while they are being written, garbage-collected and backed up.
    /// </summary>
    public static Swarm Moves { get; } = Create("move-trees", backupRate: 0.1, (options, r) =>
        {
            var focused = GroupSwarms.Moves.Focus(options, r);
            return focused with
            {
                Operations = 8,
                MeanCallIntervalMs = 100,
                MeanFaultIntervalMs = 3 * focused.MeanFaultIntervalMs,
                Cells = focused.Cells! with { MeanCommandIntervalMs = 200 },
            };
        });

    public static IReadOnlyList<Swarm> All { get; } = [AllFaults, Races, Backups, Moves];

    private static Swarm Create(string name, double backupRate, Func<SimOptions, SimRandom, SimOptions> focus) =>
        new(name, (options, r) => WithTrees(focus(options, r), r, backupRate)) { VariesVotes = false };

    // Inject faults only into the code that runs B-tree operations, so that most operations get far enough to reach a rare race.
    private static SimOptions CreateRaces(SimOptions options, SimRandom r) =>
        options.WithDefaultScenario() with
        {
            Votes = [1, 1, 1],
            Operations = 24,
            Weights = [1, 0, 0, 0, 0, 0, 0, 0],
            MeanCallIntervalMs = r.Pick(40, 80),
            MaxDelayMs = 2,
            MaxExtraDelayMs = 100,
            AnnounceIntervalMs = 50,
            PipelineRate = 0.8,
            ScriptRate = 0.1,
            LockTimeoutMs = 40,
            Proposer = options.Proposer,
        };

    public static SimOptions WithTrees(SimOptions options, SimRandom r, double backupRate)
    {
        var type = r.Pick(ValueKind.List, ValueKind.List, ValueKind.Hash, ValueKind.Set, ValueKind.SortedSet);
        var limits = new SizeLimits(MaxKeyBytes: 100, MaxValueBytes: r.Pick(128, 128, 256));
        return options with
        {
            Trees = new TreeOptions(type, limits, CachesPages: r.OneIn(3), CollectorRate: r.Pick(0.3, 0.8), backupRate),
            TransactionStopRate = r.Pick(0, 0.002, 0.01),
            GroupTimeoutMs = r.Pick(300, 2000, 2000),
            RangeReadRate = 0,
            FaultFreeLatencyLimitMs = 0,
            // A B-tree operation can send hundreds of requests together, which would time out if they ran one at a time.
            Proposer = options.Proposer with
            {
                MaxValueBytes = limits.MaxValueBytes,
                MaxInFlightCalls = Math.Max(options.Proposer.MaxInFlightCalls, 16),
            },
            Gateway = options.Gateway with { MaxPending = 1000, WindowBytes = Math.Max(options.Gateway.WindowBytes, 8 << 10) },
        };
    }
}
