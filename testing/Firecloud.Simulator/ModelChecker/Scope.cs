using System.Globalization;

namespace Firecloud.Simulator.ModelChecker;

/// <summary>
/// A ballot in the model. Model states refer to a ballot by its one-based index in <see cref="Scope.Ballots"/>.
/// </summary>
internal readonly record struct ModelBallot(int Epoch, int Round, int Node, int Boot);

/// <summary>
/// The bounds of a model-checking run, such as the numbers of replicas, coordinators, ballots and calls, parsed from command-line
/// options.
/// </summary>
internal sealed class Scope
{
    /// <summary>The maximum size of a model. Larger values do not fit into the bit fields of a model state.</summary>
    private const int MaxMembers = 4,
        MaxCalls = 7,
        MaxTotalAttempts = 12,
        MaxBallots = 31,
        MaxTotalAttemptsWithStateLoss = 8,
        MaxReads = 4;

    public const string Help = """
          --calls p,x,g    client calls, each executed once at any time: p put, d delete, x get-and-put, e get-and-delete, c2 compare-and-set
                           from value 2 (0 means absent), g get through the owner, r quorum read. Call n writes value n. x@1 is sent to
                           coordinator 1 (default: any); g:1 starts after call 1 completes; x! is never retried
          --votes 1,1,1    the votes of each replica       --coordinators 2    --rounds 2     ballot rounds per coordinator
          --changes +1,-0  membership changes, one per epoch: +1 adds a vote to slot 1, -0 removes one from slot 0, 2=3 assigns slot 2 to replica 3
          --attempts 1     attempts per call               --dedup-entries 2            deduplication entries per record (1 or 2), used with retries
          --state-losses 0      the maximum number of times that a replica loses its state
          --restarts 0     the maximum number of coordinator restarts          --boot-ids 1      boot IDs per coordinator; each restart uses one
          --rewrites 1    the maximum number of times that an owner is asked to rewrite the key (requires --with purge)
          --with a,b       optional features. repair: anti-entropy and read repair. cache: owners cache the key while it is idle.
                           evict: as cache, with eviction at any time. purge: owners purge tombstones and rewrite old ones. purge-other: a tombstone
                           of another key in the shard is purged. reorder: attempts can be reordered. version-checks: also check that returned versions
                           never decrease in real time and that a Prepare finds every chosen version of a lower ballot.
                           stream: a streamed repair stores decided values as accepted
        """;

    private static readonly string[] OptionNames =
    [
        "calls",
        "votes",
        "changes",
        "coordinators",
        "rounds",
        "attempts",
        "dedup-entries",
        "state-losses",
        "restarts",
        "boot-ids",
        "rewrites",
        "with",
    ];

    private static readonly string[] Features =
    [
        "repair",
        "stream",
        "cache",
        "evict",
        "purge",
        "purge-other",
        "reorder",
        "version-checks",
    ];

    private readonly Dictionary<string, string> _values = [];

