// Tests when repeated gets cause a node to reacquire a shard that it previously owned. See docs/internals/protocol.md.
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class ReclaimTests
{
    private static readonly ProposerLimits Limits = OwnerHarness.Limits with { ReclaimAfterGets = 2 };
    private static readonly ReplicaOperation[] ReclaimSequence =
    [
        ReplicaOperation.Read,
        ReplicaOperation.Read,
        ReplicaOperation.Prepare,
        ReplicaOperation.Confirm,
    ];
    private static readonly ReplicaOperation[] ReadOnlySequence =
    [
        ReplicaOperation.Read,
        ReplicaOperation.Read,
        ReplicaOperation.Read,
        ReplicaOperation.Read,
    ];

    private ulong _number;

    [Fact]
    public void Previous_owner_reclaims_its_shard_after_a_restart_or_a_process_pause()
    {
        var node = CreateRestartedNode(self: 0, lastOwner: 0);
        Assert.Equal(ReclaimSequence, RunFourGets(node));
        node.Proposer.Context.Cell.StepDown();
        Assert.Equal(ReclaimSequence, RunFourGets(node));
    }

    [Fact]
    public void Gets_do_not_take_a_shard_away_from_another_owner() =>
        Assert.Equal(ReadOnlySequence, RunFourGets(CreateRestartedNode(self: 0, lastOwner: 1)));

    [Fact]
    public void Restarted_node_serves_gets_without_reacquiring_a_shard_that_another_node_has_written_to()
    {
        var node = CreateRestartedNode(self: 0, lastOwner: 0);
        node.Replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(2, 1, node: 1), "v"), 0, 1, 2, 3);
        Assert.Equal(ReadOnlySequence, RunFourGets(node));
    }

    [Fact]
    public void Gets_complete_without_waiting_while_a_restarted_node_reacquires_its_shard()
    {
        var node = CreateRestartedNode(self: 0, lastOwner: 0);
        for (var number = 1ul; number <= 4; number++)
        {
            node.Submit(number, Operation.Get);
            node.DeliverOnly(0, i => i.Operation == ReplicaOperation.Read);
            node.DeliverOnly(1, i => i.Operation == ReplicaOperation.Read);
            Assert.Equal(ReplyStatus.Done, node.ReplyTo(number)?.Status);
        }
        Assert.True(node.Proposer.GetOwner(0) is { IsOwner: true, IsOpen: false });
    }

    [Fact]
    public void Non_master_does_not_reclaim_a_shard_while_the_master_is_reachable() =>
        Assert.Equal(ReadOnlySequence, RunFourGets(CreateRestartedNode(self: 1, lastOwner: 1)));

    [Fact]
    public void Restarted_node_reads_large_values_from_a_quorum_instead_of_reacquiring_the_shard()
    {
        var large = new string('v', 5000);
        Assert.Equal(ReadOnlySequence, RunFourGets(CreateRestartedNode(self: 0, lastOwner: 0, large), large));
    }

    [Fact]
    public void Restarted_node_does_not_reacquire_its_shard_while_its_disk_is_full()
    {
        var node = CreateRestartedNode(self: 0, lastOwner: 0);
        node.Proposer.Context.Reachability.DiskFullMembers = [0];
        Assert.Equal(ReadOnlySequence, RunFourGets(node));
    }

    private static OwnerHarness CreateRestartedNode(int self, int lastOwner, string value = "v")
    {
        var node = new OwnerHarness(self: self, limits: Limits);
        node.Replicas.StoreAccepted(Make.BlindWriteRecord(Make.Version(1, 1, lastOwner), value), 0, 1, 2, 3);
        node.Proposer.ObserveBallot(0, Make.Ballot(1, lastOwner));
        return node;
    }

    // Runs four gets and returns the replica operation that each get used.
    private List<ReplicaOperation> RunFourGets(OwnerHarness node, string value = "v")
    {
        var operations = new List<ReplicaOperation>();
        for (var i = 0; i < 4; i++)
        {
            operations.Add(Assert.Single(node.Submit(++_number, Operation.Get)).Operation);
            node.DeliverAll();
            Assert.Equal(value, Make.Text(node.ReplyTo(_number)!.Value));
        }
        return operations;
    }
}
