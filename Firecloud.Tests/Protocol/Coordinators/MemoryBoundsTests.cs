// Tests that the memory use of a coordinator is bounded in bytes, regardless of value sizes.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class MemoryBoundsTests
{
    private const int MemoryLimit = 1_000_000;
    private const int ValueLength = 10_000;

    private static readonly string Value = new('v', ValueLength);

    private readonly OwnerHarness _owner = new OwnerHarness(
        limits: OwnerHarness.Limits with
        {
            MaxMemoryBytes = MemoryLimit,
        }
    ).BecomeOwner();

    [Fact]
    public void Key_cache_uses_at_most_a_quarter_of_the_memory_limit()
    {
        for (var i = 1ul; i <= 200; i++)
            Assert.Equal(ReplyStatus.Done, Write(i, 0, 1, 2, 3).Status);
        _owner.Flush();
        Assert.InRange(_owner.Proposer.Context.Cache.Bytes, MemoryLimit / 8, MemoryLimit / 4);
        Assert.InRange(_owner.CachedKeyCount, 10, 25);
        _owner.Proposer.Context.Cell.StepDown();
        Assert.Equal(0, _owner.Proposer.Context.Cache.Bytes);
    }

    [Fact]
    public void CacheScale_multiplies_the_share_of_the_key_cache()
    {
        var limits = OwnerHarness.Limits with { MaxMemoryBytes = MemoryLimit, CacheScale = 3 };
        var owner = new OwnerHarness(limits: limits).BecomeOwner();
        for (var i = 1ul; i <= 200; i++)
        {
            owner.Submit(i, Make.Put(Value), new Key($"k{i}"));
            owner.DeliverAll();
        }
        owner.Flush();
        Assert.InRange(owner.Proposer.Context.Cache.Bytes, MemoryLimit / 2, 3 * MemoryLimit / 4);
    }

    [Fact]
    public void Retransmit_backlog_uses_at_most_a_quarter_of_the_memory_limit()
    {
        for (var i = 1ul; i <= 200; i++)
            Assert.Equal(ReplyStatus.Done, Write(i, 0, 1, 2).Status);
        Assert.InRange(_owner.Proposer.Context.Calls.Bytes, MemoryLimit / 8, MemoryLimit / 4);
    }

    [Fact]
    public void Owner_replies_Busy_when_in_flight_writes_use_half_of_the_memory_limit()
    {
        for (var i = 1ul; i <= 200; i++)
            _owner.Submit(i, Make.Put(Value), new Key($"k{i}"));
        Assert.InRange(_owner.Proposer.Context.Calls.Bytes, MemoryLimit / 2, MemoryLimit / 2 + 2 * ValueLength);
        Assert.Equal(ReplyStatus.Busy, _owner.ReplyTo(200)!.Status);
        _owner.DeliverAll();
        Assert.Equal((ReplyStatus.Done, 0), (_owner.ReplyTo(1)!.Status, _owner.Proposer.Context.Calls.Bytes));
    }

    [Fact]
    public void Writes_waiting_for_a_Prepare_count_towards_the_memory_limit()
    {
        for (var i = 1ul; i <= 200; i++)
            _owner.Submit(i, Operation.CompareAndSet(null, Make.Bytes(Value)));
        Assert.InRange(_owner.Proposer.Context.Calls.Bytes, MemoryLimit / 2, MemoryLimit / 2 + 2 * ValueLength);
        Assert.Equal(ReplyStatus.Busy, _owner.ReplyTo(200)!.Status);
    }

    [Fact]
    public void Owner_rejects_updates_queued_behind_a_Prepare_as_Busy_once_their_values_exhaust_its_memory_budget()
    {
        var append = Operation.FromUpdate(new Update { Change = UpdateChange.Append }, [1]);
        _owner.Submit(1, Operation.FromUpdate(new Update { Change = UpdateChange.SetRange, Offset = ValueLength }, [1]));
        for (var i = 2ul; i <= 200; i++)
            _owner.Submit(i, append);
        Assert.Empty(_owner.Replies);
        _owner.DeliverAll();
        var done = _owner.Replies.Count(reply => reply.Status == ReplyStatus.Done);
        Assert.InRange(done, 1, MemoryLimit / 2 / ValueLength);
        Assert.Equal(200 - done, _owner.Replies.Count(reply => reply.Status == ReplyStatus.Busy));
        _owner.Submit(200, append);
        _owner.Submit(201, Operation.Get);
        _owner.DeliverAll();
        Assert.Equal(ValueLength + done + 1, _owner.ReplyTo(201)!.Value!.Length);
    }

    [Fact]
    public void Coordinator_reserves_memory_for_replica_responses_before_they_arrive()
    {
        var replicas = new ReplicaSet();
        for (var i = 1ul; i <= 400; i++)
        {
            foreach (var store in replicas.Stores)
                store.StoreRecord(
                    0,
                    new Key($"k{i}"),
                    new StoredRecord(Make.BlindWriteRecord(Make.Version(1, i), Value), IsUnaccepted: false)
                );
        }
        var owner = new OwnerHarness(replicas, limits: OwnerHarness.Limits with { MaxMemoryBytes = MemoryLimit }).BecomeOwner(
            Make.Ballot(1)
        );
        for (var i = 1ul; i <= 20; i++)
        {
            owner.Submit(i, Operation.Get, new Key($"k{i}"));
            owner.DeliverAll();
        }
        for (var i = 21ul; i <= 400; i++)
            owner.Submit(i, Operation.Get, new Key($"k{i}"));
        Assert.InRange(owner.Proposer.Context.Calls.Count, 20, 70);
        Assert.Equal(ReplyStatus.Busy, owner.ReplyTo(400)!.Status);
    }

    [Fact]
    public void Deleted_values_retained_for_retries_use_at_most_an_eighth_of_the_memory_limit()
    {
        var owner = new OwnerHarness(
            limits: OwnerHarness.Limits with
            {
                MaxMemoryBytes = MemoryLimit,
                TombstonePurgeDelayMs = 1000,
            }
        ).BecomeOwner();
        for (var i = 1ul; i <= 100; i++)
        {
            var key = new Key($"k{i}");
            owner.Submit(2 * i, Make.Put(Value), key);
            owner.DeliverAll();
            owner.Submit(2 * i + 1, Operation.Delete(returnsOld: true), key);
            owner.DeliverAll();
            Assert.Equal(ReplyStatus.Done, owner.ReplyTo(2 * i + 1)!.Status);
        }
        Assert.InRange(owner.Proposer.PendingPurgeCount, 5, MemoryLimit / 8 / ValueLength);
    }

    [Fact]
    public void Gateway_refuses_calls_beyond_its_memory_limit()
    {
        var bench = new GatewayHarness(limits: GatewayHarness.Limits with { MaxPendingBytes = 5 * ValueLength });
        var calls = Enumerable.Range(0, 10).Select(_ => bench.Submit(Make.Put(Value))).ToArray();
        Assert.Equal(5, calls.Count(c => !c.Task.IsCompleted));
        GatewayHarness.AssertRefused(calls[^1], RefusalCode.Busy);
        Assert.Contains(
            "firecloud.advanced.gateway.memory",
            GatewayHarness.GetResult(calls[^1]).Message,
            StringComparison.Ordinal
        );
        foreach (var sent in bench.TakeAllRequests())
            bench.ReplyDone(sent);
        Assert.False(bench.Submit(Make.Put(Value)).Task.IsCompleted);
    }

    private Reply Write(ulong number, params int[] members)
    {
        _owner.Submit(number, Make.Put(Value), new Key($"k{number}"));
        _owner.Deliver(members);
        return _owner.ReplyTo(number)!;
    }
}
