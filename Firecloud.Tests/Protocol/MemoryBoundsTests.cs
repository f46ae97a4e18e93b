// Tests that the memory use of a coordinator is bounded in bytes, regardless of value sizes.
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class MemoryBoundsTests
{
    private const int Memory = 1_000_000;
    private const int ValueLength = 10_000;

    private static readonly string Value = new('v', ValueLength);

    private readonly OwnerBench _owner = new OwnerBench(limits: OwnerBench.Limits with { Memory = Memory }).Own();

    [Fact]
    public void Keys_that_are_remembered_hold_a_quarter_of_it()
    {
        for (var i = 1ul; i <= 200; i++)
            Assert.Equal(ReplyStatus.Done, Write(i, 0, 1, 2, 3).Status);
        _owner.Flush();
        Assert.InRange(_owner.Proposer.Context.Cache.Bytes, Memory / 8, Memory / 4);
        Assert.InRange(_owner.Proposer.KeysCached, 10, 25);
        _owner.Proposer.GiveUpAll();
        Assert.Equal(0, _owner.Proposer.Context.Cache.Bytes);
    }

    [Fact]
    public void Writes_that_one_member_has_not_taken_hold_a_quarter_of_it()
    {
        for (var i = 1ul; i <= 200; i++)
            Assert.Equal(ReplyStatus.Done, Write(i, 0, 1, 2).Status);
        Assert.InRange(_owner.Proposer.Context.Rounds.Bytes, Memory / 8, Memory / 4);
    }

    [Fact]
    public void What_is_under_way_holds_half_of_it_and_then_requests_are_refused_as_busy()
    {
        for (var i = 1ul; i <= 200; i++)
            _owner.Submit(i, Make.Put(Value), new Key($"k{i}"));
        Assert.InRange(_owner.Proposer.Context.Rounds.Bytes, Memory / 2, Memory / 2 + 2 * ValueLength);
        Assert.Equal(ReplyStatus.Busy, _owner.ReplyTo(200)!.Status);
        _owner.Settle();
        Assert.Equal((ReplyStatus.Done, 0), (_owner.ReplyTo(1)!.Status, _owner.Proposer.Context.Rounds.Bytes));
    }

    [Fact]
    public void Writes_that_wait_for_a_lookup_are_counted()
    {
        for (var i = 1ul; i <= 200; i++)
            _owner.Submit(i, Operation.CompareAndSet(null, Make.Bytes(Value)));
        Assert.InRange(_owner.Proposer.Context.Rounds.Bytes, Memory / 2, Memory / 2 + 2 * ValueLength);
        Assert.Equal(ReplyStatus.Busy, _owner.ReplyTo(200)!.Status);
    }

    [Fact]
    public void Answers_that_will_come_are_counted_before_they_come()
    {
        var replicas = new Replicas();
        for (var i = 1ul; i <= 400; i++)
        {
            foreach (var store in replicas.Stores)
                store.Keep(0, new Key($"k{i}"), new StoredRecord(Make.Written(Make.Version(1, i), Value), Heard: false));
        }
        var owner = new OwnerBench(replicas, limits: OwnerBench.Limits with { Memory = Memory }).Own(Make.Ballot(1));
        for (var i = 1ul; i <= 20; i++)
        {
            owner.Submit(i, Operation.Get, new Key($"k{i}"));
            owner.Settle();
        }
        for (var i = 21ul; i <= 400; i++)
            owner.Submit(i, Operation.Get, new Key($"k{i}"));
        Assert.InRange(owner.Proposer.Context.Rounds.Count, 20, 70);
        Assert.Equal(ReplyStatus.Busy, owner.ReplyTo(400)!.Status);
    }

    [Fact]
    public void Tombstones_that_keep_the_value_before_them_wait_within_an_eighth_of_it()
    {
        var owner = new OwnerBench(limits: OwnerBench.Limits with { Memory = Memory, DropAfterMs = 1000 }).Own();
        for (var i = 1ul; i <= 100; i++)
        {
            var key = new Key($"k{i}");
            owner.Submit(2 * i, Make.Put(Value), key);
            owner.Settle();
            owner.Submit(2 * i + 1, Operation.Delete(returnsOld: true), key);
            owner.Settle();
            Assert.Equal(ReplyStatus.Done, owner.ReplyTo(2 * i + 1)!.Status);
        }
        Assert.InRange(owner.Proposer.DropsWaiting, 5, Memory / 8 / ValueLength);
    }

    [Fact]
    public void A_gateway_refuses_what_is_too_much_and_names_the_setting()
    {
        var bench = new GatewayBench(limits: GatewayBench.Limits with { Memory = 5 * ValueLength });
        var calls = Enumerable.Range(0, 10).Select(_ => bench.Submit(Make.Put(Value))).ToArray();
        Assert.Equal(5, calls.Count(c => !c.Task.IsCompleted));
        GatewayBench.AssertRefused(calls[^1], RefusalReason.Busy);
        Assert.Contains("firecloud.gateway.memory", GatewayBench.ResultOf(calls[^1]).Message, StringComparison.Ordinal);
        foreach (var sent in bench.AllSent())
            bench.Done(sent);
        Assert.False(bench.Submit(Make.Put(Value)).Task.IsCompleted);
    }

    private Reply Write(ulong number, params int[] members)
    {
        _owner.Submit(number, Make.Put(Value), new Key($"k{number}"));
        _owner.Deliver(members);
        return _owner.ReplyTo(number)!;
    }
}
