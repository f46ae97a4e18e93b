// Tests gets on the shard owner and on other coordinators. Each safety rule for reads in docs/internals/protocol.md has a test
// here.
using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class OwnerReadTests
{
    private readonly OwnerHarness _owner = new OwnerHarness().BecomeOwner();

    [Fact]
    public void Get_of_a_cached_key_completes_after_a_quorum_confirms_the_ballot_of_the_owner()
    {
        _owner.Run(1, Make.Put("v"));
        var sent = Assert.Single(_owner.Submit(2, Operation.Get));
        Assert.Equal((ReplicaOperation.Confirm, _owner.Ballot), (sent.Operation, sent.Ballot));
        _owner.Deliver(1, 2);
        Assert.Null(_owner.ReplyTo(2));
        _owner.Deliver(3);
        Assert.Equal((ReplyStatus.Done, "v"), (_owner.ReplyTo(2)!.Status, Make.Text(_owner.ReplyTo(2)!.Value)));
    }

    [Fact]
    public void Gets_share_a_quorum_check_of_shard_ownership_only_if_they_arrive_before_it_is_sent()
    {
        _owner.Run(1, Make.Put("v"));
        var sharedItems = _owner.Submit(
            Make.Request(2, Operation.Get, _owner.Ballot),
            Make.Request(3, Operation.Get, _owner.Ballot)
        );
        Assert.Equal(ReplicaOperation.Confirm, Assert.Single(sharedItems).Operation);
        var later = Assert.Single(_owner.Submit(4, Operation.Get));
        foreach (var member in new[] { 0, 1 })
            _owner.DeliverOnly(member, i => i.CallId == sharedItems[0].CallId);
        Assert.Equal([Make.Id(2), Make.Id(3)], _owner.Replies.Skip(1).Select(r => r.Id));
        foreach (var member in new[] { 0, 1 })
            _owner.DeliverOnly(member, i => i.CallId == later.CallId);
        Assert.Equal(ReplyStatus.Done, _owner.ReplyTo(4)!.Status);
    }

    // A get must not return the value of an in-flight write before that write is chosen. Mutation tests cover this rule with the
    // mutant GetWithoutConfirm.
    [Theory]
    [InlineData(ReplicaOperation.Accept)]
    [InlineData(ReplicaOperation.Confirm)]
    public void Get_waits_until_a_quorum_has_accepted_the_pending_write_and_confirmed_the_shard_owner(object firstValue)
    {
        var first = (ReplicaOperation)firstValue;
        _owner.Submit(1, Make.Put("v"));
        _owner.Submit(2, Operation.Get);
        foreach (var member in new[] { 0, 1 })
            _owner.DeliverOnly(member, i => i.Operation == first);
        Assert.Null(_owner.ReplyTo(2));
        foreach (var member in new[] { 0, 1 })
            _owner.DeliverOnly(member, i => i.Operation != first);
        Assert.Equal((ReplyStatus.Done, "v"), (_owner.ReplyTo(2)!.Status, Make.Text(_owner.ReplyTo(2)!.Value)));
    }

    [Fact]
    public void Get_that_waits_for_a_write_is_redirected_when_another_node_takes_over_the_shard()
    {
        _owner.Submit(1, Make.Put("v"));
        _owner.Submit(2, Operation.Get);
        foreach (var member in new[] { 0, 1 })
            _owner.DeliverOnly(member, i => i.Operation == ReplicaOperation.Accept);
        _owner.Replicas.Stores[0].SetPromised(0, Make.Ballot(9, 1));
        _owner.Deliver(0, 1, 2, 3);
        Assert.Equal((ReplyStatus.Done, ReplyStatus.Redirect), (_owner.ReplyTo(1)!.Status, _owner.ReplyTo(2)!.Status));
    }

    [Fact]
    public void Shard_owner_reads_an_uncached_key_by_sending_a_Prepare_with_its_current_ballot()
    {
        _owner.Replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), "v"), 0, 1, 2, 3);
        var owner = new OwnerHarness(_owner.Replicas).BecomeOwner(above: Make.Ballot(1, 3), quorum: [0, 1]);
        owner.DropPendingMessages();
        Assert.Equal(ReplicaOperation.Prepare, Assert.Single(owner.Submit(2, Operation.Get)).Operation);
        owner.DeliverAll();
        Assert.Equal((ReplyStatus.Done, "v"), (owner.ReplyTo(2)!.Status, Make.Text(owner.ReplyTo(2)!.Value)));
        Assert.Equal(Make.Version(1, 1), owner.ReplyTo(2)!.VisibleVersion);
        Assert.All(owner.Replicas.Stores, s => Assert.Equal(owner.Ballot, s.GetPromised(0)));
    }

    [Fact]
    public void Get_of_an_absent_key_writes_nothing()
    {
        var reply = _owner.Run(1, Operation.Get);
        Assert.Equal((ReplyStatus.Done, null, RecordVersion.None), (reply.Status, reply.Value, reply.VisibleVersion));
        Assert.All(_owner.Replicas.Stores, s => Assert.Equal(0, s.Count));
    }

    // The previous owner's last write reached only one replica. The new owner must store that write on a quorum before a get may
    // return it. Mutation tests cover this rule with the mutants ReadWithoutQuorumAgreement, PrepareWithoutWriteBack and
    // GetReturnsUnchosenWrite.
    [Fact]
    public void Owner_writes_a_partially_replicated_value_to_a_quorum_before_returning_it()
    {
        var replicas = new ReplicaSet();
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), "old"), 0, 2, 3);
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 2), "new"), 1);
        var owner = new OwnerHarness(replicas).BecomeOwner(above: Make.Ballot(1, 3));
        owner.Proposer.SetReachable([0, 1]); // The only quorum contains the new value.
        owner.Submit(1, Operation.Get);
        owner.Deliver(0, 1);
        Assert.Null(owner.ReplyTo(1));
        foreach (var member in new[] { 0, 1, 2, 3 })
            owner.DeliverOnly(member, i => i.Operation == ReplicaOperation.Confirm);
        Assert.Null(owner.ReplyTo(1));
        owner.DeliverAll();
        var reply = owner.ReplyTo(1)!;
        Assert.Equal((ReplyStatus.Done, "new", Make.Version(1, 2)), (reply.Status, Make.Text(reply.Value), reply.VisibleVersion));
        Assert.All(replicas.Stores, s => Assert.Equal((owner.Ballot, "new"), GetStored(s)));
    }

    // A record whose ballot is above the owner's proves that another node has taken over the shard. This holds even if the
    // replica that returns the record never promised that ballot. Mutation tests cover this rule with the mutant
    // UnacceptedRecordAbovePromise.
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Shard_owner_steps_down_when_a_replica_returns_a_version_with_a_higher_ballot(bool isRead)
    {
        var replicas = new ReplicaSet();
        var owner = new OwnerHarness(replicas).BecomeOwner(above: Make.Ballot(1));
        replicas.StoreAbovePromise(Make.BlindWriteRecord(Make.Version(9, 1), "a later owner's"), 2);
        owner.Submit(Make.Request(1, Operation.Get, owner.Ballot, mode: isRead ? RequestMode.Any : RequestMode.MustOwn));
        owner.Deliver(0, 2);
        Assert.Equal((ReplyStatus.Redirect, Make.Ballot(9)), (owner.ReplyTo(1)!.Status, owner.ReplyTo(1)!.Ballot));
        Assert.Equal(0, owner.Proposer.OwnedShardCount);
        Assert.True(owner.BecomeOwner().Ballot > Make.Ballot(9));
    }

    // Replica 2 returns an old value and then loses its state, so its response must be discarded. Replicas 0 and 1 report that
    // the key is absent. Mutation tests cover this rule with the mutant UseStaleIncarnationRecords.
    [Fact]
    public void Get_ignores_a_record_from_a_replica_that_has_since_lost_its_state()
    {
        var replicas = new ReplicaSet();
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), "deleted and dropped since"), 2);
        var owner = new OwnerHarness(replicas).BecomeOwner(above: Make.Ballot(1, 3));
        owner.Submit(1, Operation.Get);
        owner.Deliver(2);
        foreach (var store in replicas.Stores)
            store.CrashVector = store.CrashVector.WithIncarnation(2, 1);
        replicas.Stores[0].RaisePurgeWatermark(0, Make.Version(1, 2));
        var call = Assert.IsType<RecordCall>(Assert.Single(owner.Proposer.Context.Calls.PendingRecordCalls));
        Assert.True(call.GetNewest(replicas.Configuration.Votes, Rules.Protocol).Record.Exists);
        owner.Deliver(0);
        Assert.False(call.GetNewest(replicas.Configuration.Votes, Rules.Protocol).Record.Exists);
        owner.Deliver(1);
        owner.DeliverAll();
        Assert.Equal((ReplyStatus.Done, null), (owner.ReplyTo(1)!.Status, owner.ReplyTo(1)!.Value));
        Assert.False(GetStored(replicas.Stores[0]).Ballot == owner.Ballot, "The deleted value must not be written back.");
    }

    [Fact]
    public void Owner_does_not_write_back_a_version_that_a_quorum_has_accepted()
    {
        var replicas = new ReplicaSet();
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), "v"), 0, 1);
        var owner = new OwnerHarness(replicas).BecomeOwner(above: Make.Ballot(1, 3));
        owner.Submit(1, Operation.Get);
        owner.Deliver(0, 1);
        owner.DeliverAll();
        Assert.Equal("v", Make.Text(owner.ReplyTo(1)!.Value));
        Assert.Equal(Make.Ballot(1), GetStored(replicas.Stores[0]).Ballot);
    }

    // A record that was copied by recovery or repair does not count as a vote. Without that copy the record lacks a quorum, so
    // the owner must write it back. Mutation tests cover this rule with the mutant CountUnacceptedRecords.
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void Record_copied_by_repair_does_not_count_towards_a_quorum(int unacceptedMember)
    {
        var replicas = new ReplicaSet();
        var record = Make.BlindWriteRecord(Make.Version(1, 1), "v");
        replicas.StoreAccepted(record, 0, 1);
        replicas.StoreUnaccepted(record, unacceptedMember);
        var owner = new OwnerHarness(replicas).BecomeOwner(above: Make.Ballot(1, 3));
        owner.Submit(1, Operation.Get);
        owner.Deliver(0, 1);
        owner.DeliverAll();
        Assert.Equal("v", Make.Text(owner.ReplyTo(1)!.Value));
        Assert.Equal(owner.Ballot, GetStored(replicas.Stores[0]).Ballot);
        Assert.False(replicas.Stores[unacceptedMember].Get(0, Make.Key).IsUnaccepted);
    }

    [Fact]
    public void Failed_CompareAndSet_confirms_ownership_with_a_quorum_but_writes_nothing()
    {
        _owner.Run(1, Make.Put("v"));
        var sent = Assert.Single(_owner.Submit(2, Operation.CompareAndSet(Make.Bytes("x"), Make.Bytes("y"))));
        Assert.Equal(ReplicaOperation.Confirm, sent.Operation);
        Assert.Null(_owner.ReplyTo(2));
        _owner.DeliverAll();
        var failed = _owner.ReplyTo(2)!;
        Assert.Equal(
            (Outcome.NotMatched, false, true, "v"),
            (failed.Outcome, failed.IsOutcomeRecorded, failed.ValueKnown, Make.Text(failed.Value))
        );
    }

    [Fact]
    public void Get_on_a_node_that_does_not_own_the_shard_reads_a_quorum_without_raising_any_ballot()
    {
        var replicas = new ReplicaSet();
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), "v"), 0, 1, 2, 3);
        var reader = new OwnerHarness(replicas, self: 2);
        Assert.Equal(ReplicaOperation.Read, Assert.Single(reader.Submit(1, Operation.Get)).Operation);
        reader.Deliver(2, 3);
        Assert.Null(reader.ReplyTo(1));
        reader.Deliver(1);
        Assert.Equal((ReplyStatus.Done, "v"), (reader.ReplyTo(1)!.Status, Make.Text(reader.ReplyTo(1)!.Value)));
        Assert.All(replicas.Stores, s => Assert.Equal(Make.Ballot(1), s.GetPromised(0)));
        Assert.Equal(0, reader.Proposer.OwnedShardCount);
    }

    [Fact]
    public void Quorum_read_redirects_to_the_shard_owner_if_only_a_minority_has_the_latest_version()
    {
        var replicas = new ReplicaSet();
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), "old"), 0, 2, 3);
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 2), "new"), 1);
        var reader = new OwnerHarness(replicas, self: 2);
        reader.Submit(1, Operation.Get);
        reader.Deliver(1, 0, 2);
        Assert.Null(reader.ReplyTo(1));
        reader.Deliver(3);
        Assert.Equal(ReplyStatus.Redirect, reader.ReplyTo(1)!.Status);
        Assert.Equal(0, reader.Proposer.Context.Calls.Count);
    }

    [Fact]
    public void Quorum_read_with_conflicting_responses_completes_once_a_quorum_agrees()
    {
        var replicas = new ReplicaSet();
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), "old"), 0);
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 2), "new"), 1, 2, 3);
        var reader = new OwnerHarness(replicas, self: 2);
        reader.Submit(1, Operation.Get);
        reader.Deliver(0, 1, 2);
        Assert.Null(reader.ReplyTo(1));
        reader.Deliver(3);
        Assert.Equal("new", Make.Text(reader.ReplyTo(1)!.Value));
    }

    [Fact]
    public void Quorum_read_with_conflicting_responses_redirects_to_the_owner_after_the_timeout()
    {
        var replicas = new ReplicaSet();
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 2), "new"), 1);
        var reader = new OwnerHarness(replicas, self: 2);
        reader.Proposer.OnTick(1000);
        reader.Submit(1, Operation.Get);
        reader.Deliver(0, 1);
        reader.Proposer.OnTick(1029);
        reader.Flush();
        Assert.Null(reader.ReplyTo(1));
        reader.Proposer.OnTick(1030);
        reader.Flush();
        Assert.Equal(ReplyStatus.Redirect, reader.ReplyTo(1)!.Status);
    }

    [Fact]
    public void Quorum_read_keeps_waiting_past_its_timeout_until_a_quorum_has_responded()
    {
        var reader = new OwnerHarness(self: 2);
        reader.Submit(1, Operation.Get);
        reader.Deliver(1, 2);
        reader.Proposer.OnTick(100_000);
        reader.Flush();
        Assert.Null(reader.ReplyTo(1));
    }

    [Fact]
    public void Quorum_read_redirects_to_the_owner_if_all_records_were_copied_by_repair()
    {
        var replicas = new ReplicaSet();
        replicas.StoreUnaccepted(Make.BlindWriteRecord(Make.Version(1, 1), "v"), 0, 1, 2, 3);
        var reader = new OwnerHarness(replicas, self: 2);
        reader.Submit(1, Operation.Get);
        reader.DeliverAll();
        Assert.Equal(ReplyStatus.Redirect, reader.ReplyTo(1)!.Status);
    }

    // Remote replicas omit large values from their responses, and an omitted value must not be treated as absent. Mutation tests
    // cover this rule with the mutant TreatWithheldValueAsAbsent.
    [Fact]
    public void Quorum_read_returns_a_large_value_from_the_local_replica_for_any_response_order()
    {
        var large = new string('v', 5000);
        var replicas = new ReplicaSet();
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), large), 0, 1, 2, 3);
        foreach (
            var order in (int[][])
                [
                    [2, 0, 1],
                    [0, 2, 1],
                    [0, 1, 2],
                    [0, 1, 3, 2],
                ]
        )
        {
            var reader = new OwnerHarness(replicas, self: 2);
            reader.Submit(1, Operation.Get);
            reader.Deliver(order[..^1]);
            reader.Deliver(order[^1]);
            Assert.Equal((ReplyStatus.Done, large), (reader.ReplyTo(1)!.Status, Make.Text(reader.ReplyTo(1)!.Value)));
        }
    }

    [Theory]
    [InlineData(null)]
    [InlineData("old")]
    public void Quorum_read_of_a_large_value_redirects_to_the_owner_if_the_local_copy_is_missing_or_stale(string? localValue)
    {
        var replicas = new ReplicaSet();
        if (localValue is not null)
            replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), localValue), 2);
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 2), new string('v', 5000)), 0, 1, 3);
        var reader = new OwnerHarness(replicas, self: 2);
        reader.Submit(1, Operation.Get);
        reader.Deliver(0, 1);
        Assert.Null(reader.ReplyTo(1));
        reader.Deliver(2);
        Assert.Equal(ReplyStatus.Redirect, reader.ReplyTo(1)!.Status);
        Assert.Equal(0, reader.Proposer.Context.Calls.Count);
    }

    [Fact]
    public void Non_voting_node_redirects_a_get_of_a_large_value_to_the_owner()
    {
        var replicas = new ReplicaSet();
        replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1), new string('v', 5000)), 0, 1, 2, 3);
        var reader = new OwnerHarness(replicas, self: 2);
        reader.Proposer.SetReachable([0, 1, 3]);
        reader.Submit(1, Operation.Get);
        reader.Deliver(0, 1);
        Assert.Equal(ReplyStatus.Redirect, reader.ReplyTo(1)!.Status);
    }

    [Fact]
    public void Owner_retransmits_a_request_to_members_that_lost_their_state_after_responding()
    {
        var owner = new OwnerHarness().BecomeOwner();
        owner.Submit(1, Operation.Get);
        owner.Deliver(1, 2);
        foreach (var store in owner.Replicas.Stores)
            store.CrashVector = store.CrashVector.WithIncarnation(1, 1).WithIncarnation(2, 1);
        owner.Deliver(3);
        Assert.Null(owner.ReplyTo(1));

        owner.Proposer.OnTick(OwnerHarness.Limits.RetransmitAfterMs + 1);
        owner.Flush();
        owner.Deliver(1, 2);

        Assert.Equal(ReplyStatus.Done, owner.ReplyTo(1)?.Status);
    }

    [Fact]
    public void Owner_waits_longer_before_retransmitting_a_Prepare_for_a_large_record()
    {
        var first = new OwnerHarness().BecomeOwner();
        first.Run(1, Operation.Put(new byte[2 << 20]));
        var owner = new OwnerHarness(first.Replicas, self: 1).BecomeOwner(above: first.Ballot);
        owner.Submit(2, Operation.Get);
        owner.Deliver(1);
        owner.DropPendingMessages();

        owner.Proposer.OnTick(1400);
        owner.Flush();
        Assert.Empty(owner.PendingFor(2));

        owner.Proposer.OnTick(1600);
        owner.Flush();
        Assert.Equal(ReplicaOperation.Prepare, Assert.Single(owner.PendingFor(2)).Operation);
    }

    private static (Ballot Ballot, string? Value) GetStored(Firecloud.Storage.MemoryRecordStore store)
    {
        var record = store.Get(0, Make.Key).Record;
        return (record.Version.Ballot, Make.Text(record.Value));
    }
}
