// Scope.cs - how much is explored: so many replicas, coordinators, ballots and calls, and no more.
using System.Globalization;

namespace Firecloud.Simulator.Explorer;

/// <summary>A ballot; they are numbered from 1 in their order.</summary>
internal readonly record struct ModelBallot(int Epoch, int Round, int Node, int Boot);

/// <summary>The bounds of one exploration, as the command line has them.</summary>
internal sealed class Scope
{
    /// <summary>More do not fit into a state's words.</summary>
    private const int MostMembers = 4,
        MostCalls = 7,
        MostJobs = 12,
        MostBallots = 31,
        MostForgetfulJobs = 8,
        MostReads = 4;

    public const string Help = """
          --calls p,x,g    what clients do, each once, at any time: p put, d delete, x and e the same returning the old value, c2 compare-and-set
                           from value 2 (0: none), g get at an owner, r get by a Read from all. Call n writes value n. x@1 runs at coordinator
                           1 only, others at any; g:1 begins when call 1 is over; x! has one attempt
          --votes 1,1,1    one number per replica          --coordinators 2    --rounds 2     ballot rounds of each of them
          --changes +1,-0  of members, one epoch each: a vote more in place 1, one less in place 0; 2=3 gives place 2 to replica 3
          --attempts 1     above 1: gateways, ids, floors  --keep 2            ids kept in a record, 1 or 2
          --forgets 0      how often replicas lose their memory
          --restarts 0     how often coordinators start again, under the next of --boots 1
          --refreshes 1    how often owners are asked to write a key again, with drop
          --with a,b       hear: exchange and repair between replicas. cache: owners keep what they know (else it is evicted when idle).
                           evict: at any time, too. drop: owners drop tombstones, and write old ones again. other: so is a tombstone of
                           another key of the shard. strict: attempts take other paths (section 6, rule 2). told: versions told only grow
                           along real time, and a Lookup misses no chosen version of a lower ballot
        """;

    private static readonly string[] Names =
    [
        "calls",
        "votes",
        "changes",
        "coordinators",
        "rounds",
        "attempts",
        "keep",
        "forgets",
        "restarts",
        "boots",
        "refreshes",
        "with",
    ];

    private static readonly string[] Features = ["hear", "cache", "evict", "drop", "other", "strict", "told"];

    private readonly Dictionary<string, string> _values = [];

    /// <summary>Reads <c>--name value</c> pairs; see <see cref="Help"/>.</summary>
    /// <exception cref="ArgumentException">A name is unknown, or a value is none or too large.</exception>
    public Scope(string flags)
    {
        Flags = flags;
        var words = flags.Split(' ', StringSplitOptions.RemoveEmptyEntries);
        for (var k = 0; k < words.Length; k += 2)
        {
            if (!words[k].StartsWith("--", StringComparison.Ordinal) || !Names.Contains(words[k][2..]))
                throw new ArgumentException(
                    $"'{words[k]}' is not an argument of a scope; there are --{string.Join(", --", Names)}."
                );
            if (k + 1 == words.Length)
                throw new ArgumentException($"{words[k]} needs a value.");
            if (!_values.TryAdd(words[k][2..], words[k + 1]))
                throw new ArgumentException($"{words[k]} is there twice.");
        }
        int[] votes = [.. Text("votes", "1,1,1").Split(',').Select(v => Parse("votes", v, 0, 9))];
        var configurations = new List<Configuration> { new([.. Enumerable.Range(0, votes.Length)], votes) };
        foreach (var change in Text("changes", "").Split(',', StringSplitOptions.RemoveEmptyEntries))
            configurations.Add(configurations[^1].After(change));
        Configurations = configurations;
        Members = configurations.Max(c => c.Members.Max()) + 1;
        Calls = [.. Text("calls", "p,x,g").Split(',').Select(Call.Parse)];
        Coordinators = Number("coordinators", 2, 1, 4);
        var (rounds, boots) = (Number("rounds", 2, 1, MostBallots), Number("boots", 1, 1, MostBallots));
        Boots = boots;
        Attempts = Number("attempts", 1, 1, 4);
        IdsKept = Attempts > 1 ? Number("keep", 2, 1, 2) : 0;
        Forgets = Number("forgets", 0, 0, 3);
        Restarts = Number("restarts", 0, 0, MostBallots);
        Refreshes = Number("refreshes", 1, 0, 9);
        var with = Text("with", "").Split(',', StringSplitOptions.RemoveEmptyEntries);
        if (with.Except(Features).FirstOrDefault() is { } unknown)
            throw new ArgumentException($"--with has no '{unknown}'; it has {string.Join(", ", Features)}.");
        (Hears, Evicts, Drops, DropsOthers) = (
            with.Contains("hear"),
            with.Contains("evict"),
            with.Contains("drop"),
            with.Contains("other")
        );
        (Caches, Overtakes, ComparesTold) = (Evicts || with.Contains("cache"), with.Contains("strict"), with.Contains("told"));
        // Numbered in their order: by epoch, round, node, boot.
        Ballots =
        [
            default,
            .. from epoch in Enumerable.Range(0, Configurations.Count)
            from round in Enumerable.Range(1, rounds)
            from node in Enumerable.Range(0, Coordinators)
            from boot in Enumerable.Range(0, boots)
            select new ModelBallot(epoch, round, node, boot),
        ];
        Check(Members <= MostMembers, $"at most {MostMembers} replicas");
        if (Configurations.Any(c => c.Votes.Sum() == 0 || c.Members.Distinct().Count() < c.Members.Count))
            throw new ArgumentException("Each epoch needs votes, and each of its places a replica of its own.");
        Check(Calls.Count <= MostCalls, $"at most {MostCalls} calls");
        var mostJobs = LosesMemory ? MostForgetfulJobs : MostJobs;
        Check(Jobs <= mostJobs, $"at most {mostJobs} attempts of all calls");
        Check(Ballots.Count <= MostBallots + 1, $"at most {MostBallots} ballots: epochs * coordinators * rounds * boots");
        Check(Calls.Skip(MostReads).All(c => c.Kind != CallKind.Read), $"r only among the first {MostReads} calls");
        Check(Calls.All(c => c.After < Calls.Count && c.At < Coordinators), "calls name coordinators and calls that there are");
        if (Enumerable.Range(0, Calls.Count).Any(WaitsForItself))
            throw new ArgumentException("Calls wait for each other: none of them would begin.");

        static void Check(bool fits, string bound)
        {
            if (!fits)
                throw new ArgumentException($"The scope is too large: {bound}.");
        }
    }