    /// <summary>Parses the bounds of a model from <c>--name value</c> pairs, which <see cref="Help"/> describes.</summary>
    /// <exception cref="ArgumentException">An option is unknown, or its value is missing, invalid or too large.</exception>
    public Scope(string flags)
    {
        Flags = flags;
        var words = flags.Split(' ', StringSplitOptions.RemoveEmptyEntries);
        for (var k = 0; k < words.Length; k += 2)
        {
            if (!words[k].StartsWith("--", StringComparison.Ordinal) || !OptionNames.Contains(words[k][2..]))
                throw new ArgumentException(
                    $"'{words[k]}' is not a scope option. Valid options: --{string.Join(", --", OptionNames)}."
                );
            if (k + 1 == words.Length)
                throw new ArgumentException($"Option {words[k]} requires a value.");
            if (!_values.TryAdd(words[k][2..], words[k + 1]))
                throw new ArgumentException($"Option {words[k]} is specified more than once.");
        }
        int[] votes = [.. GetOption("votes", "1,1,1").Split(',').Select(v => Parse("votes", v, 0, 9))];
        var configurations = new List<Configuration> { new([.. Enumerable.Range(0, votes.Length)], votes) };
        foreach (var change in GetOption("changes", "").Split(',', StringSplitOptions.RemoveEmptyEntries))
            configurations.Add(configurations[^1].WithChange(change));
        Configurations = configurations;
        Members = configurations.Max(c => c.Members.Max()) + 1;
        Calls = [.. GetOption("calls", "p,x,g").Split(',').Select(Call.Parse)];
        Coordinators = GetIntOption("coordinators", 2, 1, 4);
        var (rounds, boots) = (GetIntOption("rounds", 2, 1, MaxBallots), GetIntOption("boot-ids", 1, 1, MaxBallots));
        Boots = boots;
        Attempts = GetIntOption("attempts", 1, 1, 4);
        DedupCapacity = Attempts > 1 ? GetIntOption("dedup-entries", 2, 1, 2) : 0;
        MaxStateLosses = GetIntOption("state-losses", 0, 0, 3);
        MaxRestarts = GetIntOption("restarts", 0, 0, MaxBallots);
        MaxRewrites = GetIntOption("rewrites", 1, 0, 9);
        var with = GetOption("with", "").Split(',', StringSplitOptions.RemoveEmptyEntries);
        if (with.Except(Features).FirstOrDefault() is { } unknown)
            throw new ArgumentException(
                $"'{unknown}' is not a valid feature for --with. Valid features: {string.Join(", ", Features)}."
            );
        (HasAntiEntropy, EvictsKey, PurgesTombstones, PurgesOtherKey) = (
            with.Contains("repair"),
            with.Contains("evict"),
            with.Contains("purge"),
            with.Contains("purge-other")
        );
        (CachesIdleKey, ReordersAttempts, ChecksVersionOrder) = (
            EvictsKey || with.Contains("cache"),
            with.Contains("reorder"),
            with.Contains("version-checks")
        );
        StreamsRepairs = with.Contains("stream");
        // Ballots are listed in ascending order (by epoch, round, node and boot ID), so that comparing indexes compares ballots.
        Ballots =
        [
            default,
            .. from epoch in Enumerable.Range(0, Configurations.Count)
            from round in Enumerable.Range(1, rounds)
            from node in Enumerable.Range(0, Coordinators)
            from boot in Enumerable.Range(0, boots)
            select new ModelBallot(epoch, round, node, boot),
        ];
        Check(Members <= MaxMembers, $"at most {MaxMembers} replicas are supported");
        if (Configurations.Any(c => c.Votes.Sum() == 0 || c.Members.Distinct().Count() < c.Members.Count))
            throw new ArgumentException("Every epoch must have at least one vote and a different replica in each member slot.");
        Check(Calls.Count <= MaxCalls, $"at most {MaxCalls} calls are supported");
        var maxTotalAttempts = CanLoseState ? MaxTotalAttemptsWithStateLoss : MaxTotalAttempts;
        Check(TotalAttempts <= maxTotalAttempts, $"at most {maxTotalAttempts} attempts are supported across all calls");
        Check(
            Ballots.Count <= MaxBallots + 1,
            $"at most {MaxBallots} ballots (epochs * coordinators * rounds * boots) are supported"
        );
        Check(
            Calls.Skip(MaxReads).All(c => c.Kind != CallKind.QuorumRead),
            $"only the first {MaxReads} calls can be quorum reads (r)"
        );
        Check(
            Calls.All(c => c.PrecedingCall < Calls.Count && c.Coordinator < Coordinators),
            "a call refers to a coordinator or a preceding call that does not exist"
        );
        if (Enumerable.Range(0, Calls.Count).Any(HasCircularDependency))
            throw new ArgumentException("The calls have a circular dependency, so some of them can never start.");

        static void Check(bool fits, string bound)
        {
            if (!fits)
                throw new ArgumentException($"Invalid scope: {bound}.");
        }
    }

    public string Flags { get; }

    /// <summary>Gets the configuration of each epoch, indexed by the zero-based epoch.</summary>
    public IReadOnlyList<Configuration> Configurations { get; }

    public IReadOnlyList<Call> Calls { get; }

