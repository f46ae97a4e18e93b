// The protocol rules that can be disabled in the model, and the mutants that disable them. The rules correspond to those of the
// Rules class in Firecloud.Protocol, and the mutants have the same names as in the simulator.
namespace Firecloud.Simulator.Explorer;

/// <summary>The rule that determines which sets of replicas form a quorum.</summary>
internal enum QuorumRule
{
    MajorityOfVotes,
    TwoVotes,
    HalfTheMembers,
}

internal sealed record ModelRules
{
    public static ModelRules Protocol { get; } = new();

    /// <summary>
    /// Gets the rule set of each mutant, keyed by mutant name. A mutant is the protocol with one rule disabled.
    /// </summary>
    public static IReadOnlyDictionary<string, ModelRules> ByMutant { get; } =
        new Dictionary<string, ModelRules>
        {
            ["quorum2"] = new() { Quorum = QuorumRule.TwoVotes },
            ["countmembers"] = new() { Quorum = QuorumRule.HalfTheMembers },
            ["nolives"] = new() { IgnoresStaleIncarnations = false },
            ["countheard"] = new() { CountsOnlyAcceptedRecords = false },
            ["newestcounted"] = new() { UsesOnlyCountedResponses = false },
            ["heardabove"] = new()
            {
                RepairRaisesPromise = false,
                StepsDownOnHigherVersion = false,
                RejectsAcceptBelowRecord = false,
            },
            ["keepballot"] = new() { RequiresSameEpoch = false },
            ["oldchunk"] = new() { RecoversWithinEpoch = false },
            ["readdold"] = new() { DiscardsStoreOnRejoin = false },
            ["jump"] = new() { RequiresQuorumOverlap = false },
            ["lookupnopromise"] = new() { PrepareRaisesPromise = false },
            ["noboot"] = new() { BallotIncludesBootId = false },
            ["joinread"] = new() { GetRequiresConfirm = false },
            ["nochosen"] = new() { GetWaitsUntilChosen = false },
            ["nowriteback"] = new() { WritesBackAfterPrepare = false },
            ["anyread"] = new() { ReadRequiresAgreement = false },
            ["evictinflight"] = new() { EvictsOnlyIdleKeys = false },
            ["reordered"] = new() { DiscardsReorderedRequests = false },
            ["blindanyballot"] = new() { ChecksFirstAttemptBallot = false },
            ["lowretry"] = new() { EnforcesRetryBallot = false },
            ["samepath"] = new() { DetectsOvertakenAttempts = false },
            ["blindforgetsnothing"] = new() { BlindWriteSetsDedupWatermark = false },
            ["nofloor"] = new() { ChecksDedupWatermark = false },
            ["loosenno"] = new() { ValidatesFailedConditions = false },
            ["nofence"] = new() { RecordsFailedRetries = false },
            ["noregister"] = new() { RegistersIncarnations = false },
            ["droppedfirst"] = new() { SendsPurgeWatermarkLast = false },
            ["dropquorum"] = new() { PurgeRequiresAllMembers = false },
            ["nodropped"] = new() { AcceptChecksPurgeWatermark = false, RepairChecksPurgeWatermark = false },
            ["exchangefree"] = new() { RepairChecksPurgeWatermark = false },
            ["noforgotten"] = new() { AbsentKeySetsDedupWatermark = false },
            ["rewriteold"] = new() { RewritesLatestRecord = false },
        };

    public QuorumRule Quorum { get; init; }

    // Each of the following properties is true if the corresponding protocol rule is enforced.
    public bool IgnoresStaleIncarnations { get; init; } = true;

    public bool CountsOnlyAcceptedRecords { get; init; } = true;

    public bool UsesOnlyCountedResponses { get; init; } = true;

    public bool RepairRaisesPromise { get; init; } = true;

    public bool StepsDownOnHigherVersion { get; init; } = true;

    public bool RejectsAcceptBelowRecord { get; init; } = true;

    public bool PrepareRaisesPromise { get; init; } = true;

    public bool RequiresSameEpoch { get; init; } = true;

    public bool RecoversWithinEpoch { get; init; } = true;

    public bool DiscardsStoreOnRejoin { get; init; } = true;

    public bool RequiresQuorumOverlap { get; init; } = true;

    public bool BallotIncludesBootId { get; init; } = true;

    public bool GetRequiresConfirm { get; init; } = true;

    public bool GetWaitsUntilChosen { get; init; } = true;

    public bool WritesBackAfterPrepare { get; init; } = true;

    public bool ReadRequiresAgreement { get; init; } = true;

    public bool EvictsOnlyIdleKeys { get; init; } = true;

    public bool DiscardsReorderedRequests { get; init; } = true;

    public bool ChecksFirstAttemptBallot { get; init; } = true;

    public bool DetectsOvertakenAttempts { get; init; } = true;

    public bool EnforcesRetryBallot { get; init; } = true;

    public bool BlindWriteSetsDedupWatermark { get; init; } = true;

    public bool ChecksDedupWatermark { get; init; } = true;

    public bool ValidatesFailedConditions { get; init; } = true;

    public bool RecordsFailedRetries { get; init; } = true;

    public bool RegistersIncarnations { get; init; } = true;

    public bool SendsPurgeWatermarkLast { get; init; } = true;

    public bool PurgeRequiresAllMembers { get; init; } = true;

    public bool AcceptChecksPurgeWatermark { get; init; } = true;

    public bool RepairChecksPurgeWatermark { get; init; } = true;

    public bool AbsentKeySetsDedupWatermark { get; init; } = true;

    public bool RewritesLatestRecord { get; init; } = true;

    /// <summary>Returns the rule set of the mutant with the given name.</summary>
    /// <exception cref="ArgumentException">The model checker has no mutant with this name.</exception>
    public static ModelRules ForMutant(string mutant) =>
        ByMutant.TryGetValue(mutant, out var rules)
            ? rules
            : throw new ArgumentException($"The model checker has no mutant named '{mutant}'. Valid names: {string.Join(", ", ByMutant.Keys)}.");
}
