using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Transactions;
using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Options;
using Firecloud.Simulator.Schedules;
using static Firecloud.Simulator.Mutation.MutantRules;

namespace Firecloud.Simulator.Mutation;

/// <summary>A variant of the protocol in which one safety rule is deliberately disabled.</summary>
/// <param name="Name">The name of the mutant, which <c>scripts/sim.sh --mutant</c> accepts.</param>
/// <param name="CreateRules">
/// A factory that creates the rules for one run. Each run needs a new instance, because some mutants keep state.
/// </param>
internal sealed record Mutant(string Name, Func<Rules> CreateRules)
{
    /// <summary>Gets the mutants that need neither transactions nor several cells.</summary>
    public static IReadOnlyList<Mutant> SingleCell { get; } =
    [
        new("TwoVotesFormQuorum", () => new Rules { Quorums = new TwoVotesFormQuorum() }),
        new("HalfOfMembersFormQuorum", () => new Rules { Quorums = new HalfOfMembersFormQuorum() }),
        new("CountStaleIncarnationVotes", () => new Rules { Quorums = new CountStaleIncarnationVotes() }),
        new("CountUnacceptedRecords", () => new Rules { Quorums = new CountUnacceptedRecords() }),
        new("PrepareWithoutPromise", () => new Rules { Ballots = new PrepareWithoutPromise() }),
        new("KeepBallotAcrossEpochs", () => new Rules { Reconfiguration = new KeepBallotAcrossEpochs() }),
        new("GetReturnsUnchosenWrite", () => new Rules { Reads = new GetReturnsUnchosenWrite() }),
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
        new("FirstAttemptUnderAnyBallot", () => new Rules { AtMostOnce = new FirstAttemptUnderAnyBallot() }),
        new("RetryBelowFirstAttemptBallot", () => new Rules { AtMostOnce = new RetryBelowFirstAttemptBallot() }),
        new("IgnoreOvertakenFirstAttempt", () => new Rules { AtMostOnce = new IgnoreOvertakenFirstAttempt() }),
        new("ExecuteBelowFloor", () => new Rules { AtMostOnce = new ExecuteBelowFloor() }),
        new("BlindWriteOmitsDedupWatermark", () => new Rules { AtMostOnce = new BlindWriteOmitsDedupWatermark() }),
        new("RetryIgnoresDedupWatermark", () => new Rules { AtMostOnce = new RetryIgnoresDedupWatermark() }),
        new("HistoryCoversFirstAttempts", () => new Rules { AtMostOnce = new HistoryCoversFirstAttempts() })
        {
            PreferredSwarm = Swarms.HotKey,
        },
        new("TrustUnrecordedFailedCondition", () => new Rules { AtMostOnce = new TrustUnrecordedFailedCondition() }),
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
        new("RepairAfterPurge", () => new Rules { Purging = new RepairAfterPurge() }) { PreferredSwarm = Swarms.Streaming },
        new("AbsentKeyOmitsDedupWatermark", () => new Rules { Purging = new AbsentKeyOmitsDedupWatermark() })
        {
            PreferredSwarm = Swarms.Deleting,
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
            PreferredSwarm = Swarms.Leasing,
        },
        new("RestartSlidingExpiration", () => new Rules { Expiration = new RestartSlidingExpiration() })
        {
            PreferredSwarm = Swarms.Sliding,
        },
        new("FollowLocalClock", () => new Rules { Expiration = new FollowLocalClock() }) { PreferredSwarm = Swarms.WrongClock },
        new("TrustLocalClockAtStart", () => new Rules { Expiration = new TrustLocalClockAtStart() })
        {
            PreferredSwarm = Swarms.WrongClock,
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
        new("RejoinWithOldStore", () => new Rules { Reconfiguration = new RejoinWithOldStore() })
        {
            PreferredSwarm = Swarms.MembershipChanges,
        },
        new("SettleLogEntryAfterAnyRead", () => new Rules { Watches = new SettleLogEntryAfterAnyRead() })
        {
            PreferredSwarm = WatchSwarms.Watching,
        },
        new("ReportNewKeyAsDeleted", () => new Rules { Watches = new ReportNewKeyAsDeleted() })
        {
            PreferredSwarm = WatchSwarms.Resuming,
        },
        new("ResumeInDifferentChangeLog", () => new Rules { Watches = new ResumeInDifferentChangeLog() })
        {
            PreferredSwarm = WatchSwarms.ResumingAfterRestarts,
        },
        new("ReconfigureWithoutQuorumOverlap", () => new Rules { Reconfiguration = new ReconfigureWithoutQuorumOverlap() })
        {
            PreferredSwarm = Swarms.VoteChanges,
        },
        new("RangeReturnsUndecidedKey", () => new Rules { Ranges = new RangeReturnsUndecidedKey() })
        {
            PreferredSwarm = RangeSwarms.DivergentSlices,
        },
        new("RangeReturnsExpiredValue", () => new Rules { Ranges = new RangeReturnsExpiredValue() })
        {
            PreferredSwarm = RangeSwarms.Expiring,
        },
        new("CopyWithoutIndexRow", () => new Rules { Ranges = new CopyWithoutIndexRow() })
        {
            PreferredSwarm = RangeSwarms.DivergentSlices,
        },
        .. PatchedMutants.SingleCell,
    ];

    public static IReadOnlyList<Mutant> All { get; } =
    [
        .. SingleCell,
        .. TransactionMutants.All.Select(WithReplicatedLocks),
        .. PatchedMutants.Transactions.Select(WithReplicatedLocks),
        .. CommitLogMutants.All,
        .. SettlementMutants.All,
        .. PatchedMutants.Groups,
        .. GroupMutants.All,
        .. AtomicReadMutants.All,
        .. SnapshotMutants.All,
        .. BlindCommitMutants.All,
        .. DeletionMutants.All,
        .. PatchedMutants.Pages,
        .. PageMutants.All,
        .. LargeCommitMutants.All,
        new("SlotInRandomCell", () => new Rules { Transactions = new SlotInRandomCell() })
        {
            PreferredSwarm = OutageSwarms.Outage,
        },
        .. MoveMutants.All,
        .. CellLogMutants.All,
        .. PatchedMutants.SeveralCells,
        .. PatchedMutants.UnitTested,
        .. AttachmentMutants.All,
        new("ScanWithoutQuorumAgreement", () => new Rules { Quorums = new ScanWithoutQuorumAgreement() })
        {
            PreferredSwarm = RangeSwarms.DivergentSlices,
            UnitTest = "Scan_does_not_resurrect_a_deleted_key_when_one_member_returns_stale_results",
        },
        new("SuppressGapEvent", () => new Rules { Watches = new SuppressGapEvent() })
        {
            PreferredSwarm = WatchSwarms.Watching,
            UnitTest = "Watch_reports_missed_changes_if_only_a_minority_of_members_has_complete_change_logs",
        },
    ];

    /// <summary>
    /// Gets the swarm (the family of random simulation settings) that is most likely to detect this mutant. The general-purpose
    /// swarm also detects most mutants, but needs too many runs for a test.
    /// </summary>
    public Swarm PreferredSwarm { get; init; } = Swarms.StaleOwners;

    /// <summary>Gets the changes to the source code. A mutant with patches runs only in <see cref="PatchedProtocol"/>.</summary>
    public IReadOnlyList<Patch> Patches { get; init; } = [];

    /// <summary>Gets a description of the bug that this mutant's source patches introduce.</summary>
    public string? Description { get; init; }

    /// <summary>Gets the failure that the scripted schedules of this mutant must cause.</summary>
    public FailureKind ScriptFailure { get; init; } = FailureKind.NotLinearizable;

    /// <summary>Gets the name of the test that detects this mutant if the simulator cannot.</summary>
    public string? UnitTest { get; init; }

    /// <summary>Gets the commit mode that all transactions prefer, or null if the seed selects it.</summary>
    public CommitMode? PreferredMode { get; init; }

    public bool IsPatched => Patches.Count > 0;

    /// <summary>Gets the names of the scripted schedules that detect this mutant.</summary>
    public IEnumerable<string> ScriptNames => Scripts.ByName.Keys.Where(script => Scripts.GetMutantName(script) == Name);

    /// <summary>Gets a value indicating whether the tests rely on random schedules to detect this mutant.</summary>
    public bool NeedsSeed => UnitTest is null && !ScriptNames.Any();

    /// <summary>Runs one simulation of this mutant with the given seed, using <see cref="PreferredSwarm"/>.</summary>
    public SimResult RunFocused(ulong seed) => Run(seed, PreferredSwarm);

    /// <summary>Gets the unmodified protocol, in which no rule is disabled.</summary>
    public static Mutant None { get; } = new("none", () => Rules.Protocol);

    /// <summary>Runs one simulation of this mutant with the given seed.</summary>
    public SimResult Run(ulong seed, Swarm? swarm = null, List<string>? log = null) =>
        WithPatches(() => new Simulation(seed, swarm, CreateRules(), PreferredMode) { Log = log }.Run());

    public SimResult RunScript(string script) => WithPatches(() => Scripts.Run(script, CreateRules()));

    /// <summary>Calls a function while the patches of this mutant are enabled on the current thread.</summary>
    public T WithPatches<T>(Func<T> function) => IsPatched ? PatchedProtocol.WithMutant(Name, function) : function();

    public static Mutant GetByName(string name) =>
        All.FirstOrDefault(t => t.Name == name)
        ?? throw new ArgumentException($"Unknown mutant '{name}'. Valid names: {string.Join(", ", All.Select(t => t.Name))}.");

    private static Mutant WithReplicatedLocks(Mutant mutant) => mutant with { PreferredMode = CommitMode.ReplicatedLocks };
}
