// Tests that each of the simulator's state invariants detects a violation. Without these invariants, a bug would become visible
// to clients much later or never.
using Firecloud.Protocol;
using Firecloud.Simulator.Simulation;
using Xunit;
using Record = Firecloud.Protocol.Record;

namespace Firecloud.Tests.Simulator;

public sealed class StateInvariantsTests
{
    private const ulong MostSchedules = 1000;
    private const ulong Boot = 7;
    private static readonly Key A = new("a");
    private static readonly Ballot First = new(1, 1, 0, Boot);
    private static readonly Ballot Second = new(1, 2, 3, Boot);
    private static readonly Record Old = new() { Version = new EntryVersion(First, 1), Value = [1] };
    private static readonly Record Tombstone = new() { Version = new EntryVersion(First, 2) };

    private static readonly Configuration Four = new(
        [.. Enumerable.Range(0, 4).Select(i => new Member($"n{i}", 1000 + i))],
        new Votes([2, 1, 1, 1]),
        1
    );

    private readonly StateInvariants _states = new(_ => Four);

    [Theory]
    [InlineData(nameof(StateInvariant.PromisesAreKept), "lookupnopromise")]
    [InlineData(nameof(StateInvariant.ChosenIsChosen), "nochosen")]
    [InlineData(nameof(StateInvariant.RequestsAreDecidedOnce), "nofloor")]
    [InlineData(nameof(StateInvariant.DroppedIsAcceptedByAll), "dropquorum")]
    [InlineData(nameof(StateInvariant.NothingChosenIsLost), "unsynced")]
    public void Random_schedules_of_a_planted_bug_break_it(string invariant, string trap)
    {
        var which = Enum.Parse<StateInvariant>(invariant);
        for (var seed = 0ul; seed < MostSchedules; seed++)
        {
            if (!Trap.Named(trap).RunFocused(seed).World.Invariants!.Holds(which))
                return;
        }
        Assert.Fail($"The mutant {trap} did not violate {invariant} within {MostSchedules} schedules.");
    }

    [Fact]
    public void Record_above_its_promise_is_noticed()
    {
        Assert.Null(Scripts.Play("heardabove", Rules.Protocol).World.Invariants!.Broken);
        Assert.False(
            Scripts
                .Play("heardabove", Trap.Named("heardabove").Make())
                .World.Invariants!.Holds(StateInvariant.RecordsAreBelowPromises)
        );
    }

    [Fact]
    public void Ballot_that_jumps_is_noticed()
    {
        Ask(1, ReplicaAsk.Confirm, First);
        Assert.Null(_states.Broken);
        Ask(2, ReplicaAsk.Confirm, Second with { Round = 1000 });
        Assert.Equal(StateInvariant.BallotsAreInBounds, _states.Broken);
    }

    [Fact]
    public void Promise_that_is_broken_is_noticed_and_the_order_of_what_goes_out_together_is_none()
    {
        Ask(1, ReplicaAsk.Confirm, First);
        Ask(2, ReplicaAsk.Confirm, Second);
        Answer(2, ReplicaVerdict.Ok, StoredRecord.None, 1);
        Answer(1, ReplicaVerdict.Ok, StoredRecord.None, 1);
        Assert.Null(_states.Broken);
        _states.BeginOutput();
        Answer(1, ReplicaVerdict.Ok, StoredRecord.None, 1);
        Assert.Equal(StateInvariant.PromisesAreKept, _states.Broken);
    }

    [Fact]
    public void Promise_that_is_broken_to_the_same_coordinator_is_noticed_at_once()
    {
        Ask(1, ReplicaAsk.Confirm, First);
        Ask(2, ReplicaAsk.Confirm, First with { Round = 2 });
        Answer(2, ReplicaVerdict.Ok, StoredRecord.None, 1);
        Assert.Null(_states.Broken);
        Answer(1, ReplicaVerdict.Ok, StoredRecord.None, 1);
        Assert.Equal(StateInvariant.PromisesAreKept, _states.Broken);
    }

    [Fact]
    public void Version_of_two_records_is_noticed()
    {
        Ask(1, ReplicaAsk.Accept, First, Old);
        Assert.Null(_states.Broken);
        Ask(2, ReplicaAsk.Accept, First, new Record { Version = Old.Version, Value = [2] });
        Assert.Equal(StateInvariant.OneRecordPerVersion, _states.Broken);
    }

    [Fact]
    public void Lookup_that_misses_what_is_chosen_is_noticed()
    {
        Ask(1, ReplicaAsk.Accept, First, Old);
        Answer(1, ReplicaVerdict.Ok, StoredRecord.None, 0, 1);
        Ask(2, ReplicaAsk.Lookup, Second);
        Answer(2, ReplicaVerdict.Held, StoredRecord.None, 0);
        Assert.Null(_states.Broken); // Member 0 has only two votes, which is not a quorum.
        Answer(2, ReplicaVerdict.Held, StoredRecord.None, 2);
        Assert.Equal(StateInvariant.LookupsMissNothing, _states.Broken);
    }

    [Fact]
    public void Value_from_before_a_dropped_tombstone_is_noticed()
    {
        Ask(1, ReplicaAsk.Accept, First, Old);
        Ask(2, ReplicaAsk.Accept, First, Tombstone);
        Answer(2, ReplicaVerdict.Ok, StoredRecord.None, 0, 1, 2, 3);
        Ask(0, ReplicaAsk.Drop, First, Tombstone);
        Ask(3, ReplicaAsk.Lookup, Second);
        Assert.Null(_states.Broken);
        Answer(3, ReplicaVerdict.Held, new StoredRecord(Old, Heard: true), 1);
        Assert.Equal(StateInvariant.NothingDroppedComesBack, _states.Broken);
    }

    private void Ask(ulong round, ReplicaAsk ask, Ballot ballot, Record? record = null) =>
        _states.Sent(
            new ReplicaRequest(
                ballot.Node,
                1,
                Boot,
                [new ReplicaItem(ask, round, 0, ballot, ask == ReplicaAsk.Confirm ? default : A, record)]
            )
        );

    private void Answer(ulong round, ReplicaVerdict verdict, StoredRecord stored, params int[] members)
    {
        var item =
            verdict == ReplicaVerdict.Held
                ? ReplicaAnswerItem.Held(round, stored, default)
                : new ReplicaAnswerItem(verdict, round);
        foreach (var member in members)
            _states.Sent(new ReplicaAnswer(member, 1, Boot, new Lives(4), [item]));
    }
}