    /// <summary>
    /// Gets all ballots in ascending order, starting at index 1. A version is encoded as ballot index * 8 + sequence.
    /// </summary>
    public IReadOnlyList<ModelBallot> Ballots { get; }

    /// <summary>Gets the total number of replicas across all epochs.</summary>
    public int Members { get; }

    /// <summary>Gets a value indicating whether a replica can lose its state or join the cluster with an empty store.</summary>
    public bool CanLoseState => MaxStateLosses > 0 || Members > Configurations[0].Members.Count;

    public int Coordinators { get; }

    public int Boots { get; }

    public int Attempts { get; }

    public int TotalAttempts => Calls.Count * Attempts;

    public int DedupCapacity { get; }

    public int MaxStateLosses { get; }

    public int MaxRestarts { get; }

    public int MaxRewrites { get; }

    public bool HasAntiEntropy { get; }

    public bool StreamsRepairs { get; }

    public bool CachesIdleKey { get; }

    public bool EvictsKey { get; }

    public bool PurgesTombstones { get; }

    public bool PurgesOtherKey { get; }

    public bool ReordersAttempts { get; }

    public bool ChecksVersionOrder { get; }

    public int EpochOf(int ballot) => Ballots[ballot].Epoch;

    public bool IsMember(int replica, int epoch) => Configurations[epoch].Members.Contains(replica);

    /// <summary>
    /// Returns true if the replica was not a member in at least one epoch from <paramref name="from"/> (inclusive) to
    /// <paramref name="to"/> (exclusive).
    /// </summary>
    public bool WasNonMember(int replica, int from, int to) =>
        Configurations.Skip(from).Take(to - from).Any(c => !c.Members.Contains(replica));

    /// <summary>
    /// Returns true if every quorum of <paramref name="epoch"/> intersects every quorum of the epoch <paramref name="earlier"/>.
    /// </summary>
    public bool QuorumsIntersect(int epoch, int earlier) => Configurations[epoch].QuorumsIntersect(Configurations[earlier]);

    /// <summary>Returns true if two replicas have the same number of votes in every epoch.</summary>
    public bool AreSymmetric(int one, int other) => Configurations.All(c => c.VotesOf(one) == c.VotesOf(other));

    public string FormatBallot(int ballot)
    {
        if (ballot == 0)
            return "none";
        var (epoch, round, node, boot) = Ballots[ballot];
        var name = string.Create(CultureInfo.InvariantCulture, $"b{round}.{node}{(Boots > 1 ? $".{boot}" : "")}");
        return Configurations.Count == 1 ? name : string.Create(CultureInfo.InvariantCulture, $"e{epoch + 1}{name}");
    }

    public string FormatVersion(long version) =>
        version == 0 ? "none" : string.Create(CultureInfo.InvariantCulture, $"{FormatBallot((int)version >> 3)}#{version & 7}");

    public string FormatRecord(long record)
    {
        if (PackedRecord.Version(record) == 0)
            return "nothing";
        var value = PackedRecord.IsTombstone(record)
            ? "deleted"
            : PackedRecord.Value(record).ToString(CultureInfo.InvariantCulture);
        return $"{value}@{FormatVersion(PackedRecord.Version(record))}{(PackedRecord.IsUnaccepted(record) ? " (unaccepted)" : "")}";
    }

    private string GetOption(string name, string defaultValue) => _values.GetValueOrDefault(name, defaultValue);

    // Returns true if following the call's chain of preceding calls leads into a cycle. Such calls could never start, so the
    // model check would pass without testing them.
    private bool HasCircularDependency(int call)
    {
        var next = call;
        for (var k = 0; k < Calls.Count && next >= 0; k++)
            next = Calls[next].PrecedingCall;
        return next >= 0;
    }

    private int GetIntOption(string name, int defaultValue, int min, int max) =>
        _values.TryGetValue(name, out var text) ? Parse(name, text, min, max) : defaultValue;

    private static int Parse(string name, string text, int min, int max) =>
        int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number >= min && number <= max
            ? number
            : throw new ArgumentException($"--{name} takes whole numbers from {min} to {max}, not '{text}'.");
}
