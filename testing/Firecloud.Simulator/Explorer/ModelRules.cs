// The protocol rules that can be disabled in the model, and the mutants that disable them. The rules correspond to those of the
// Rules class in Firecloud.Protocol, and the mutants have the same names as in the simulator.
namespace Firecloud.Simulator.Explorer;

/// <summary>The rule that determines which sets of replicas form a quorum.</summary>
internal enum Majority
{
    OfVotes,
    TwoVotes,
    HalfTheMembers,
}

internal sealed record ModelRules
{
    public static ModelRules Protocol { get; } = new();

    /// <summary>
    /// Gets the rule set of each mutant, keyed by mutant name. A mutant is the protocol with one rule disabled.
    /// </summary>
    public static IReadOnlyDictionary<string, ModelRules> ByTrap { get; } =
        new Dictionary<string, ModelRules>
        {
            ["quorum2"] = new() { IsQuorum = Majority.TwoVotes },
            ["countmembers"] = new() { IsQuorum = Majority.HalfTheMembers },
            ["nolives"] = new() { IsOutdated = false },
            ["countheard"] = new() { CountsAsHeld = false },
            ["newestcounted"] = new() { Tells = false },
            ["heardabove"] = new()
            {
                HearingPromises = false,
                HasLost = false,
                IsBelow = false,
            },
            ["keepballot"] = new() { SameEpoch = false },
            ["oldchunk"] = new() { MayCross = false },
            ["readdold"] = new() { IsMemoryOf = false },
            ["jump"] = new() { MayBecome = false },
            ["lookupnopromise"] = new() { Promises = false },
            ["noboot"] = new() { BootOfBallot = false },
            ["joinread"] = new() { NeedsConfirm = false },
            ["nochosen"] = new() { IsChosen = false },
            ["nowriteback"] = new() { LookupDecides = false },
            ["anyread"] = new() { ReadDecides = false },
            ["evictinflight"] = new() { MayEvict = false },
            ["reordered"] = new() { InOrder = false },
            ["blindanyballot"] = new() { IsFresh = false },
            ["lowretry"] = new() { LeastBallot = false },
            ["samepath"] = new() { IsOvertaken = false },
            ["blindforgetsnothing"] = new() { Blind = false },
            ["nofloor"] = new() { MayBeForgotten = false },
            ["loosenno"] = new() { TakesNo = false },
            ["nofence"] = new() { WritesNo = false },
            ["noregister"] = new() { NotesLives = false },
            ["droppedfirst"] = new() { DroppedIn = false },
            ["dropquorum"] = new() { MayDrop = false },
            ["nodropped"] = new() { IsTooOld = false, IsTooOldToHear = false },
            ["exchangefree"] = new() { IsTooOldToHear = false },
            ["noforgotten"] = new() { Absent = false },
            ["rewriteold"] = new() { RewritesNewest = false },
        };

    public Majority IsQuorum { get; init; }

    // Each of the following properties is true if the corresponding protocol rule is enforced.
    public bool IsOutdated { get; init; } = true;

    public bool CountsAsHeld { get; init; } = true;

    public bool Tells { get; init; } = true;

    public bool HearingPromises { get; init; } = true;

    public bool HasLost { get; init; } = true;

    public bool IsBelow { get; init; } = true;

    public bool Promises { get; init; } = true;

    public bool SameEpoch { get; init; } = true;

    public bool MayCross { get; init; } = true;

    public bool IsMemoryOf { get; init; } = true;

    public bool MayBecome { get; init; } = true;

    public bool BootOfBallot { get; init; } = true;

    public bool NeedsConfirm { get; init; } = true;

    public bool IsChosen { get; init; } = true;

    public bool LookupDecides { get; init; } = true;

    public bool ReadDecides { get; init; } = true;

    public bool MayEvict { get; init; } = true;

    public bool InOrder { get; init; } = true;

    public bool IsFresh { get; init; } = true;

    public bool IsOvertaken { get; init; } = true;

    public bool LeastBallot { get; init; } = true;

    public bool Blind { get; init; } = true;

    public bool MayBeForgotten { get; init; } = true;

    public bool TakesNo { get; init; } = true;

    public bool WritesNo { get; init; } = true;

    public bool NotesLives { get; init; } = true;

    public bool DroppedIn { get; init; } = true;

    public bool MayDrop { get; init; } = true;

    public bool IsTooOld { get; init; } = true;

    public bool IsTooOldToHear { get; init; } = true;

    public bool Absent { get; init; } = true;

    public bool RewritesNewest { get; init; } = true;

    /// <summary>Returns the rule set of the mutant with the given name.</summary>
    /// <exception cref="ArgumentException">The model checker has no mutant with this name.</exception>
    public static ModelRules Without(string trap) =>
        ByTrap.TryGetValue(trap, out var rules)
            ? rules
            : throw new ArgumentException($"The model checker has no mutant named '{trap}'. Valid names: {string.Join(", ", ByTrap.Keys)}.");
}
