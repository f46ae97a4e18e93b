// Tests which responses a replica sends immediately, which responses wait for a disk sync, and which requests it accepts when the
// disk is full.
//
// The tests use the simulator's store, so writes stay unsynced until the test completes the sync.
using Firecloud.Protocol;
using Firecloud.Simulator.Simulation;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class ReplicaTests
{
    private const int Self = 2;
    private const uint All = 0b1111;
    private const ulong Boot = 7;
    private static readonly StoreRoom Full = new(IsFull: true, IsExhausted: false, 0);
    private static readonly StoreRoom Exhausted = new(IsFull: true, IsExhausted: true, 0);

    private readonly SimStore _store = new(1, 4, Rules.Protocol) { Identity = new StoreIdentity(1) { ClusterId = 1 } };
    private readonly Replica _replica;
    private ulong _round;

    public ReplicaTests()
    {
        _replica = New(_store);
        SetView(NodeState.Voting);
        Assert.IsType<Promises>(Assert.Single(_replica.Flush().AtOnce).Message);
    }

    [Fact]
    public void An_answer_waits_for_the_sync_and_what_comes_meanwhile_for_the_next_one()
    {
        Ask(0, ReplicaAsk.Accept);
        var output = _replica.Flush();
        Assert.True(output.MustSync);
        Assert.Empty(output.AtOnce);
        Assert.Equal([1ul], Rounds(output.AfterSync));
        Ask(0, ReplicaAsk.Confirm);
        Assert.False(_replica.HasOutput);
        Assert.False(_replica.Flush().MustSync, "Only one sync may be in flight at a time.");
        Sync();
        Assert.Equal([2ul], Rounds(_replica.Flush().AfterSync));
    }

    [Fact]
    public void A_read_overtakes_the_sync_of_other_keys_only()
    {
        Ask(0, ReplicaAsk.Accept);
        _replica.Flush();
        Ask(1, ReplicaAsk.Read, new Key("other"));
        Ask(1, ReplicaAsk.Read);
        var output = _replica.Flush();
        Assert.Equal([2ul], Rounds(output.AtOnce));
        Assert.Empty(output.AfterSync);
        Sync();
        Assert.Equal([3ul], Rounds(_replica.Flush().AfterSync));
    }

    // A response that depends on a promise must not be sent before the promise is durable. Mutant: unsyncedpromise.
    [Fact]
    public void What_rests_on_a_promise_overtakes_the_sync_once_that_is_synced()
    {
        Ask(0, ReplicaAsk.Confirm);
        var first = _replica.Flush();
        Assert.Equal([1ul], Rounds(first.AfterSync));
        Ask(0, ReplicaAsk.Confirm); // The ballot is promised, but the promise is not synced yet.
        Assert.False(_replica.HasOutput);
        Sync();
        Assert.Equal([2ul], Rounds(_replica.Flush().AfterSync));
        Sync();
        Ask(0, ReplicaAsk.Accept);
        Assert.Equal([3ul], Rounds(_replica.Flush().AfterSync));
        Ask(0, ReplicaAsk.Confirm);
        Ask(0, ReplicaAsk.Lookup, new Key("other"));
        Ask(0, ReplicaAsk.Lookup); // This Prepare reads the record that is being synced, so its response must wait.
        Assert.Equal([4ul, 5ul], Rounds(_replica.Flush().AtOnce));
        Sync();
        Assert.Equal([6ul], Rounds(_replica.Flush().AfterSync));
    }

    [Fact]
    public void What_came_together_is_answered_together_one_message_for_each_coordinator()
    {
        foreach (var from in (int[])[0, 1, 0])
            Ask(from, ReplicaAsk.Confirm);
        var output = _replica.Flush();
        Assert.Equal([0, 1], output.AfterSync.Select(m => m.Member));
        Assert.Equal([1ul, 3ul, 2ul], Rounds(output.AfterSync));
    }

    [Fact]
    public void A_full_disk_takes_new_values_only_where_the_others_are_no_quorum_and_an_exhausted_one_nothing()
    {
        _replica.Room = Full;
        Ask(0, ReplicaAsk.Accept);
        Assert.False(_replica.HasOutput, "A replica with a full disk must ignore the Accept while the other members form a quorum.");
        Ask(0, ReplicaAsk.Confirm);
        Assert.Equal([2ul], Rounds(_replica.Flush().AfterSync));
        Sync();
        SetView(NodeState.Voting, reachable: 0b0101);
        Ask(0, ReplicaAsk.Accept);
        Assert.Equal([3ul], Rounds(_replica.Flush().AfterSync));
        Sync();
        _replica.Room = Exhausted;
        Ask(0, ReplicaAsk.Confirm);
        Assert.False(_replica.HasOutput);
        Ask(0, ReplicaAsk.Read);
        Assert.Equal([5ul], Rounds(_replica.Flush().AtOnce));
    }

    [Fact]
    public void A_founding_member_votes_when_its_store_has_kept_the_cluster()
    {
        var store = new SimStore(1, 4, Rules.Protocol);
        var replica = New(store);
        replica.SetView(new ReplicaView(NodeState.Joining, All, All, 0) { ClusterId = 9, Founders = [1, 2, 3, 4] }, 0);
        var output = replica.Flush();
        Assert.Empty(output.AtOnce);
        Assert.IsType<ClusterKept>(Assert.Single(output.AfterSync).Message);
        var kept = store.Identity;
        Assert.Equal((9ul, 4, true), (kept.ClusterId, kept.Founders.Count, kept.IsWhole));
        Assert.False(replica.Votes);
    }

    [Fact]
    public void Without_its_memory_it_answers_nobody()
    {
        var store = new SimStore(1, 4, Rules.Protocol);
        var replica = New(store);
        replica.SetView(new ReplicaView(NodeState.LostMemory, All, All, 0) { ClusterId = 9 }, 0);
        Assert.All(replica.Flush().AfterSync, m => Assert.IsType<LifeQuestion>(m.Message));
        replica.OnSynced();
        replica.OnRequest(new ReplicaRequest(0, 1, Boot, [new(ReplicaAsk.Read, 1, 0, Ballot.None, Make.Key, null)]));
        Assert.True(replica.TryHandle(new StateQuestion(1, 1, 0, 0)));
        Assert.False(replica.HasOutput);
        Assert.True(store.Identity.IsRecovering);
    }

    [Fact]
    public void News_of_an_earlier_epoch_takes_no_replica_back_whose_store_is_new()
    {
        var record = new ConfigurationRecord(Make.Configuration());
        var (third, fourth) = (record.In(3), record.In(4));
        var store = new SimStore(1, 4, Rules.Protocol) { Identity = new StoreIdentity(1) { ClusterId = 1 } };
        var replica = New(store, fourth.Configuration);
        replica.Learn(third);
        Assert.False(replica.HasOutput);
        replica.Learn(fourth);
        replica.Flush();
        replica.OnSynced();
        Assert.Equal(4u, replica.Epoch);
        Assert.Equal(4u, store.Configuration!.Configuration.Epoch);
    }

    private static Replica New(IRecordStore store, Configuration? configuration = null) =>
        new(
            configuration ?? Make.Configuration(),
            Self,
            store,
            new ReplicaLimits(1000, new CatchUpLimits(100, 10, 1000)),
            new Random(7)
        );

    private static IEnumerable<ulong> Rounds(IEnumerable<ReplicaMessage> messages) =>
        messages.SelectMany(m => ((ReplicaAnswer)m.Message).Items).Select(i => i.Round);

    private void SetView(NodeState state, uint reachable = All) =>
        _replica.SetView(new ReplicaView(state, reachable, All, 0) { ClusterId = 1 }, 0);

    private void Ask(int from, ReplicaAsk ask, Key? key = null)
    {
        var ballot = ask == ReplicaAsk.Read ? Ballot.None : Make.Ballot(1);
        var record = ask == ReplicaAsk.Accept ? Make.Written(Make.Version(1, _round + 1), "v") : null;
        _replica.OnRequest(new ReplicaRequest(from, 1, Boot, [new(ask, ++_round, 0, ballot, key ?? Make.Key, record)]));
    }

    private void Sync()
    {
        _store.Synced(_store.Written);
        _replica.OnSynced();
    }
}
