// Tests when a read-only workload makes a node reacquire a shard that the node owned before. See docs/protocol.md.
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class ReclaimTests
{
    private static readonly ProposerLimits Limits = OwnerBench.Limits with { ReclaimAfterGets = 2 };
    private static readonly ReplicaAsk[] Reclaimed = [ReplicaAsk.Read, ReplicaAsk.Read, ReplicaAsk.Lookup, ReplicaAsk.Confirm];
    private static readonly ReplicaAsk[] OnlyRead = [ReplicaAsk.Read, ReplicaAsk.Read, ReplicaAsk.Read, ReplicaAsk.Read];

    private ulong _number;

    [Fact]
    public void The_last_owner_takes_a_shard_back_after_its_restart_and_after_each_pause()
    {
        var node = Restarted(self: 0, lastOwner: 0);
        Assert.Equal(Reclaimed, FourGets(node));
        node.Proposer.GiveUpAll();
        Assert.Equal(Reclaimed, FourGets(node));
    }

    [Fact]
    public void Gets_do_not_depose_another_owner() => Assert.Equal(OnlyRead, FourGets(Restarted(self: 0, lastOwner: 1)));

    [Fact]
    public void Nor_one_that_is_known_only_by_what_it_wrote()
    {
        var node = Restarted(self: 0, lastOwner: 0);
        node.Replicas.Hold(Make.Written(Make.Version(2, 1, node: 1), "v"), 0, 1, 2, 3);
        Assert.Equal(OnlyRead, FourGets(node));
    }

    [Fact]
    public void Gets_do_not_wait_for_the_sync_of_the_new_promise()
    {
        var node = Restarted(self: 0, lastOwner: 0);
        for (var number = 1ul; number <= 4; number++)
        {
            node.Submit(number, Operation.Get);
            node.DeliverOnly(0, i => i.Ask == ReplicaAsk.Read);
            node.DeliverOnly(1, i => i.Ask == ReplicaAsk.Read);
            Assert.Equal(ReplyStatus.Done, node.ReplyTo(number)?.Status);
        }
        Assert.Equal(ReplicaAsk.Confirm, Assert.Single(node.MailOf(1)).Ask);
    }

    [Fact]
    public void Who_only_stood_in_for_the_master_leaves_the_shard_to_it() =>
        Assert.Equal(OnlyRead, FourGets(Restarted(self: 1, lastOwner: 1)));

    [Fact]
    public void Large_values_go_on_being_read_at_home()
    {
        var large = new string('v', 5000);
        Assert.Equal(OnlyRead, FourGets(Restarted(self: 0, lastOwner: 0, large), large));
    }

    [Fact]
    public void No_promise_is_asked_for_while_a_disk_is_full()
    {
        var node = Restarted(self: 0, lastOwner: 0);
        node.Proposer.Context.Reach.Full = 0b0001;
        Assert.Equal(OnlyRead, FourGets(node));
    }

    private static OwnerBench Restarted(int self, int lastOwner, string value = "v")
    {
        var node = new OwnerBench(self: self, limits: Limits);
        node.Replicas.Hold(Make.Written(Make.Version(1, 1, lastOwner), value), 0, 1, 2, 3);
        node.Proposer.Saw(0, Make.Ballot(1, lastOwner));
        return node;
    }

    // Runs four gets and returns the replica operation that each get used.
    private List<ReplicaAsk> FourGets(OwnerBench node, string value = "v")
    {
        var asked = new List<ReplicaAsk>();
        for (var i = 0; i < 4; i++)
        {
            asked.Add(Assert.Single(node.Submit(++_number, Operation.Get)).Ask);
            node.Settle();
            Assert.Equal(value, Make.Text(node.ReplyTo(_number)!.Value));
        }
        return asked;
    }
}
