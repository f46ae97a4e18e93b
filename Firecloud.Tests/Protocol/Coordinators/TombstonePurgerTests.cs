// Tests when a shard owner purges a tombstone from the replicas. See tombstone purging in docs/internals/protocol.md.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class TombstonePurgerTests
{
    private readonly OwnerHarness _owner = CreateOwner(delayMs: 5000);

    [Fact]
    public void Tombstone_accepted_by_all_members_is_purged_after_the_delay()
    {
        _owner.Run(1, Operation.Delete());
        Assert.Equal(1, _owner.Proposer.PendingPurgeCount);
        _owner.Proposer.OnTick(14_999);
        Assert.Empty(_owner.Flush());
        _owner.Proposer.OnTick(15_000);
        Assert.Equal(ReplicaOperation.Purge, Assert.Single(_owner.Flush()).Operation);
        Assert.Equal(0, _owner.Proposer.PendingPurgeCount);
    }

    [Fact]
    public void Tombstone_is_purged_immediately_if_the_delay_is_zero()
    {
        var owner = CreateOwner(delayMs: 0);
        owner.Submit(1, Operation.Delete());
        owner.Deliver(0, 1, 2);
        Assert.DoesNotContain(owner.PendingFor(3), i => i.Operation == ReplicaOperation.Purge);
        owner.Deliver(3);
        Assert.Contains(owner.PendingFor(0), i => i.Operation == ReplicaOperation.Purge);
    }

    [Fact]
    public void Purge_is_scheduled_only_after_every_member_accepts_the_tombstone()
    {
        _owner.Submit(1, Operation.Delete());
        _owner.Deliver(0, 1, 2);
        Assert.Equal(0, _owner.Proposer.PendingPurgeCount);
        _owner.Deliver(3);
        Assert.Equal(1, _owner.Proposer.PendingPurgeCount);
    }

    [Fact]
    public void Purge_is_skipped_if_the_key_is_rewritten_during_the_delay()
    {
        _owner.Run(1, Operation.Delete());
        _owner.Run(2, Make.Put("v"));
        _owner.Proposer.OnTick(15_000);
        Assert.Empty(_owner.Flush());
    }

    [Fact]
    public void Tombstone_is_not_evicted_from_the_owner_cache_before_the_purge()
    {
        var owner = new OwnerHarness(limits: OwnerHarness.LimitsWithCache(5) with { TombstonePurgeDelayMs = 5000 }).BecomeOwner();
        for (var i = 1ul; i <= 30; i++)
        {
            owner.Submit(i, i <= 5 ? Operation.Delete() : Make.Put("v"), new Key($"k{i}"));
            owner.Deliver(0, 1, 2, 3);
        }
        owner.Proposer.OnTick(5000);
        Assert.Equal(5, owner.Flush().Count(i => i.Operation == ReplicaOperation.Purge));
        Assert.InRange(owner.CachedKeyCount, 0, 5);
    }

    [Fact]
    public void Owner_does_not_purge_tombstones_after_losing_its_ballot()
    {
        _owner.Run(1, Operation.Delete());
        _owner.Proposer.ObserveBallot(0, Make.Ballot(9, node: 1));
        _owner.Proposer.OnTick(15_000);
        Assert.Empty(_owner.Flush());
    }

    [Fact]
    public void Purge_is_postponed_while_a_member_is_unreachable()
    {
        _owner.Run(1, Operation.Delete());
        _owner.Proposer.SetReachable([0, 1, 2]);
        _owner.Proposer.OnTick(15_000);
        Assert.DoesNotContain(_owner.Flush(), i => i.Operation == ReplicaOperation.Purge);
        _owner.Proposer.SetReachable([0, 1, 2, 3]);
        _owner.Proposer.OnTick(15_050);
        Assert.Contains(_owner.Flush(), i => i.Operation == ReplicaOperation.Purge);
    }

    [Fact]
    public void Repair_removes_a_leftover_tombstone_from_a_member_that_missed_the_purge()
    {
        var replicas = new ReplicaSet();
        var owner = CreateOwner(delayMs: 0, replicas: replicas);
        owner.Submit(1, Operation.Delete());
        owner.Deliver(0, 1, 2, 3);
        owner.Deliver(0, 1, 2);
        owner.DropPendingMessages();
        Assert.True(replicas.Stores[3].Get(0, Make.Key).Record.IsTombstone);
        Assert.False(replicas.Stores[0].Get(0, Make.Key).Record.Exists);
        owner.Proposer.Refresh(Make.Key, isTombstone: true);
        owner.Flush();
        // Replicas 0 and 1 respond first and form a quorum, so the owner proceeds without seeing the leftover tombstone on
        // replica 3.
        owner.Deliver(0, 1);
        owner.DeliverAll();
        Assert.All(replicas.Stores, s => Assert.False(s.Get(0, Make.Key).Record.Exists));
        Assert.Single(replicas.Stores.Select(s => s.GetPurgeWatermark(0)).Distinct());
    }

    [Fact]
    public void Repair_skips_a_tombstone_whose_purge_is_already_scheduled()
    {
        _owner.Run(1, Operation.Delete());
        _owner.Proposer.Refresh(Make.Key, isTombstone: true);
        Assert.Empty(_owner.Flush());
    }

    [Fact]
    public void Oldest_tombstone_is_purged_immediately_when_the_purge_queue_is_full()
    {
        var owner = CreateOwner(delayMs: 5000, maxPending: 1);
        owner.Submit(1, Operation.Delete(), new Key("a"));
        owner.Deliver(0, 1, 2, 3);
        owner.Submit(2, Operation.Delete(), new Key("b"));
        owner.Deliver(0, 1, 2, 3);
        Assert.Equal(1, owner.Proposer.PendingPurgeCount);
        Assert.Equal(new Key("a"), Assert.Single(owner.PendingFor(0), i => i.Operation == ReplicaOperation.Purge).Key);
    }

    private static OwnerHarness CreateOwner(int delayMs, int maxPending = 1000, ReplicaSet? replicas = null)
    {
        var owner = new OwnerHarness(
            replicas ?? new ReplicaSet(),
            limits: OwnerHarness.Limits with
            {
                TombstonePurgeDelayMs = delayMs,
                MaxRetransmitBacklog = maxPending,
            }
        ).BecomeOwner();
        owner.Proposer.OnTick(10_000);
        return owner;
    }
}
