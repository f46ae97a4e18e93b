using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Xunit;

namespace Firecloud.Tests.Protocol.Transactions;

public sealed class GroupQueueTests
{
    private readonly GroupQueue _queue = new(new(() => 0, () => 0, () => new(100, 100), () => null), 1000, maxRunningKeys: 300);

    [Fact]
    public void Large_groups_take_turns_in_order_and_delay_no_small_group()
    {
        var first = Add("first", 200)!;
        Assert.Null(Add("oversized", 400));
        Assert.Null(Add("third", 100));
        Assert.Null(Add("fourth", 100));
        Assert.NotNull(Add("small", 10));

        var oversized = Assert.Single(_queue.Remove(first));
        Assert.Equal(2, _queue.Remove(oversized).Count);
    }

    [Fact]
    public void Large_group_does_not_wait_for_bulk_groups()
    {
        Assert.NotNull(Add("first", 5000));
        Assert.Null(Add("second", 5000));
        Assert.NotNull(Add("large", 100));
    }

    [Fact]
    public void Waiting_group_does_not_time_out_while_its_predecessor_makes_progress()
    {
        var first = Add("key", 1)!;
        Assert.Null(Add("key", 1));
        first.ProgressMs = 7000;

        Assert.Equal(7000, Assert.Single(_queue.Remove(first)).ProgressMs);
    }

    private CommandGroup? Add(string prefix, int keyCount)
    {
        var command = new AtomicCommand();
        command.Keys.AddRange(Enumerable.Range(0, keyCount).Select(i => new KeyUse(new Key($"{prefix}{i}"), true, false)));
        return _queue.Add(new TestPipeline(command));
    }

    private sealed class TestPipeline(AtomicCommand command) : Pipeline([command], 1)
    {
        public override void Complete() { }
    }
}
