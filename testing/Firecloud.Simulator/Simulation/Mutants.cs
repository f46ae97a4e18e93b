// The list of all mutants. Tests verify that the simulator detects each mutant, and docs/internals/protocol.md describes the rule
// that each mutant disables.
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Cells;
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
        new("TwoVotesFormQuorum", () => new Rules { Quorums = new TwoVotesFormQuorum() }),
        new("HalfOfMembersFormQuorum", () => new Rules { Quorums = new HalfOfMembersFormQuorum() }),
        new("CountDuplicateResponses", () => new Rules { Quorums = new CountDuplicateResponses() }),
        new("CountStaleIncarnationVotes", () => new Rules { Quorums = new CountStaleIncarnationVotes() }),
        new("CountUnacceptedRecords", () => new Rules { Quorums = new CountUnacceptedRecords() }),
        new("UseStaleIncarnationRecords", () => new Rules { Quorums = new UseStaleIncarnationRecords() }),
        new("UnacceptedRecordAbovePromise", () => new Rules { Ballots = new UnacceptedRecordAbovePromise() }),
        new("PrepareWithoutPromise", () => new Rules { Ballots = new PrepareWithoutPromise() }),
        new("KeepBallotAcrossEpochs", () => new Rules { Reconfiguration = new KeepBallotAcrossEpochs() }),
        new("BallotWithoutBootId", () => new Rules { Ballots = new BallotWithoutBootId() }),
        new("ReadUnsyncedRecord", () => new Rules { Durability = new ReadUnsyncedRecord() })
        {
            PreferredSwarm = Swarms.ReadingUnsynced,
        },
        new("ConfirmUnsyncedPromise", () => new Rules { Durability = new ConfirmUnsyncedPromise() })
        {
            PreferredSwarm = Swarms.ReadingUnsynced,
        },
        new("GetWithoutConfirm", () => new Rules { Reads = new GetWithoutConfirm() }),
        new("GetJoinsEarlierConfirm", () => new Rules { Reads = new GetJoinsEarlierConfirm() }),
        new("GetReturnsUnchosenWrite", () => new Rules { Reads = new GetReturnsUnchosenWrite() }),
        new("PrepareWithoutWriteBack", () => new Rules { Reads = new PrepareWithoutWriteBack() }),
        new("ReadWithoutQuorumAgreement", () => new Rules { Reads = new ReadWithoutQuorumAgreement() }),
        new("TreatWithheldValueAsAbsent", () => new Rules { Reads = new TreatWithheldValueAsAbsent() })
        {
            PreferredSwarm = Swarms.LargeValues,
        },
        new("EvictKeyWithWriteInFlight", () => new Rules { KeyCache = new EvictKeyWithWriteInFlight() }),
        new("BlindWriteOvertakesPrepare", () => new Rules { KeyCache = new BlindWriteOvertakesPrepare() }),
        new("ExecuteReorderedRequests", () => new Rules { AtMostOnce = new ExecuteReorderedRequests() }),
        new("ExecuteDuplicateRequests", () => new Rules { AtMostOnce = new ExecuteDuplicateRequests() }),
        new("IgnoreGatewayEviction", () => new Rules { AtMostOnce = new IgnoreGatewayEviction() })
        {
            PreferredSwarm = Swarms.GatewayEviction,
        },
        new("StartAfterGatewayEviction", () => new Rules { AtMostOnce = new StartAfterGatewayEviction() })
        {
            PreferredSwarm = OverloadSwarms.Eviction,
        },
        new("FirstAttemptUnderAnyBallot", () => new Rules { AtMostOnce = new FirstAttemptUnderAnyBallot() }),
        new("RetryBelowFirstAttemptBallot", () => new Rules { AtMostOnce = new RetryBelowFirstAttemptBallot() }),
        new("IgnoreOvertakenFirstAttempt", () => new Rules { AtMostOnce = new IgnoreOvertakenFirstAttempt() }),
        new("ExecuteBelowFloor", () => new Rules { AtMostOnce = new ExecuteBelowFloor() }),
        new("BlindWriteOmitsDedupWatermark", () => new Rules { AtMostOnce = new BlindWriteOmitsDedupWatermark() }),
        new("RetryIgnoresDedupWatermark", () => new Rules { AtMostOnce = new RetryIgnoresDedupWatermark() }),
        new("TrustUnrecordedFailedCondition", () => new Rules { AtMostOnce = new TrustUnrecordedFailedCondition() }),
        new("RetryDoesNotRecordFailedCondition", () => new Rules { AtMostOnce = new RetryDoesNotRecordFailedCondition() }),
        new("SkipIncarnationRegistration", () => new Rules { Recovery = new SkipIncarnationRegistration() })
        {
            PreferredSwarm = Swarms.Recovering,
        },
        new("RecoverStalePurgeWatermark", () => new Rules { Recovery = new RecoverStalePurgeWatermark() })
        {
            PreferredSwarm = Swarms.Deleting,
        },
        new("PurgeTombstoneAfterQuorum", () => new Rules { Purging = new PurgeTombstoneAfterQuorum() })
        {
            PreferredSwarm = Swarms.Deleting,
        },
        new("IgnorePurgeWatermark", () => new Rules { Purging = new IgnorePurgeWatermark() })
        {
            PreferredSwarm = Swarms.Deleting,
        },
        new("RepairIgnoresPurgeWatermark", () => new Rules { Purging = new RepairIgnoresPurgeWatermark() })
        {
            PreferredSwarm = Swarms.Deleting,
        },
        new("AbsentKeyOmitsDedupWatermark", () => new Rules { Purging = new AbsentKeyOmitsDedupWatermark() })
        {
            PreferredSwarm = Swarms.Deleting,
        },
        new("RewriteRejectedRecord", () => new Rules { Purging = new RewriteRejectedRecord() })
        {
            PreferredSwarm = Swarms.Deleting,
        },
        new("ExpireWithoutTombstone", () => new Rules { Expiration = new ExpireWithoutTombstone() })
        {
            PreferredSwarm = Swarms.Expiring,
        },
        new("ExpireByReaderClock", () => new Rules { Expiration = new ExpireByReaderClock() })
        {
            PreferredSwarm = Swarms.Expiring,
        },
        new("ReadReturnsExpiredValue", () => new Rules { Expiration = new ReadReturnsExpiredValue() })
        {
            PreferredSwarm = Swarms.Expiring,
        },
        new("ExpireTooEarly", () => new Rules { Expiration = new ExpireTooEarly() }) { PreferredSwarm = Swarms.Expiring },
        new("ExpireLeaseByWallClock", () => new Rules { Expiration = new ExpireLeaseByWallClock() })
        {
            PreferredSwarm = Swarms.Expiring,
        },
        new("NeverExpireValues", () => new Rules { Expiration = new NeverExpireValues() }) { PreferredSwarm = Swarms.Expiring },
        new("WriteUsesExpiredValue", () => new Rules { Expiration = new WriteUsesExpiredValue() })
        {
            PreferredSwarm = Swarms.Expiring,
        },
        new("RetryReturnsStateAfterExpiration", () => new Rules { Expiration = new RetryReturnsStateAfterExpiration() })
        {
            PreferredSwarm = Swarms.Expiring,
        },
        new("TrustReplicaExpirationReport", () => new Rules { Expiration = new TrustReplicaExpirationReport() }),
        new("RespondBeforeSync", () => new Rules { Durability = new RespondBeforeSync() }) { PreferredSwarm = Swarms.Crashing },
        new("RejoinWithOldStore", () => new Rules { Reconfiguration = new RejoinWithOldStore() })
        {
            PreferredSwarm = Swarms.MembershipChanges,
        },
        new("StateTransferAcrossEpochs", () => new Rules { Reconfiguration = new StateTransferAcrossEpochs() })
        {
            PreferredSwarm = Swarms.MembershipChanges,
        },
        new("SettleLogEntryAfterAnyRead", () => new Rules { Watches = new SettleLogEntryAfterAnyRead() })
        {
            PreferredSwarm = WatchSwarms.Watching,
        },
        new("ResumeInDifferentChangeLog", () => new Rules { Watches = new ResumeInDifferentChangeLog() })
        {
            PreferredSwarm = WatchSwarms.ResumingAfterRestarts,
        },
        new("ResumeTokenSkipsUnsettledEntries", () => new Rules { Watches = new ResumeTokenSkipsUnsettledEntries() })
        {
            PreferredSwarm = WatchSwarms.Resuming,
        },
        new("WatchReportsUnchosenWrite", () => new Rules { Watches = new WatchReportsUnchosenWrite() })
        {
            PreferredSwarm = WatchSwarms.Watching,
        },
        new("ReuseListingFromBeforeWatch", () => new Rules { Watches = new ReuseListingFromBeforeWatch() })
        {
            PreferredSwarm = WatchSwarms.Watching,
        },
        new("CountMemberWithMissingEntries", () => new Rules { Watches = new CountMemberWithMissingEntries() })
        {
            PreferredSwarm = WatchSwarms.Overflowing,
        },
        new("IgnoreLateFirstWrite", () => new Rules { Watches = new IgnoreLateFirstWrite() })
        {
            PreferredSwarm = WatchSwarms.Stalling,
        },
        new("CountAdoptedLeaseFromTakeover", () => new Rules { Expiration = new CountAdoptedLeaseFromTakeover() })
        {
            PreferredSwarm = Swarms.Leasing,
        },
        new("ReconfigureWithoutQuorumOverlap", () => new Rules { Reconfiguration = new ReconfigureWithoutQuorumOverlap() })
        {
            PreferredSwarm = Swarms.VoteChanges,
        },
        new("RangeReturnsUndecidedKey", () => new Rules { Ranges = new RangeReturnsUndecidedKey() })
        {
            PreferredSwarm = RangeSwarms.DivergentPages,
        },
        new("RangeBeyondShortestPage", () => new Rules { Ranges = new RangeBeyondShortestPage() })
        {
            PreferredSwarm = RangeSwarms.DivergentPages,
        },
        new("RangeReturnsExpiredValue", () => new Rules { Ranges = new RangeReturnsExpiredValue() })
        {
            PreferredSwarm = RangeSwarms.Expiring,
        },
        new("CopyWithoutIndexRow", () => new Rules { Ranges = new CopyWithoutIndexRow() })
        {
            PreferredSwarm = RangeSwarms.DivergentPages,
        },
        .. TransactionMutants.All,
        .. GroupMutants.All,
        .. OutageSwarms.Mutants,
        .. MoveMutants.All,
    ];

    /// <summary>
    /// Gets the swarm (the family of random simulation settings) that is most likely to detect this mutant. The general-purpose
    /// swarm also detects most mutants, but needs too many runs for a test.
    /// </summary>
    public Swarm PreferredSwarm { get; init; } = Swarms.StaleOwners;

    /// <summary>Runs one simulation of this mutant with the given seed, using <see cref="PreferredSwarm"/>.</summary>
    public SimResult RunFocused(ulong seed) => Run(seed, PreferredSwarm);

    /// <summary>Gets the unmodified protocol, in which no rule is disabled.</summary>
    public static Mutant None { get; } = new("none", () => Rules.Protocol);

    /// <summary>Runs one simulation of this mutant with the given seed.</summary>
    public SimResult Run(ulong seed, Swarm? swarm = null, List<string>? log = null) =>
        new Simulation(seed, swarm, CreateRules()) { Log = log }.Run();

    public static Mutant GetByName(string name) =>
        All.FirstOrDefault(t => t.Name == name)
        ?? throw new ArgumentException($"Unknown mutant '{name}'. Valid names: {string.Join(", ", All.Select(t => t.Name))}.");
}
