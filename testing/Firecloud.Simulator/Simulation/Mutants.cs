// The list of all mutants. Tests verify that the simulator detects each mutant, and docs/internals/protocol.md describes the rule that each
// mutant disables.
using Firecloud.Protocol;
using static Firecloud.Simulator.Simulation.MutantRules;

namespace Firecloud.Simulator.Simulation;

/// <summary>A variant of the protocol in which one safety rule is deliberately disabled.</summary>
/// <param name="Name">The name of the mutant, as listed in docs/internals/protocol.md.</param>
/// <param name="CreateRules">
/// A factory that creates the rules for one run. Each run needs a new instance, because some mutants keep state.
/// </param>
internal sealed record Mutant(string Name, Func<Rules> CreateRules)
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        new("TwoVotesFormQuorum", () => new TwoVotesFormQuorum()),
        new("HalfOfMembersFormQuorum", () => new HalfOfMembersFormQuorum()),
        new("CountDuplicateResponses", () => new CountDuplicateResponses()),
        new("CountStaleIncarnationVotes", () => new CountStaleIncarnationVotes()),
        new("CountUnacceptedRecords", () => new CountUnacceptedRecords()),
        new("UseStaleIncarnationRecords", () => new UseStaleIncarnationRecords()),
        new("UnacceptedRecordAbovePromise", () => new UnacceptedRecordAbovePromise()),
        new("PrepareWithoutPromise", () => new PrepareWithoutPromise()),
        new("KeepBallotAcrossEpochs", () => new KeepBallotAcrossEpochs()),
        new("BallotWithoutBootId", () => new BallotWithoutBootId()),
        new("ReadUnsyncedRecord", () => new ReadUnsyncedRecord()) { PreferredSwarm = Swarms.ReadingUnsynced },
        new("ConfirmUnsyncedPromise", () => new ConfirmUnsyncedPromise()) { PreferredSwarm = Swarms.ReadingUnsynced },
        new("GetWithoutConfirm", () => new GetWithoutConfirm()),
        new("GetJoinsEarlierConfirm", () => new GetJoinsEarlierConfirm()),
        new("GetReturnsUnchosenWrite", () => new GetReturnsUnchosenWrite()),
        new("PrepareWithoutWriteBack", () => new PrepareWithoutWriteBack()),
        new("ReadWithoutQuorumAgreement", () => new ReadWithoutQuorumAgreement()),
        new("TreatWithheldValueAsAbsent", () => new TreatWithheldValueAsAbsent()) { PreferredSwarm = Swarms.LargeValues },
        new("EvictKeyWithWriteInFlight", () => new EvictKeyWithWriteInFlight()),
        new("BlindWriteOvertakesPrepare", () => new BlindWriteOvertakesPrepare()),
        new("ExecuteReorderedRequests", () => new ExecuteReorderedRequests()),
        new("ExecuteDuplicateRequests", () => new ExecuteDuplicateRequests()),
        new("IgnoreGatewayEviction", () => new IgnoreGatewayEviction()) { PreferredSwarm = Swarms.GatewayEviction },
        new("FirstAttemptUnderAnyBallot", () => new FirstAttemptUnderAnyBallot()),
        new("RetryBelowFirstAttemptBallot", () => new RetryBelowFirstAttemptBallot()),
        new("IgnoreOvertakenFirstAttempt", () => new IgnoreOvertakenFirstAttempt()),
        new("ExecuteBelowFloor", () => new ExecuteBelowFloor()),
        new("BlindWriteOmitsDedupWatermark", () => new BlindWriteOmitsDedupWatermark()),
        new("RetryIgnoresDedupWatermark", () => new RetryIgnoresDedupWatermark()),
        new("TrustUnrecordedFailedCondition", () => new TrustUnrecordedFailedCondition()),
        new("RetryDoesNotRecordFailedCondition", () => new RetryDoesNotRecordFailedCondition()),
        new("SkipIncarnationRegistration", () => new SkipIncarnationRegistration()) { PreferredSwarm = Swarms.Recovering },
        new("RecoverStalePurgeWatermark", () => new RecoverStalePurgeWatermark()) { PreferredSwarm = Swarms.Deleting },
        new("PurgeTombstoneAfterQuorum", () => new PurgeTombstoneAfterQuorum()) { PreferredSwarm = Swarms.Deleting },
        new("IgnorePurgeWatermark", () => new IgnorePurgeWatermark()) { PreferredSwarm = Swarms.Deleting },
        new("RepairIgnoresPurgeWatermark", () => new RepairIgnoresPurgeWatermark()) { PreferredSwarm = Swarms.Deleting },
        new("AbsentKeyOmitsDedupWatermark", () => new AbsentKeyOmitsDedupWatermark()) { PreferredSwarm = Swarms.Deleting },
        new("RewriteRejectedRecord", () => new RewriteRejectedRecord()) { PreferredSwarm = Swarms.Deleting },
        new("ExpireWithoutTombstone", () => new ExpireWithoutTombstone()) { PreferredSwarm = Swarms.Expiring },
        new("ExpireByReaderClock", () => new ExpireByReaderClock()) { PreferredSwarm = Swarms.Expiring },
        new("ReadReturnsExpiredValue", () => new ReadReturnsExpiredValue()) { PreferredSwarm = Swarms.Expiring },
        new("ExpireTooEarly", () => new ExpireTooEarly()) { PreferredSwarm = Swarms.Expiring },
        new("ExpireLeaseByWallClock", () => new ExpireLeaseByWallClock()) { PreferredSwarm = Swarms.Expiring },
        new("NeverExpireValues", () => new NeverExpireValues()) { PreferredSwarm = Swarms.Expiring },
        new("WriteUsesExpiredValue", () => new WriteUsesExpiredValue()) { PreferredSwarm = Swarms.Expiring },
        new("RetryReturnsStateAfterExpiration", () => new RetryReturnsStateAfterExpiration()) { PreferredSwarm = Swarms.Expiring },
        new("TrustReplicaExpirationReport", () => new TrustReplicaExpirationReport()),
        new("RespondBeforeSync", () => new RespondBeforeSync()) { PreferredSwarm = Swarms.Crashing },
        new("RejoinWithOldStore", () => new RejoinWithOldStore()) { PreferredSwarm = Swarms.MembershipChanges },
        new("StateTransferAcrossEpochs", () => new StateTransferAcrossEpochs()) { PreferredSwarm = Swarms.MembershipChanges },
        new("SettleLogEntryAfterAnyRead", () => new SettleLogEntryAfterAnyRead()) { PreferredSwarm = Swarms.Watching },
        new("ResumeInDifferentChangeLog", () => new ResumeInDifferentChangeLog()) { PreferredSwarm = Swarms.Watching },
        new("ResumeTokenSkipsUnsettledEntries", () => new ResumeTokenSkipsUnsettledEntries()) { PreferredSwarm = Swarms.Watching },
        new("WatchReportsUnchosenWrite", () => new WatchReportsUnchosenWrite()) { PreferredSwarm = Swarms.Watching },
        new("ReuseListingFromBeforeWatch", () => new ReuseListingFromBeforeWatch()) { PreferredSwarm = Swarms.Watching },
        new("CountMemberWithMissingEntries", () => new CountMemberWithMissingEntries()) { PreferredSwarm = Swarms.Overflowing },
        new("IgnoreLateFirstWrite", () => new IgnoreLateFirstWrite()) { PreferredSwarm = Swarms.Stalling },
        new("CountAdoptedLeaseFromTakeover", () => new CountAdoptedLeaseFromTakeover()) { PreferredSwarm = Swarms.Leasing },
        new("ReconfigureWithoutQuorumOverlap", () => new ReconfigureWithoutQuorumOverlap())
        {
            PreferredSwarm = Swarms.VoteChanges,
        },
    ];

    /// <summary>
    /// Gets the swarm that is most likely to detect this mutant. The broad swarm detects most mutants too, but needs more runs
    /// than the tests can afford.
    /// </summary>
    public Swarm PreferredSwarm { get; init; } = Swarms.StaleOwners;

    /// <summary>Runs one seed with this mutant in the swarm that is most likely to detect it.</summary>
    public SimResult RunFocused(ulong seed) => Run(seed, PreferredSwarm);

    /// <summary>Gets the unmodified protocol, in which no rule is disabled.</summary>
    public static Mutant None { get; } = new("none", () => Rules.Protocol);

    /// <summary>Runs one seed with this mutant.</summary>
    public SimResult Run(ulong seed, Swarm? swarm = null, List<string>? log = null) =>
        new Simulation(seed, swarm, CreateRules()) { Log = log }.Run();

    public static Mutant GetByName(string name) =>
        All.FirstOrDefault(t => t.Name == name)
        ?? throw new ArgumentException($"Unknown mutant '{name}'. Valid names: {string.Join(", ", All.Select(t => t.Name))}.");
}
