// The list of all mutants. Tests verify that the simulator detects each mutant, and docs/protocol.md describes the rule that each
// mutant disables.
using Firecloud.Protocol;
using static Firecloud.Simulator.Simulation.MutantRules;

namespace Firecloud.Simulator.Simulation;

/// <summary>A variant of the protocol in which one safety rule is deliberately disabled.</summary>
/// <param name="Name">The name of the mutant, as listed in docs/protocol.md.</param>
/// <param name="CreateRules">
/// A factory that creates the rules for one run. Each run needs a new instance, because some mutants keep state.
/// </param>
internal sealed record Mutant(string Name, Func<Rules> CreateRules)
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        new("quorum2", () => new TwoVotesFormQuorum()),
        new("countmembers", () => new HalfOfMembersFormQuorum()),
        new("repeated", () => new CountDuplicateResponses()),
        new("nolives", () => new CountStaleIncarnationVotes()),
        new("countheard", () => new CountUnacceptedRecords()),
        new("newestcounted", () => new UseStaleIncarnationRecords()),
        new("heardabove", () => new UnacceptedRecordAbovePromise()),
        new("lookupnopromise", () => new PrepareWithoutPromise()),
        new("keepballot", () => new KeepBallotAcrossEpochs()),
        new("noboot", () => new BallotWithoutBootId()),
        new("unsyncedread", () => new ReadUnsyncedRecord()) { PreferredSwarm = Swarm.ReadingUnsynced },
        new("unsyncedpromise", () => new ConfirmUnsyncedPromise()) { PreferredSwarm = Swarm.ReadingUnsynced },
        new("joinread", () => new GetWithoutConfirm()),
        new("oldconfirm", () => new GetJoinsEarlierConfirm()),
        new("nochosen", () => new GetReturnsUnchosenWrite()),
        new("nowriteback", () => new PrepareWithoutWriteBack()),
        new("anyread", () => new ReadWithoutQuorumAgreement()),
        new("withheldvalue", () => new TreatWithheldValueAsAbsent()) { PreferredSwarm = Swarm.LargeValues },
        new("evictinflight", () => new EvictKeyWithWriteInFlight()),
        new("evictlookup", () => new BlindWriteOvertakesPrepare()),
        new("reordered", () => new ExecuteReorderedRequests()),
        new("repeatedrequests", () => new ExecuteDuplicateRequests()),
        new("forgottenorder", () => new IgnoreGatewayEviction()) { PreferredSwarm = Swarm.GatewayEviction },
        new("blindanyballot", () => new FirstAttemptUnderAnyBallot()),
        new("lowretry", () => new RetryBelowFirstAttemptBallot()),
        new("samepath", () => new IgnoreOvertakenFirstAttempt()),
        new("belowfloor", () => new ExecuteBelowFloor()),
        new("blindforgetsnothing", () => new BlindWriteOmitsDedupWatermark()),
        new("nofloor", () => new RetryIgnoresDedupWatermark()),
        new("loosenno", () => new TrustUnrecordedFailedCondition()),
        new("nofence", () => new RetryDoesNotRecordFailedCondition()),
        new("noregister", () => new SkipIncarnationRegistration()) { PreferredSwarm = Swarm.Recovering },
        new("droppedfirst", () => new RecoverStalePurgeWatermark()) { PreferredSwarm = Swarm.Deleting },
        new("dropquorum", () => new PurgeTombstoneAfterQuorum()) { PreferredSwarm = Swarm.Deleting },
        new("nodropped", () => new IgnorePurgeWatermark()) { PreferredSwarm = Swarm.Deleting },
        new("exchangefree", () => new RepairIgnoresPurgeWatermark()) { PreferredSwarm = Swarm.Deleting },
        new("noforgotten", () => new AbsentKeyOmitsDedupWatermark()) { PreferredSwarm = Swarm.Deleting },
        new("rewriteold", () => new RewriteRejectedRecord()) { PreferredSwarm = Swarm.Deleting },
        new("toldexpired", () => new ExpireWithoutTombstone()) { PreferredSwarm = Swarm.Expiring },
        new("readerexpires", () => new ExpireByReaderClock()) { PreferredSwarm = Swarm.Expiring },
        new("lateread", () => new ReadReturnsExpiredValue()) { PreferredSwarm = Swarm.Expiring },
        new("earlyexpiry", () => new ExpireTooEarly()) { PreferredSwarm = Swarm.Expiring },
        new("leasebyclock", () => new ExpireLeaseByWallClock()) { PreferredSwarm = Swarm.Expiring },
        new("lateexpiry", () => new NeverExpireValues()) { PreferredSwarm = Swarm.Expiring },
        new("foundexpired", () => new WriteUsesExpiredValue()) { PreferredSwarm = Swarm.Expiring },
        new("expiredno", () => new RetryReturnsStateAfterExpiration()) { PreferredSwarm = Swarm.Expiring },
        new("believedreport", () => new TrustReplicaExpirationReport()),
        new("unsynced", () => new RespondBeforeSync()) { PreferredSwarm = Swarm.Crashing },
        new("readdold", () => new RejoinWithOldStore()) { PreferredSwarm = Swarm.MembershipChanges },
        new("oldchunk", () => new StateTransferAcrossEpochs()) { PreferredSwarm = Swarm.MembershipChanges },
        new("nosettle", () => new SettleLogEntryAfterAnyRead()) { PreferredSwarm = Swarm.Watching },
        new("oldlineage", () => new ResumeInDifferentChangeLog()) { PreferredSwarm = Swarm.Watching },
        new("earlytoken", () => new ResumeTokenSkipsUnsettledEntries()) { PreferredSwarm = Swarm.Watching },
        new("toldinflight", () => new WatchReportsUnchosenWrite()) { PreferredSwarm = Swarm.Watching },
        new("listfirst", () => new ReuseListingFromBeforeWatch()) { PreferredSwarm = Swarm.Watching },
        new("coveredhole", () => new CountMemberWithMissingEntries()) { PreferredSwarm = Swarm.Overflowing },
        new("latefirstwrite", () => new IgnoreLateFirstWrite()) { PreferredSwarm = Swarm.Stalling },
        new("adoptedlease", () => new CountAdoptedLeaseFromTakeover()) { PreferredSwarm = Swarm.Leasing },
        new("jump", () => new ReconfigureWithoutQuorumOverlap()) { PreferredSwarm = Swarm.VoteChanges },
    ];

    /// <summary>
    /// Gets the swarm that is most likely to detect this mutant. The broad swarm detects most mutants too, but needs more runs
    /// than the tests can afford.
    /// </summary>
    public Swarm PreferredSwarm { get; init; } = Swarm.StaleOwners;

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
