// The protocol rules that can be disabled in the model, and the mutants that disable them. The rules correspond to those of the
// Rules class in Firecloud.Protocol, and the mutants have the same names as in the simulator.
namespace Firecloud.Simulator.ModelChecker;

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
            ["TwoVotesFormQuorum"] = new() { Quorum = QuorumRule.TwoVotes },
            ["HalfOfMembersFormQuorum"] = new() { Quorum = QuorumRule.HalfTheMembers },
            ["CountStaleIncarnationVotes"] = new() { IgnoresStaleIncarnations = false },
            ["CountUnacceptedRecords"] = new() { CountsOnlyAcceptedRecords = false },
            ["UseStaleIncarnationRecords"] = new() { UsesOnlyCountedResponses = false },
            ["UnacceptedRecordAbovePromise"] = new()
            {
                RepairRaisesPromise = false,
                StepsDownOnHigherVersion = false,
                RejectsAcceptBelowRecord = false,
            },
            ["KeepBallotAcrossEpochs"] = new() { RequiresSameEpoch = false },
            ["RecoverAcrossEpochs"] = new() { RecoversWithinEpoch = false },
            ["RejoinWithOldStore"] = new() { DiscardsStoreOnRejoin = false },
            ["ReconfigureWithoutQuorumOverlap"] = new() { RequiresQuorumOverlap = false },
            ["PrepareWithoutPromise"] = new() { PrepareRaisesPromise = false },
            ["BallotWithoutBootId"] = new() { BallotIncludesBootId = false },
            ["GetWithoutConfirm"] = new() { GetRequiresConfirm = false },
            ["GetReturnsUnchosenWrite"] = new() { GetWaitsUntilChosen = false },
            ["PrepareWithoutWriteBack"] = new() { WritesBackAfterPrepare = false },
            ["ReadWithoutQuorumAgreement"] = new() { ReadRequiresAgreement = false },
            ["EvictKeyWithWriteInFlight"] = new() { EvictsOnlyIdleKeys = false },
            ["ExecuteReorderedRequests"] = new() { DiscardsReorderedRequests = false },
            ["FirstAttemptUnderAnyBallot"] = new() { ChecksFirstAttemptBallot = false },
            ["RetryBelowFirstAttemptBallot"] = new() { EnforcesRetryBallot = false },
            ["IgnoreOvertakenFirstAttempt"] = new() { DetectsOvertakenAttempts = false },
            ["BlindWriteOmitsDedupWatermark"] = new() { BlindWriteSetsDedupWatermark = false },
            ["RetryIgnoresDedupWatermark"] = new() { ChecksDedupWatermark = false },
            ["TrustUnrecordedFailedCondition"] = new() { ValidatesFailedConditions = false },
            ["RetryDoesNotRecordFailedCondition"] = new() { RecordsFailedRetries = false },
            ["SkipIncarnationRegistration"] = new() { RegistersIncarnations = false },
            ["RecoverStalePurgeWatermark"] = new() { SendsPurgeWatermarkLast = false },
            ["PurgeTombstoneAfterQuorum"] = new() { PurgeRequiresAllMembers = false },
            ["IgnorePurgeWatermark"] = new() { AcceptChecksPurgeWatermark = false, RepairChecksPurgeWatermark = false },
            ["RepairIgnoresPurgeWatermark"] = new() { RepairChecksPurgeWatermark = false },
            ["RepairAfterPurge"] = new() { RepairRemembersPurges = false },
            ["AbsentKeyOmitsDedupWatermark"] = new() { AbsentKeySetsDedupWatermark = false },
            ["RewriteRejectedRecord"] = new() { RewritesLatestRecord = false },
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

    public bool RepairRemembersPurges { get; init; } = true;

    public bool RepairAcceptsOnlyDecided { get; init; } = true;

    public bool AbsentKeySetsDedupWatermark { get; init; } = true;

    public bool RewritesLatestRecord { get; init; } = true;

    /// <summary>Returns the rule set of the mutant with the given name.</summary>
    /// <exception cref="ArgumentException">The model checker has no mutant with this name.</exception>
    public static ModelRules ForMutant(string mutant) =>
        ByMutant.TryGetValue(mutant, out var rules)
            ? rules
            : throw new ArgumentException(
                $"The model checker has no mutant named '{mutant}'. Valid names: {string.Join(", ", ByMutant.Keys)}."
            );
}
