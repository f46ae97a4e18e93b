// Tests that the simulator detects a violation of each state invariant. These invariants expose bugs long before a client could
// observe them.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Mutation;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Simulator;

public sealed class StateInvariantsTests
{
    private const ulong BootId = 7;
    private static readonly Key TestKey = new("a");
    private static readonly Ballot FirstBallot = new(1, 1, 0, BootId);
    private static readonly Ballot SecondBallot = new(1, 2, 3, BootId);
    private static readonly Record OldRecord = new() { Version = new RecordVersion(FirstBallot, 1), Value = [1] };
    private static readonly Record Tombstone = new() { Version = new RecordVersion(FirstBallot, 2) };

    private static readonly Configuration FourMembers = new(
        [.. Enumerable.Range(0, 4).Select(i => new Member($"n{i}", 1000 + i))],
        new Votes([2, 1, 1, 1]),
        1
    );

    private readonly StateInvariants _invariants = new(_ => FourMembers);

    [Theory, Trait("Category", "Extended")]
    [InlineData(nameof(StateInvariant.PromisesAreKept), "PrepareWithoutPromise")]
    [InlineData(nameof(StateInvariant.ReportedVersionsAreChosen), "GetReturnsUnchosenWrite")]
    [InlineData(nameof(StateInvariant.RequestsAreDecidedOnce), "RetryIgnoresDedupWatermark")]
    [InlineData(nameof(StateInvariant.PurgedTombstonesAreAcceptedByAll), "PurgeTombstoneAfterQuorum")]
    [InlineData(nameof(StateInvariant.IndexListsAllRecords), "CopyWithoutIndexRow")]
    public void Injected_protocol_bug_violates_the_expected_invariant_in_random_simulations(string invariant, string mutant) =>
        AssertViolated(invariant, mutant);

    internal static void AssertViolated(string invariant, string mutant)
    {
        var expected = Enum.Parse<StateInvariant>(invariant);
        for (var seed = 0ul; seed < MutantSeeds.MaxSchedules; seed++)
        {
            if (!Mutant.GetByName(mutant).RunFocused(seed).Simulation.Invariants!.Holds(expected))
                return;
        }
        Assert.Fail($"The mutant {mutant} did not violate {invariant} within {MutantSeeds.MaxSchedules} schedules.");
    }

    [Fact]
    public void Invariant_check_fails_when_a_ballot_round_number_increases_by_too_much()
    {
        SendRequest(1, ReplicaOperation.Confirm, FirstBallot);
        Assert.Null(_invariants.FirstViolated);
        SendRequest(2, ReplicaOperation.Confirm, SecondBallot with { Round = 1000 });
        Assert.Equal(StateInvariant.BallotsAreInBounds, _invariants.FirstViolated);
    }

    [Fact]
    public void Invariants_detect_a_replica_that_acknowledges_a_lower_ballot_in_a_later_response_batch()
    {
        SendRequest(1, ReplicaOperation.Confirm, FirstBallot);
        SendRequest(2, ReplicaOperation.Confirm, SecondBallot);
        SendResponses(2, ReplicaStatus.Ok, StoredRecord.None, 1);
        SendResponses(1, ReplicaStatus.Ok, StoredRecord.None, 1);
        Assert.Null(_invariants.FirstViolated);
        _invariants.BeginOutput();
        SendResponses(1, ReplicaStatus.Ok, StoredRecord.None, 1);
        Assert.Equal(StateInvariant.PromisesAreKept, _invariants.FirstViolated);
    }

    [Fact]
    public void Invariants_detect_a_replica_that_acknowledges_a_lower_ballot_after_a_higher_one()
    {
        SendRequest(1, ReplicaOperation.Confirm, FirstBallot);
        SendRequest(2, ReplicaOperation.Confirm, FirstBallot with { Round = 2 });
        SendResponses(2, ReplicaStatus.Ok, StoredRecord.None, 1);
        Assert.Null(_invariants.FirstViolated);
        SendResponses(1, ReplicaStatus.Ok, StoredRecord.None, 1);
        Assert.Equal(StateInvariant.PromisesAreKept, _invariants.FirstViolated);
    }

    [Fact]
    public void Invariants_detect_two_different_records_with_the_same_version()
    {
        SendRequest(1, ReplicaOperation.Accept, FirstBallot, OldRecord);
        Assert.Null(_invariants.FirstViolated);
        SendRequest(2, ReplicaOperation.Accept, FirstBallot, new Record { Version = OldRecord.Version, Value = [2] });
        Assert.Equal(StateInvariant.OneRecordPerVersion, _invariants.FirstViolated);
    }

    [Fact]
    public void Invariants_detect_a_Prepare_quorum_that_misses_a_chosen_record()
    {
        SendRequest(1, ReplicaOperation.Accept, FirstBallot, OldRecord);
        SendResponses(1, ReplicaStatus.Ok, StoredRecord.None, 0, 1);
        SendRequest(2, ReplicaOperation.Prepare, SecondBallot);
        SendResponses(2, ReplicaStatus.RecordReturned, StoredRecord.None, 0);
        Assert.Null(_invariants.FirstViolated); // Member 0 has only two votes, which is not a quorum.
        SendResponses(2, ReplicaStatus.RecordReturned, StoredRecord.None, 2);
        Assert.Equal(StateInvariant.PrepareFindsChosenVersions, _invariants.FirstViolated);
    }

    [Fact]
    public void Invariants_detect_a_value_that_reappears_after_its_tombstone_was_purged()
    {
        SendRequest(1, ReplicaOperation.Accept, FirstBallot, OldRecord);
        SendRequest(2, ReplicaOperation.Accept, FirstBallot, Tombstone);
        SendResponses(2, ReplicaStatus.Ok, StoredRecord.None, 0, 1, 2, 3);
        SendRequest(0, ReplicaOperation.Purge, FirstBallot, Tombstone);
        SendRequest(3, ReplicaOperation.Prepare, SecondBallot);
        Assert.Null(_invariants.FirstViolated);
        SendResponses(3, ReplicaStatus.RecordReturned, new StoredRecord(OldRecord, IsUnaccepted: true), 1);
        Assert.Equal(StateInvariant.PurgedKeysStayDeleted, _invariants.FirstViolated);
    }

    private void SendRequest(ulong round, ReplicaOperation operation, Ballot ballot, Record? record = null) =>
        _invariants.OnMessageSent(
            new ReplicaRequest(
                ballot.Node,
                1,
                BootId,
                [new ReplicaItem(operation, round, 0, ballot, operation == ReplicaOperation.Confirm ? default : TestKey, record)]
            )
        );

    private void SendResponses(ulong round, ReplicaStatus status, StoredRecord stored, params int[] members)
    {
        var item =
            status == ReplicaStatus.RecordReturned
                ? ReplicaResponseItem.WithRecord(round, stored, default)
                : new ReplicaResponseItem(status, round);
        foreach (var member in members)
            _invariants.OnMessageSent(new ReplicaResponse(member, 1, BootId, new CrashVector(4), [item]));
    }
}
