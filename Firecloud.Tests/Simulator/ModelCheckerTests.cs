// Tests that the model checker finds no violation in the correct protocol, and that it detects deliberately broken protocol
// variants (mutants). Each search covers a small, bounded configuration (a scope).
using Firecloud.Simulator;
using Firecloud.Simulator.ModelChecker;
using Firecloud.Simulator.Mutation;
using Xunit;

namespace Firecloud.Tests.Simulator;

public sealed class ModelCheckerTests
{
    // The limits stop a state-space explosion before it exhausts the machine's memory. They are ten times what the largest search
    // in these tests needs.
    private static readonly SearchLimits Limits = new()
    {
        States = 6_000_000,
        Bytes = 512L << 20,
        Threads = 1,
    };

    // The mutants (deliberately broken protocol variants) that the model checker cannot represent, each with the reason.
    private static readonly Dictionary<string, string> NotModelled = new()
    {
        ["CountDuplicateResponses"] = "the model stores responses as sets of members, so duplicates cannot occur",
        ["GetJoinsEarlierConfirm"] = "the model sends a separate Confirm for every get",
        ["TreatWithheldValueAsAbsent"] = "the model has no large values",
        ["DeltaOnWrongBase"] = "the model has no encoding of values",
        ["BlindWriteOvertakesPrepare"] = "a blind write in the model waits for the Prepare of its key",
        ["ExecuteDuplicateRequests"] = "the model assumes that the transport delivers a request at most once",
        ["IgnoreGatewayEviction"] = "the model never evicts a gateway",
        ["StartAfterGatewayEviction"] = "the model never evicts a gateway",
        ["ExecuteBelowFloor"] = "the ballot of a floor in the model never exceeds the highest ballot that its coordinator knows",
        ["ExpireWithoutTombstone"] = "the model has no expiry",
        ["ExpireByReaderClock"] = "the model has no expiry",
        ["ReadReturnsExpiredValue"] = "the model has no expiry",
        ["ExpireTooEarly"] = "the model has no expiry",
        ["ExpireLeaseByWallClock"] = "the model has no expiry",
        ["RestartSlidingExpiration"] = "the model has no expiry",
        ["WriteHidesExpiration"] = "the model has no watchers",
        ["WatchIgnoresLoggedExpiration"] = "the model has no watchers",
        ["FollowLocalClock"] = "the model has no expiry",
        ["HistoryCoversFirstAttempts"] = "the model has no retry history",
        ["TrustLocalClockAtStart"] = "the model has no expiry",
        ["NeverExpireValues"] = "the model has no expiry",
        ["WriteUsesExpiredValue"] = "the model has no expiry",
        ["RetryReturnsStateAfterExpiration"] = "the model has no expiry",
        ["TrustReplicaExpirationReport"] = "the model has no expiry",
        ["SettleLogEntryAfterAnyRead"] = "the model has no watchers",
        ["ReportNewKeyAsDeleted"] = "the model has no watchers",
        ["WatchReportsUnchosenWrite"] = "the model has no watchers",
        ["ReuseListingFromBeforeWatch"] = "the model has no watchers",
        ["ResumeInDifferentChangeLog"] = "the model has no watchers",
        ["ResumeTokenSkipsUnsettledEntries"] = "the model has no watchers",
        ["CountMemberWithMissingEntries"] = "the model has no watchers",
        ["IgnoreLateFirstWrite"] = "the model has no watchers",
        ["CountAdoptedLeaseFromTakeover"] = "the model has no expiry",
        ["RangeReturnsUndecidedKey"] = "the model has no range reads",
        ["RangeBeyondShortestSlice"] = "the model has no range reads",
        ["RangeReturnsExpiredValue"] = "the model has no range reads",
        ["CopyWithoutIndexRow"] = "the model has no range reads",
        ["RunWriteOfDepartedClient"] = "the clients of the model never give up",
        ["AddAfterReplacement"] = "the clients of the model never give up",
        ["RetryAfterOutage"] = "the clients of the model never give up",
        ["ExecuteRetransmittedWrite"] = "the clients of the model never give up",
        ["VoteWithAnyEmptyStore"] = "the model has no heartbeats, and knows which stores may vote",
        ["VoteBeforeStoreIsVerified"] = "the model has no heartbeats, and knows which stores may vote",
        ["IgnoreNewerBatch"] = "the model has no old copies of a store",
        ["RespondBeforeSync"] = "the model syncs every step immediately",
        ["ReadUnsyncedRecord"] = "the model syncs every step immediately",
        ["ConfirmUnsyncedPromise"] = "the model syncs every step immediately",
    };

    public static TheoryData<string> Scopes => [.. NamedScope.Small.Select(s => s.Name)];

    public static TheoryData<string> Mutants => [.. NamedScope.ByMutant.Keys];

    [Theory]
    [InlineData(0, 0, 0)]
    [InlineData(0, 3, 3)]
    [InlineData(1, 3, 1)]
    [InlineData(3, 1, 1)]
    public void Violation_takes_precedence_over_an_incomplete_search_in_the_exit_code(int first, int second, int expected) =>
        Assert.Equal(expected, ModelCheckerProgram.CombineExitCodes([first, second]));

