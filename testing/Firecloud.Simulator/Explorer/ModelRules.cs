// ModelRules.cs - the rules of the model that can be left out, named as in Protocol/Rules.cs, and the traps that do it, named as
// in Simulation/Traps.cs.
namespace Firecloud.Simulator.Explorer;

/// <summary>Who decides.</summary>
internal enum Majority
{
    OfVotes,
    TwoVotes,
    HalfTheMembers,
}

internal sealed record ModelRules
{
    public static ModelRules Protocol { get; } = new();

    /// <summary>The protocol with one rule left out, by the trap's name.</summary>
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

    // Each of these is a rule that is kept.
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

    /// <summary>The rules without those of some traps.</summary>
    /// <exception cref="ArgumentException">There is no such trap here.</exception>
    public static ModelRules Without(string trap) =>
        ByTrap.TryGetValue(trap, out var rules)
            ? rules
            : throw new ArgumentException($"The explorer has no trap '{trap}'; it has {string.Join(", ", ByTrap.Keys)}.");
}