    public string Flags { get; }

    /// <summary>By epoch, from 0.</summary>
    public IReadOnlyList<Configuration> Configurations { get; }

    public IReadOnlyList<Call> Calls { get; }

    /// <summary>A version is the number of its ballot * 8 + sequence.</summary>
    public IReadOnlyList<ModelBallot> Ballots { get; }

    /// <summary>Of all epochs together.</summary>
    public int Members { get; }

    /// <summary>Replicas may lose their memory, or come without any.</summary>
    public bool LosesMemory => Forgets > 0 || Members > Configurations[0].Members.Count;

    public int Coordinators { get; }

    public int Boots { get; }

    public int Attempts { get; }

    public int Jobs => Calls.Count * Attempts;

    public int IdsKept { get; }

    public int Forgets { get; }

    public int Restarts { get; }

    public int Refreshes { get; }

    public bool Hears { get; }

    public bool Caches { get; }

    public bool Evicts { get; }

    public bool Drops { get; }

    public bool DropsOthers { get; }

    public bool Overtakes { get; }

    public bool ComparesTold { get; }

    public int EpochOf(int ballot) => Ballots[ballot].Epoch;

    public bool IsMember(int replica, int epoch) => Configurations[epoch].Members.Contains(replica);

    /// <summary>It was no member in some epoch from one to another.</summary>
    public bool WasAway(int replica, int from, int to) =>
        Configurations.Skip(from).Take(to - from).Any(c => !c.Members.Contains(replica));

    /// <summary>An epoch's quorums meet those of an earlier one.</summary>
    public bool Follows(int epoch, int earlier) => Configurations[epoch].Meets(Configurations[earlier]);

    /// <summary>Two replicas have equal votes in every epoch.</summary>
    public bool AreAlike(int one, int other) => Configurations.All(c => c.VotesOf(one) == c.VotesOf(other));

    public string Ballot(int ballot)
    {
        if (ballot == 0)
            return "none";
        var (epoch, round, node, boot) = Ballots[ballot];
        var name = string.Create(CultureInfo.InvariantCulture, $"b{round}.{node}{(Boots > 1 ? $".{boot}" : "")}");
        return Configurations.Count == 1 ? name : string.Create(CultureInfo.InvariantCulture, $"e{epoch + 1}{name}");
    }

    public string Version(long version) =>
        version == 0 ? "none" : string.Create(CultureInfo.InvariantCulture, $"{Ballot((int)version >> 3)}#{version & 7}");

    public string Record(long record)
    {
        if (PackedRecord.Version(record) == 0)
            return "nothing";
        var value = PackedRecord.IsTombstone(record)
            ? "deleted"
            : PackedRecord.Value(record).ToString(CultureInfo.InvariantCulture);
        return $"{value}@{Version(PackedRecord.Version(record))}{(PackedRecord.IsHeard(record) ? " (heard)" : "")}";
    }

    private string Text(string name, string normal) => _values.GetValueOrDefault(name, normal);

    // Some call would never begin, and what it does not do breaks nothing.
    private bool WaitsForItself(int call)
    {
        var next = call;
        for (var k = 0; k < Calls.Count && next >= 0; k++)
            next = Calls[next].After;
        return next >= 0;
    }

    private int Number(string name, int normal, int least, int most) =>
        _values.TryGetValue(name, out var text) ? Parse(name, text, least, most) : normal;

    private static int Parse(string name, string text, int least, int most) =>
        int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number >= least && number <= most
            ? number
            : throw new ArgumentException($"--{name} takes whole numbers from {least} to {most}, not '{text}'.");
}