    [Theory, MemberData(nameof(Scopes))]
    [Trait("Category", "Extended")]
    public void ModelChecker_finds_no_violation_in_an_exhaustive_search_of_a_small_configuration(string name)
    {
        var (result, trace) = Explore(NamedScope.Resolve([name])[0].Flags, ModelRules.Protocol, Limits);
        Assert.True(result.Outcome == SearchOutcome.Exhausted, $"{result}{trace}");
    }

    [Theory, MemberData(nameof(Mutants))]
    [Trait("Category", "Extended")]
    public void ModelChecker_finds_a_violation_only_when_a_bug_is_injected_into_the_protocol(string mutant) =>
        AssertMutantIsDetected(mutant, maxControlStates: 30_000);

    [Theory, MemberData(nameof(Mutants)), Trait("Category", "Soak")]
    public void Correct_protocol_passes_a_search_that_is_large_enough_to_find_an_injected_bug(string mutant) =>
        AssertMutantIsDetected(mutant, maxControlStates: long.MaxValue);

    // Asserts that the model checker finds a violation in the mutant. A control run with the unmodified protocol must find none,
    // which shows that the mutant is the cause.
    private static void AssertMutantIsDetected(string mutant, long maxControlStates)
    {
        var flags = NamedScope.ByMutant[mutant];
        var found = Explore(flags, ModelRules.ForMutant(mutant), Limits).Result;
        Assert.True(found.Outcome == SearchOutcome.Violation, found.ToString());
        var (control, trace) = Explore(
            flags,
            ModelRules.Protocol,
            Limits with
            {
                States = Math.Min(found.States, maxControlStates),
            }
        );
        Assert.True(control.Outcome != SearchOutcome.Violation, $"{control}{trace}");
    }

    [Fact]
    public void Every_injected_protocol_bug_is_model_checked_or_has_a_documented_exemption()
    {
        // The model covers neither transactions nor multi-cell clusters, so the mutants for those features are excluded.
        var mutants = Mutant.SingleCell;
        Assert.Equal(mutants.Select(t => t.Name).Order(), NamedScope.ByMutant.Keys.Concat(NotModelled.Keys).Order());
        Assert.Equal(ModelRules.ByMutant.Keys.Order(), NamedScope.ByMutant.Keys.Order());
    }

    [Fact, Trait("Category", "Extended")]
    public void Protocol_is_safe_without_the_defensive_checks_for_records_with_a_higher_version()
    {
        var (result, trace) = Explore(
            NamedScope.ByMutant["UnacceptedRecordAbovePromise"],
            new ModelRules { StepsDownOnHigherVersion = false, RejectsAcceptBelowRecord = false },
            Limits
        );
        Assert.True(result.Outcome == SearchOutcome.Exhausted, $"{result}{trace}");
    }

    [Fact, Trait("Category", "Extended")]
    public void ModelChecker_finds_a_violation_when_a_streamed_repair_accepts_an_undecided_value()
    {
        var rules = new ModelRules { RepairAcceptsOnlyDecided = false };
        var result = Explore("--calls p@0,x@1,r,g@1:3 --rounds 1 --with stream", rules, Limits).Result;
        Assert.Equal(SearchOutcome.Violation, result.Outcome);
    }

    [Fact]
    public void ModelChecker_prints_the_steps_that_lead_to_a_violation()
    {
        var (result, trace) = Explore(
            NamedScope.ByMutant["TwoVotesFormQuorum"],
            ModelRules.ForMutant("TwoVotesFormQuorum"),
            Limits
        );
        Assert.Contains(result.Violation!, trace, StringComparison.Ordinal);
        Assert.Contains("is sent to coordinator", trace, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("--calls q")]
    [InlineData("--calls p@7")]
    [InlineData("--votes 1,1,1,1,1")]
    [InlineData("--votes 0,0")]
    [InlineData("--changes +3")]
    [InlineData("--changes +0,1")]
    [InlineData("--votes 1,0 --changes -1")]
    [InlineData("--changes 0=1")]
    [InlineData("--with nothing")]
    [InlineData("--rounds 40")]
    [InlineData("--rounds")]
    [InlineData("--rounds 0")]
    [InlineData("--coordinators 0")]
    [InlineData("--calls p:0")]
    [InlineData("--calls p:2,g:1")]
    [InlineData("--calls p --calls g")]
    [InlineData("--nothing 1")]
    public void ModelChecker_rejects_invalid_flags(string flags) => Assert.Throws<ArgumentException>(() => new Scope(flags));

    private static (SearchResult Result, string Trace) Explore(string flags, ModelRules rules, SearchLimits limits)
    {
        var search = new StateSpaceSearch(new QuorumStateSpace(new Scope(flags), rules), limits);
        var result = search.Run();
        return (result, string.Concat(search.Trace().Select(line => Environment.NewLine + line)));
    }
}
