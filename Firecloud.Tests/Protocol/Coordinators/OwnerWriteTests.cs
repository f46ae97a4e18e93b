// Tests writes on the coordinator that owns a shard, and the behavior of that coordinator when it loses its ballot. See
// docs/internals/protocol.md.
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class OwnerWriteTests
{
    private readonly OwnerHarness _owner = new OwnerHarness().BecomeOwner();

    [Fact]
    public void Unconditional_put_completes_with_a_single_Accept_broadcast()
    {
        var sent = Assert.Single(_owner.Submit(1, Make.Put("v")));
        Assert.Equal((ReplicaOperation.Accept, _owner.Ballot, 1ul), (sent.Operation, sent.Ballot, sent.Record!.Version.Sequence));
        _owner.DeliverAll();
        Assert.Equal(ReplyStatus.Done, _owner.ReplyTo(1)!.Status);
        Assert.Empty(_owner.Flush());
    }

    public static TheoryData<int[]> Subsets => [.. MemberSet.FirstN(4).GetSubsets().Select(s => s.ToArray())];

    [Theory, MemberData(nameof(Subsets))]
    public void Blind_put_completes_if_and_only_if_a_quorum_accepts(int[] members)
    {
        _owner.Submit(1, Make.Put("v"));
        foreach (var i in members)
            _owner.Deliver(i);
        var quorum = members is [0, 1] or [0, 2] or [0, 3] or [1, 2, 3] or [0, 1, 2] or [0, 1, 3] or [0, 2, 3] or [0, 1, 2, 3];
        Assert.Equal(quorum, _owner.ReplyTo(1) is { Status: ReplyStatus.Done });
        Assert.Equal(quorum ? 1 : 0, _owner.Replies.Count);
    }

    [Fact]
    public void Owner_counts_duplicate_responses_from_a_member_only_once()
    {
        var sent = _owner.Submit(1, Make.Put("v"));
        var response = _owner.GetResponse(1, [.. sent]);
        for (var i = 0; i < 5; i++)
            _owner.Proposer.OnResponse(response);
        _owner.Flush();
        Assert.Empty(_owner.Replies);
    }

    [Fact]
    public void Owner_discards_the_vote_of_a_member_that_has_since_lost_its_state()
    {
        _owner.Submit(1, Make.Put("v"));
        _owner.Replicas.Stores[0].CrashVector = new CrashVector(4).WithIncarnation(1, 1);
        _owner.Deliver(1, 0);
        Assert.Empty(_owner.Replies);
        _owner.Deliver(2);
        Assert.Equal(ReplyStatus.Done, _owner.ReplyTo(1)!.Status);
    }

    [Theory]
    [InlineData(0ul, 1u)]
    [InlineData(100ul, 2u)]
    public void Shard_owner_ignores_replica_responses_meant_for_another_process_or_epoch(ulong boot, uint epoch)
    {
        var sent = _owner.Submit(1, Make.Put("v"));
        for (var i = 0; i < 4; i++)
            _owner.Proposer.OnResponse(_owner.GetResponse(i, [.. sent]) with { Boot = boot, Epoch = epoch });
        _owner.Flush();
        Assert.Empty(_owner.Replies);
    }

    [Fact]
    public void Shard_owner_does_not_count_a_read_response_as_the_acknowledgement_of_a_write()
    {
        var sent = _owner.Submit(1, Make.Put("v"));
        var readResponse = ReplicaResponseItem.WithRecord(sent[0].CallId, StoredRecord.None, default);
        for (var i = 0; i < 4; i++)
            _owner.Proposer.OnResponse(new ReplicaResponse(i, 1, 100, new CrashVector(4), [readResponse]));
        _owner.Flush();
        Assert.Empty(_owner.Replies);
        Assert.Equal(1, _owner.Proposer.Context.Calls.Count);
    }

    [Fact]
    public void Pipelined_writes_to_a_key_all_complete_when_the_last_one_is_chosen()
    {
        _owner.Submit(1, Make.Put("a"));
        _owner.Submit(2, Make.Put("b"));
        foreach (var member in new[] { 0, 1 })
            _owner.DeliverOnly(member, i => i.Record!.Version.Sequence == 2);
        Assert.Equal([Make.Id(1), Make.Id(2)], _owner.Replies.Select(r => r.Id));
        Assert.All(_owner.Replies, r => Assert.Equal(ReplyStatus.Done, r.Status));
        Assert.True(_owner.ReplyTo(1)!.VisibleVersion < _owner.ReplyTo(2)!.VisibleVersion);
        _owner.DeliverAll();
        Assert.Equal(2, _owner.Replies.Count);
        Assert.All(_owner.Replicas.Stores, s => Assert.Equal("b", Make.Text(s.Get(0, Make.Key).Record.Value)));
    }

    [Fact]
    public void Second_pipelined_write_stays_pending_when_only_the_first_is_chosen()
    {
        _owner.Submit(1, Make.Put("a"));
        _owner.Submit(2, Make.Put("b"));
        foreach (var member in new[] { 0, 1 })
            _owner.DeliverOnly(member, i => i.Record!.Version.Sequence == 1);
        Assert.Equal([Make.Id(1)], _owner.Replies.Select(r => r.Id));
    }

    [Fact]
    public void Increment_of_a_cached_key_takes_one_round_trip_even_while_an_earlier_write_is_in_flight()
    {
        _owner.Submit(1, Make.Put("41"));
        var sent = Assert.Single(_owner.Submit(2, Operation.Increment(1)));
        Assert.Equal((ReplicaOperation.Accept, "42"), (sent.Operation, Make.Text(sent.Record!.Value)));
        _owner.DeliverAll();
        Assert.Equal(42, _owner.ReplyTo(2)!.Number);
    }

    [Fact]
    public void Writes_to_an_uncached_key_wait_in_order_while_its_Prepare_is_in_flight()
    {
        Assert.Equal(ReplicaOperation.Prepare, Assert.Single(_owner.Submit(1, Operation.Increment(5))).Operation);
        Assert.Empty(_owner.Submit(2, Make.Put("7")));
        Assert.Empty(_owner.Submit(3, Operation.Increment(1)));
        _owner.DeliverAll();
        Assert.Equal([5, 0, 8], [_owner.ReplyTo(1)!.Number, _owner.ReplyTo(2)!.Number, _owner.ReplyTo(3)!.Number]);
        Assert.Equal([Make.Id(1), Make.Id(2), Make.Id(3)], _owner.Replies.Select(r => r.Id));
    }

    [Fact]
    public void Put_returns_the_previous_value_only_if_requested()
    {
        _owner.Run(1, Make.Put("a"));
        var reply = _owner.Run(2, Operation.Put(Make.Bytes("b"), returnsOld: true));
        Assert.Equal((true, "a"), (reply.ValueKnown, Make.Text(reply.Value)));
        var blind = _owner.Run(3, Make.Put("c"));
        Assert.Equal((false, null), (blind.ValueKnown, blind.Value));
    }

    [Fact]
    public void Owner_steps_down_and_releases_its_pending_requests_when_its_ballot_is_rejected()
    {
        _owner.Submit(1, Make.Put("a"));
        _owner.Submit(2, Operation.Get);
        var other = new Key("other");
        _owner.Submit(3, Operation.Increment(1), other);
        _owner.Replicas.Stores[1].SetPromised(0, Make.Ballot(9, 1));
        _owner.Deliver(1);
        Assert.Equal(
            [(1, ReplyStatus.Deposed), (2, ReplyStatus.Redirect), (3, ReplyStatus.Redirect)],
            _owner.Replies.Select(r => ((int)r.Id.Number, r.Status)).Order()
        );
        Assert.All(_owner.Replies, r => Assert.Equal(Make.Ballot(9, 1), r.Ballot));
        Assert.Equal(
            (0, 0, 0),
            (_owner.Proposer.OwnedShardCount, _owner.Proposer.CachedKeyCount, _owner.Proposer.Context.Calls.Count)
        );
        // Late responses are ignored because their calls have been aborted.
        _owner.Deliver(0, 2, 3);
        Assert.Equal(3, _owner.Replies.Count);
    }

    [Fact]
    public void Proposer_acquires_a_ballot_above_the_highest_observed_ballot()
    {
        _owner.Proposer.ObserveBallot(0, Make.Ballot(9, 1));
        _owner.BecomeOwner();
        Assert.Equal((10ul, 0, 100ul), (_owner.Ballot.Round, _owner.Ballot.Node, _owner.Ballot.Boot));
    }

    [Fact]
    public void Owner_retransmits_a_write_to_members_that_have_not_responded()
    {
        _owner.Proposer.OnTick(1000);
        _owner.Submit(1, Make.Put("v"));
        _owner.Deliver(0, 1);
        _owner.DropPendingMessages();
        _owner.Proposer.OnTick(1400);
        _owner.Flush();
        Assert.Empty(_owner.PendingFor(2));
        _owner.Proposer.OnTick(1500);
        _owner.Flush();
        Assert.Equal(
            (0, 0, 1, 1),
            (_owner.PendingFor(0).Count, _owner.PendingFor(1).Count, _owner.PendingFor(2).Count, _owner.PendingFor(3).Count)
        );
        _owner.DeliverAll();
        Assert.Equal(0, _owner.Proposer.Context.Calls.Count);
        Assert.Equal("v", Make.Text(_owner.Replicas.Stores[3].Get(0, Make.Key).Record.Value));
        Assert.Single(_owner.Replies);
    }

    [Theory, InlineData(false, 3000, 5000), InlineData(false, 20_000, 11_000), InlineData(true, 20_000, 20_500)]
    public void Owner_postpones_a_retransmission_over_a_congested_link(bool isChosen, int congestedUntilMs, int expectedMs)
    {
        var nowMs = 1000;
        _owner.Proposer.OnTick(nowMs);
        _owner.Submit(1, Make.Put("v"));
        _owner.Deliver(isChosen ? [0, 1, 2] : [0]);
        _owner.DropPendingMessages();

        while (_owner.PendingFor(3).Count == 0 && nowMs < 60_000)
        {
            nowMs += 100;
            _owner.Proposer.OnCongested(nowMs <= congestedUntilMs ? [3] : [], nowMs);
            _owner.Proposer.OnTick(nowMs);
            _owner.Flush();
        }

        Assert.Equal(expectedMs, nowMs);
    }

    [Fact]
    public void Owner_retransmits_missed_writes_in_rounds_that_grow_to_about_one_mebibyte()
    {
        _owner.Proposer.SetReachable([0, 1, 2]);
        for (var i = 1ul; i <= 10; i++)
        {
            _owner.Submit(i, Operation.Put(new byte[400_000]), new Key($"k{i}"));
            _owner.Deliver(0, 1, 2);
        }
        _owner.DropPendingMessages();
        _owner.Proposer.OnTick(1000);

        _owner.Proposer.SetReachable([0, 1, 2, 3]);
        List<int> rounds = [];
        for (var round = 0; round < 4; round++)
        {
            _owner.Proposer.OnTick(1000 + round);
            _owner.Flush();
            _owner.Proposer.OnTick(1000 + round); // No further write is sent while the round is in flight.
            _owner.Flush();
            rounds.Add(_owner.PendingFor(3).Count);
            _owner.Deliver(3);
        }

        Assert.Equal([1, 2, 3, 3], rounds);
    }

    [Fact]
    public void Owner_retransmits_missed_writes_immediately_when_a_member_becomes_reachable()
    {
        _owner.Proposer.SetReachable([0, 1, 2]);
        _owner.Submit(1, Make.Put("v"));
        _owner.Deliver(0, 1, 2);
        _owner.DropPendingMessages();
        _owner.Proposer.OnTick(10_000);
        _owner.Flush();
        Assert.Empty(_owner.PendingFor(3));
        _owner.Proposer.SetReachable([0, 1, 2, 3]);
        _owner.Flush();
        Assert.Single(_owner.PendingFor(3));
    }

    [Fact]
    public void Shard_owner_retries_a_write_with_a_new_version_if_a_replica_rejects_the_version_as_too_old()
    {
        var sent = _owner.Submit(1, Make.Put("v"));
        var tooOld = new ReplicaResponseItem(ReplicaStatus.TooOld, sent[0].CallId);
        _owner.Proposer.OnResponse(new ReplicaResponse(3, 1, 100, new CrashVector(4), [tooOld]));
        var rewrite = Assert.Single(_owner.Flush());
        Assert.Equal((2ul, "v"), (rewrite.Record!.Version.Sequence, Make.Text(rewrite.Record.Value)));
        Assert.Equal(sent[0].Record!.RecentRequests, rewrite.Record.RecentRequests);
        _owner.DeliverAll();
        Assert.Equal(ReplyStatus.Done, _owner.ReplyTo(1)!.Status);
    }

    // Member 3 misses a write, for example because its disk is full. Before the write is retransmitted, another key in the shard
    // is deleted and its tombstone is purged.
    [Fact]
    public void Member_receives_a_missed_write_even_after_a_later_tombstone_in_the_shard_was_purged()
    {
        var owner = CreateOwnerWithWriteMissedBeforePurge(OwnerHarness.Limits);
        owner.Proposer.OnTick(1000);
        owner.Flush();
        owner.DeliverAll();
        Assert.Equal("v", Make.Text(owner.Replicas.Stores[3].Get(0, Make.Key).Record.Value));
        Assert.Equal(0, owner.Proposer.Context.Calls.Count);
    }

    [Fact]
    public void Repair_delivers_a_missed_write_even_if_it_is_older_than_a_purged_tombstone()
    {
        var owner = CreateOwnerWithWriteMissedBeforePurge(OwnerHarness.LimitsWithCache(1));
        owner.Submit(3, Make.Put("w"), new Key("third"));
        owner.DeliverAll();
        for (var i = 0; i < 5; i++)
            owner.Flush();
        Assert.Equal(1, owner.CachedKeyCount);
        owner.Proposer.OnTick(1000);
        owner.Flush();
        owner.DeliverAll();
        // The shard owner must stop tracking the write that a replica missed. Otherwise, it would treat the write as still in
        // flight and never repair the key.
        Assert.Equal(0, owner.Proposer.Context.Calls.Count);
        owner.Proposer.Refresh(Make.Key, isTombstone: false);
        owner.Flush();
        owner.DeliverAll();
        Assert.Equal("v", Make.Text(owner.Replicas.Stores[3].Get(0, Make.Key).Record.Value));
    }

    private static OwnerHarness CreateOwnerWithWriteMissedBeforePurge(ProposerLimits limits)
    {
        var owner = new OwnerHarness(limits: limits).BecomeOwner();
        owner.Submit(1, Make.Put("v"));
        owner.Deliver(0, 1, 2);
        owner.DropPendingMessages();
        owner.Submit(2, Operation.Delete(), new Key("other"));
        owner.DeliverAll();
        Assert.False(owner.Replicas.Stores[3].GetPurgeWatermark(0).IsNone);
        Assert.False(owner.Replicas.Stores[3].Get(0, Make.Key).Record.Exists);
        return owner;
    }
}
