// Tests that the simulator detects every mutant, which is a protocol variant with one rule disabled. Mutants that fail rarely
// have scripted schedules, and the others are detected by random schedules. docs/internals/testing.md lists all mutants.
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Simulation;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Simulator;

public sealed class MutantTests(ITestOutputHelper output)
{
    // The maximum number of random schedules to try per mutant. It has a wide margin, because unrelated code changes affect how
    // soon a mutant is detected.
    private const ulong MaxSchedules = 6000;

    // Starting seeds that are known to detect hard-to-find mutants. An outdated seed only makes the search slower, and the test
    // output then shows a replacement.
    private static readonly Dictionary<string, ulong> FirstSeeds = new()
    {
        ["EvictKeyWithWriteInFlight"] = 5162,
        ["ReconfigureWithoutQuorumOverlap"] = 4506,
        ["SettleLogEntryAfterAnyRead"] = 377,
        ["StateTransferAcrossEpochs"] = 123,
        ["ResumeTokenSkipsUnsettledEntries"] = 624,
        ["RejoinWithOldStore"] = 582,
        ["RangeBeyondShortestPage"] = 2880,
        ["CountAdoptedLeaseFromTakeover"] = 262,
        ["EarlyCheck"] = 32,
        ["UncheckedLocks"] = 122,
        ["UncheckedReads"] = 43,
        ["UncheckedReadOnly"] = 113,
        ["AbsentIsAbsent"] = 1254,
        ["CheckIgnoresPurgeWatermark"] = 31,
        ["CheckModified"] = 3930,
        ["LateReadVersion"] = 25,
        ["ReadLocked"] = 191,
        ["LockTwice"] = 52,
        ["RewriteUnlocks"] = 610,
        ["FinishAny"] = 12,
        ["ExpireLocked"] = 168,
        ["SameId"] = 413,
        ["AnyDecision"] = 3083,
        ["DeletedSlotIsAborted"] = 1324,
        ["CommitWithoutLeader"] = 51,
        ["EarlySlotReuse"] = 74,
        ["EarlySlotDeletion"] = 129,
        ["BlindSlotDeletion"] = 155,
        ["KeepRecordFromEarlierMove"] = 114,
        ["ResumeInDifferentChangeLog"] = 73,
        ["PullBeforeSeal"] = 646,
        ["PullAfterRelease"] = 921,
        ["FingerprintOmitsArrival"] = 100,
        ["BlindWriteWhileImporting"] = 646,
        ["ArrivalWithoutPurgeWatermark"] = 89,
    };

    public static TheoryData<string> Scripted => [.. Scripts.ByName.Keys];

    public static TheoryData<string> Random => [.. Mutant.All.Select(t => t.Name).Where(n => !Scripts.ByName.ContainsKey(n))];

    [Theory, MemberData(nameof(Scripted))]
    public void Scripted_schedule_violates_linearizability_only_when_a_protocol_bug_is_injected(string script)
    {
        var unmodified = Scripts.Run(script, Rules.Protocol);
        Assert.True(unmodified.IsOk, unmodified.IsOk ? "" : unmodified.Report());
        var mutated = Scripts.Run(script, Mutant.GetByName(Scripts.GetMutantName(script)).CreateRules());
        Assert.True(mutated.Failure == FailureKind.NotLinearizable, mutated.Report());
    }

    [Theory, MemberData(nameof(Random))]
    public void Random_simulations_detect_an_injected_protocol_bug(string name)
    {
        var mutant = Mutant.GetByName(name);
        for (var i = 0ul; i < MaxSchedules; i++)
        {
            var seed = (FirstSeeds.GetValueOrDefault(name) + i) % MaxSchedules;
            if (!mutant.RunFocused(seed).DetectsMutant)
                continue;
            output.WriteLine($"Seed {seed} detects {name}.");
            return;
        }
        Assert.Fail($"The mutant {name} was not detected within {MaxSchedules} schedules.");
    }

    // The state invariant finds this mutant first, so the previous test does not show that clients would notice the missing key.
    [Fact]
    public void Range_read_violates_linearizability_when_a_copied_record_has_no_index_row()
    {
        var mutant = Mutant.GetByName("CopyWithoutIndexRow");
        var results = Enumerable.Range(0, (int)MaxSchedules).Select(seed => mutant.RunFocused((ulong)seed));
        Assert.True(results.Any(r => r.Failure == FailureKind.NotLinearizable), "No range read omitted a key that exists.");
    }

    // Ordinary random schedules rarely make a coordinator evict a gateway from its table. This test therefore reuses schedules
    // that were designed to expose an injected eviction bug (IgnoreGatewayEviction), but runs them with the correct protocol.
    [Fact]
    public void Simulation_stays_linearizable_when_coordinators_evict_gateways_from_their_tables()
    {
        var unmodified = Mutant.GetByName("IgnoreGatewayEviction") with { CreateRules = () => Rules.Protocol };
        for (var seed = 0ul; seed < 400; seed++)
        {
            var result = unmodified.RunFocused(seed);
            Assert.True(result.IsOk, result.IsOk ? "" : result.Report());
        }
    }

    // The shard owner and the replica each have a redundant check of a record's ballot. Either check alone keeps these scripted
    // schedules linearizable, although it does not protect every possible schedule.
    [Theory]
    [InlineData("UnacceptedRecordAbovePromise")]
    [InlineData("UnacceptedRecordAbovePromise, an increment")]
    [InlineData("UnacceptedRecordAbovePromise, in a recovery")]
    public void History_stays_linearizable_when_only_one_of_the_two_redundant_ballot_checks_is_enabled(string script)
    {
        foreach (
            var redundantCheck in (Rules[])
                [
                    new Rules { Ballots = new MutantRules.OnlyOwnerChecksRecordBallot() },
                    new Rules { Ballots = new MutantRules.OnlyReplicaChecksRecordBallot() },
                ]
        )
        {
            var result = Scripts.Run(script, redundantCheck);
            // With one of the two ballot checks disabled, the replica state violates an invariant, but clients cannot see that.
            Assert.False(result.ClientsDetectMutant, result.Report());
        }
    }

    [Fact]
    public void Every_scripted_simulation_is_named_after_the_injected_protocol_bug_that_it_exposes() =>
        Assert.All(Scripts.ByName.Keys, name => Mutant.GetByName(Scripts.GetMutantName(name)));
}
