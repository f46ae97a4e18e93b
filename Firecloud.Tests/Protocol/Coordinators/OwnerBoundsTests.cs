// Tests the resource limits of a coordinator. Also tests which requests the coordinator refuses when it has no quorum or the
// disks are full.
using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class OwnerBoundsTests
{
    [Fact]
    public void Owner_evicts_a_key_only_when_it_has_no_in_flight_operations()
    {
        var owner = new OwnerHarness(limits: OwnerHarness.LimitsWithCache(1)).BecomeOwner();
        for (var i = 1ul; i <= 6; i++)
            owner.Submit(i, i % 2 == 0 ? Make.Put("v") : Operation.Increment(1), new Key($"k{i}"));
        for (var i = 0; i < 10; i++)
            owner.Flush();
        Assert.Equal(6, owner.CachedKeyCount);
        owner.DeliverAll();
        for (var i = 0; i < 10; i++)
            owner.Flush();
        Assert.Equal(1, owner.CachedKeyCount);
        // The owner must send a Prepare to read an evicted key from the replicas again.
        var evicted = Enumerable
            .Range(1, 6)
            .Count(i =>
                owner.Submit((ulong)(10 + i), Operation.Increment(1), new Key($"k{i}")).Single().Operation
                == ReplicaOperation.Prepare
            );
        Assert.InRange(evicted, 5, 6);
    }

    // The retry of a failed compare-and-set writes a small record, and the backlog counts only that record.
    [Fact]
    public void Write_that_a_member_has_missed_does_not_retain_its_request()
    {
        var owner = new OwnerHarness().BecomeOwner();
        owner.Retry(1, Operation.CompareAndSet([1], new byte[100_000]));

        owner.DeliverAll(_ => true, members: [0, 1, 2]);

        Assert.NotNull(owner.ReplyTo(1));
        var callId = owner.PendingFor(3).Last(item => item.Operation == ReplicaOperation.Accept).CallId;
        Assert.True(owner.Proposer.Context.Calls.TryGetValue(callId, out var call));
        Assert.Null(Assert.IsType<AcceptCall>(call).PendingOperation);
    }

    // A single pass over many keys, such as a bulk load, must not evict the frequently used keys from the owner's cache.
    [Fact]
    public void Keys_used_only_once_do_not_evict_frequently_used_keys()
    {
        var owner = new OwnerHarness(limits: OwnerHarness.LimitsWithCache(100)).BecomeOwner();
        var number = 0ul;
        for (var i = 0; i < 3000; i++)
        {
            Increment($"once {i}");
            Increment($"used {i % 50}");
        }
        Assert.InRange(owner.CachedKeyCount, 50, 100);
        // Only 40 of the 50 frequently used keys must still be cached. The cache's eviction history uses randomly seeded hashes,
        // so collisions can evict a few of them.
        Assert.InRange(Enumerable.Range(0, 50).Count(i => Increment($"used {i}") == ReplicaOperation.Accept), 40, 50);
        Assert.Equal(ReplicaOperation.Prepare, Increment("once 7"));

        ReplicaOperation Increment(string key)
        {
            var firstOperation = owner.Submit(++number, Operation.Increment(1), new Key(key))[0].Operation;
            owner.DeliverAll();
            owner.Flush();
            return firstOperation;
        }
    }

    [Fact]
    public void Tombstone_awaiting_purge_does_not_block_the_eviction_of_other_keys()
    {
        var limits = OwnerHarness.Limits with { MaxMemoryBytes = 4 * 100_000, TombstonePurgeDelayMs = 5000 };
        var owner = new OwnerHarness(limits: limits).BecomeOwner();
        owner.Run(1, Operation.Delete());
        for (var i = 2ul; i < 90; i++)
        {
            owner.Submit(i, Make.Put(new string('v', 10_000)), new Key($"k{i}"));
            owner.DeliverAll();
            owner.Flush();
        }
        Assert.InRange(owner.CachedKeyCount, 2, 12);
    }

    [Fact]
    public void Key_with_an_in_flight_Prepare_stays_in_the_cache()
    {
        var owner = new OwnerHarness(limits: OwnerHarness.LimitsWithCache(0)).BecomeOwner();
        owner.Submit(1, Operation.Increment(1));
        for (var i = 0; i < 5; i++)
            owner.Flush();
        Assert.Equal(1, owner.CachedKeyCount);
        owner.DeliverAll();
        Assert.Equal(1, owner.ReplyTo(1)!.Number);
        Assert.Equal(2, owner.Run(2, Operation.Increment(1)).Number);
    }

    [Fact]
    public void Owner_replies_Busy_when_the_limit_of_in_flight_calls_is_reached()
    {
        var owner = new OwnerHarness(limits: OwnerHarness.Limits with { MaxInFlightCalls = 2 }).BecomeOwner();
        for (var i = 1ul; i <= 3; i++)
            owner.Submit(i, Make.Put("v"));
        Assert.Equal((null, null, ReplyStatus.Busy), (owner.ReplyTo(1), owner.ReplyTo(2), owner.ReplyTo(3)!.Status));
        owner.DeliverAll();
        Assert.Equal(ReplyStatus.Done, owner.Run(4, Make.Put("v")).Status);
    }

    [Fact]
    public void Completed_writes_awaiting_a_lagging_replica_do_not_count_towards_the_in_flight_limit()
    {
        var owner = new OwnerHarness(
            limits: OwnerHarness.Limits with
            {
                MaxInFlightCalls = 16,
                MaxRetransmitBacklog = 1000,
            }
        ).BecomeOwner();
        for (var i = 1ul; i <= 100; i++)
        {
            owner.Submit(i, Make.Put("v"), new Key($"k{i}"));
            owner.Deliver(0, 1, 2);
            Assert.Equal(ReplyStatus.Done, owner.ReplyTo(i)!.Status);
        }
    }

    [Fact]
    public void Retransmit_backlog_discards_the_oldest_writes_when_full()
    {
        var owner = new OwnerHarness(limits: OwnerHarness.Limits with { MaxRetransmitBacklog = 5 }).BecomeOwner();
        for (var i = 1ul; i <= 20; i++)
        {
            owner.Submit(i, Make.Put("v"), new Key($"k{i}"));
            owner.Deliver(0, 1, 2);
        }
        Assert.Equal(5, owner.Proposer.Context.Calls.Count);
        owner.DropPendingMessages();
        owner.Proposer.OnTick(1000);
        owner.Flush();
        Assert.Equal(["k16", "k17", "k18", "k19", "k20"], owner.PendingFor(3).Select(i => i.Key.ToString()).Order());
    }

    [Fact]
    public void Owner_does_not_retransmit_a_chosen_value_to_a_member_with_a_full_disk()
    {
        var owner = new OwnerHarness().BecomeOwner();
        owner.Proposer.Context.Reachability.DiskFullMembers = [3];
        owner.Submit(1, Make.Put("v"), new Key("value"));
        owner.Deliver(0, 1, 2);
        owner.Submit(2, Operation.Delete(), new Key("tombstone"));
        owner.Deliver(0, 1, 2);

        Assert.Equal(["tombstone"], GetRetransmittedKeys(1000));
        owner.Proposer.Context.Reachability.DiskFullMembers = [];
        Assert.Equal(["tombstone", "value"], GetRetransmittedKeys(2000));

        IEnumerable<string> GetRetransmittedKeys(long nowMs)
        {
            owner.DropPendingMessages();
            owner.Proposer.OnTick(nowMs);
            owner.Flush();
            return owner.PendingFor(3).Where(i => i.Operation == ReplicaOperation.Accept).Select(i => i.Key.ToString()).Order();
        }
    }

    [Fact]
    public void Owner_throttles_retransmission_only_for_writes_that_a_quorum_has_already_accepted()
    {
        var owner = new OwnerHarness().BecomeOwner();
        for (var i = 1ul; i <= 600; i++)
        {
            owner.Submit(i, Make.Put("v"), new Key($"k{i}"));
            owner.Deliver(0, 1, 2);
        }
        owner.Submit(1000, Make.Put("undecided"), new Key("undecided"));
        owner.DropPendingMessages();
        owner.Proposer.OnTick(1000);
        owner.Flush();
        Assert.Contains(owner.PendingFor(3), i => i.Key == new Key("undecided"));
        List<int> rounds = [];
        for (var tick = 1; tick < 12; tick++)
        {
            rounds.Add(owner.PendingFor(3).Count);
            owner.Deliver(3);
            owner.Proposer.OnTick(1000 + tick * 40);
            owner.Flush();
        }
        Assert.InRange(rounds[0], 2, 10);
        Assert.Equal((100, 601), (rounds.Max(), rounds.Sum()));
    }

    [Fact]
    public void Non_preferred_member_redirects_a_write_to_an_unowned_shard_unless_told_to_take_ownership()
    {
        var preferred = Make.Configuration().GetPreferredOwner([0, 1, 2, 3]);
        var other = new OwnerHarness(self: (preferred + 1) % 4);
        other.Submit(Make.Request(1, Make.Put("v")));
        Assert.Equal((ReplyStatus.Redirect, true), (other.ReplyTo(1)!.Status, other.ReplyTo(1)!.Ballot.IsNone));
        other.Submit(Make.Request(2, Make.Put("v"), mode: RequestMode.MustOwn));
        Assert.Equal(ReplyStatus.BallotMismatch, other.ReplyTo(2)!.Status);
        var first = new OwnerHarness(self: preferred);
        first.Submit(Make.Request(1, Make.Put("v")));
        Assert.Equal(ReplyStatus.BallotMismatch, first.ReplyTo(1)!.Status);
    }

    [Fact]
    public void Quorum_loss_makes_the_owner_refuse_pending_requests_that_have_not_started_writing()
    {
        var owner = new OwnerHarness().BecomeOwner();
        owner.Run(1, Make.Put("v"));
        owner.Submit(2, Make.Put("in flight"));
        owner.Submit(3, Operation.Get);
        owner.Submit(4, Operation.Increment(1), new Key("unknown"));
        owner.Proposer.SetReachable([0]);
        owner.Flush();
        // The owner replies that it has lost the shard (Deposed), so that the gateway can immediately retry the in-flight write
        // on another member.
        Assert.Equal(
            (ReplyStatus.Deposed, new RecordVersion(owner.Ballot, 2)),
            (owner.ReplyTo(2)!.Status, owner.ReplyTo(2)!.AssignedVersion)
        );
        var refused = owner.Replies.Skip(1).Where(r => r.Id.Number != 2).ToList();
        Assert.Equal(new[] { 3ul, 4ul }, refused.Select(r => r.Id.Number).Order());
        Assert.All(refused, r => Assert.Equal((ReplyStatus.NoQuorum, 2), (r.Status, r.VotesReachable)));
        owner.Submit(5, Make.Put("x"));
        Assert.Equal(ReplyStatus.NoQuorum, owner.ReplyTo(5)!.Status);
        // When the quorum returns, the owner acquires a new ballot and sends a Prepare before writing, because another node may
        // have owned the shard in the meantime.
        owner.Proposer.SetReachable([0, 1, 2, 3]);
        owner.Submit(6, Operation.Increment(1));
        Assert.Equal(ReplyStatus.BallotMismatch, owner.ReplyTo(6)!.Status);
        owner.DeliverAll();
        var sent = owner.Submit(Make.Request(2, Make.Put("in flight"), Make.Ballot(1), attempt: 2));
        Assert.Equal(ReplicaOperation.Prepare, Assert.Single(sent).Operation);
        owner.DeliverAll();
        Assert.Equal(ReplyStatus.Done, owner.ReplyTo(2)!.Status);
    }

    [Fact]
    public void Shard_owner_refuses_puts_but_serves_gets_and_deletes_while_disks_are_full()
    {
        var owner = new OwnerHarness().BecomeOwner();
        owner.Run(1, Make.Put("v"));
        // The master (two votes) and one other member still have free disk space, and together they form a quorum.
        owner.Proposer.Context.Reachability.DiskFullMembers = [1, 3];
        Assert.Equal(ReplyStatus.Done, owner.Run(2, Make.Put("w")).Status);
        // Only the master's disk is full. The other three members also form a quorum.
        owner.Proposer.Context.Reachability.DiskFullMembers = [0];
        Assert.Equal(ReplyStatus.Done, owner.Run(3, Make.Put("w")).Status);
        owner.Proposer.Context.Reachability.DiskFullMembers = [0, 1];
        foreach (
            var (id, operation) in new[]
            {
                (4, Make.Put("x")),
                (5, Operation.Increment(1)),
                (6, Operation.CompareAndSet([1], [2])),
            }
        )
        {
            owner.Submit((ulong)id, operation);
            Assert.Equal((ReplyStatus.DiskFull, 2), (owner.ReplyTo((ulong)id)!.Status, owner.ReplyTo((ulong)id)!.VotesReachable));
        }
        Assert.Equal("w", Make.Text(owner.Run(7, Operation.Get).Value));
        Assert.Equal(ReplyStatus.Done, owner.Run(8, Operation.CompareAndSet([1], null)).Status);
        Assert.Equal(ReplyStatus.Done, owner.Run(9, Operation.Delete()).Status);
        owner.Proposer.Context.Reachability.DiskFullMembers = [];
        Assert.Equal(ReplyStatus.Done, owner.Run(10, Make.Put("y")).Status);
    }

    [Fact]
    public void Shard_owner_keeps_serving_writes_while_members_are_only_suspected_of_having_failed()
    {
        var owner = new OwnerHarness().BecomeOwner();
        owner.Proposer.SetReachable([0, 1, 2, 3], suspected: [2, 3]);
        Assert.Equal(ReplyStatus.Done, owner.Run(1, Make.Put("v")).Status);
        Assert.Equal(5, owner.Proposer.Context.Reachability.Votes);
    }

    [Fact]
    public void Proposer_gives_up_shard_ownership_when_suspected_member_failures_leave_no_quorum()
    {
        var other = new OwnerHarness(self: 1);
        other.Proposer.SetReachable([0, 1, 2, 3], suspected: [0, 2]);
        Assert.Empty(other.Submit(Make.Request(1, Make.Put("v"), mode: RequestMode.MustOwn)));
        Assert.Equal((ReplyStatus.NoQuorum, 0), (other.ReplyTo(1)!.Status, other.Proposer.OwnedShardCount));
        var owner = new OwnerHarness().BecomeOwner();
        owner.Submit(2, Make.Put("in flight"));
        owner.Proposer.SetReachable([0, 1, 2, 3], suspected: [1, 2, 3]);
        owner.Flush();
        Assert.Equal((ReplyStatus.Deposed, 0), (owner.ReplyTo(2)!.Status, owner.Proposer.OwnedShardCount));
    }

    [Fact]
    public void Owner_announces_its_shards_again_when_a_member_becomes_reachable()
    {
        var owner = new OwnerHarness().BecomeOwner();
        owner.Run(1, Make.Put("v"));
        Assert.Single(owner.Proposer.Outbox.TakeAnnouncements());
        owner.Proposer.SetReachable([0, 1, 2]);
        Assert.Empty(owner.Proposer.Outbox.TakeAnnouncements());
        owner.Proposer.SetReachable([0, 1, 2, 3]);
        Assert.Single(owner.Proposer.Outbox.TakeAnnouncements());
    }

    [Fact]
    public void Proposer_refuses_pending_reads_when_the_quorum_is_lost()
    {
        var reader = new OwnerHarness(self: 3);
        reader.Submit(1, Operation.Get);
        reader.Proposer.SetReachable([2, 3]);
        reader.Flush();
        Assert.Equal((ReplyStatus.NoQuorum, 2), (reader.ReplyTo(1)!.Status, reader.ReplyTo(1)!.VotesReachable));
        reader.DeliverAll();
        Assert.Single(reader.Replies);
    }

    [Fact]
    public void Shard_owner_replies_to_in_flight_writes_with_an_ownership_error_when_it_steps_down()
    {
        var owner = new OwnerHarness().BecomeOwner();
        owner.Submit(1, Make.Put("v"));
        owner.Proposer.Context.Cell.StepDown();
        owner.Flush();
        Assert.Equal((ReplyStatus.Deposed, 0), (owner.ReplyTo(1)!.Status, owner.Proposer.OwnedShardCount));
        var before = owner.Ballot;
        Assert.True(owner.BecomeOwner().Ballot > before);
    }

    [Fact]
    public void Owner_announces_its_ballot_and_latest_chosen_version_once()
    {
        var owner = new OwnerHarness().BecomeOwner();
        var version = owner.Run(1, Make.Put("v")).VisibleVersion;
        Assert.Equal([new Announcement(0, owner.Ballot, version)], owner.Proposer.Outbox.TakeAnnouncements());
        Assert.Empty(owner.Proposer.Outbox.TakeAnnouncements());
    }

    // The owner must release a record once every member has accepted it, so that the value can be garbage collected.
    [Fact]
    public void Owner_frees_the_memory_of_a_record_once_every_member_has_accepted_it()
    {
        var owner = new OwnerHarness(limits: OwnerHarness.LimitsWithCache(0)).BecomeOwner();
        var values = new List<WeakReference>();
        for (var i = 0; i < 50; i++)
            values.Add(Write(owner, i));
        for (var i = 0; i < 5; i++)
            owner.Flush();
        GC.Collect();
        GC.WaitForPendingFinalizers();
        GC.Collect();
        Assert.InRange(values.Count(v => v.IsAlive), 0, 5);
        GC.KeepAlive(owner);

        [System.Runtime.CompilerServices.MethodImpl(System.Runtime.CompilerServices.MethodImplOptions.NoInlining)]
        static WeakReference Write(OwnerHarness owner, int i)
        {
            var value = new byte[100_000];
            owner.Submit((ulong)i + 1, Operation.Put(value));
            owner.DeliverAll();
            return new WeakReference(value);
        }
    }
}
