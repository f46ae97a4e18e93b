using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Replicas;

public sealed class FullStoreFilterTests
{
    private static readonly DiskSpaceStatus Spent = new(IsFull: true, IsExhausted: false, 0) { Budget = default };
    private static readonly ReplicaView AllFull = new(NodeState.Voting, [0, 1, 2, 3], [0, 1, 2, 3], [0, 1, 2, 3]);
    private static readonly ReplicaView AllSpent = AllFull with { Budgets = new ReserveBudget[4] };
    private static readonly ReplicaItem Value = CreateAccept(new string('v', 100));
    private static readonly ReplicaItem Tombstone = CreateAccept(null);
    private static readonly ReplicaItem Confirm = Tombstone with { Operation = ReplicaOperation.Confirm };

    private readonly ReplicaSet _replicas = new();

    [Fact]
    public void Store_without_a_budget_leaves_values_to_a_quorum_that_has_one()
    {
        Assert.False(Keeps(Value, Spent, AllFull));
        Assert.True(Keeps(Value, Spent, AllSpent));
    }

    [Fact]
    public void Store_leaves_the_tombstones_of_absent_keys_to_the_others_while_a_member_is_down()
    {
        Assert.True(Keeps(Tombstone, Spent, AllFull));
        Assert.False(Keeps(Tombstone, Spent, AllFull with { Reachable = [0, 1, 3] }));
    }

    [Fact]
    public void Exhausted_store_accepts_deletes_and_a_takeover_but_no_values()
    {
        var exhausted = Spent with { IsExhausted = true };
        Assert.False(Keeps(Value, exhausted, AllSpent));
        Assert.All([Tombstone, Confirm, Value with { Key = LogSlots.Keys[0] }], item =>
            Assert.True(Keeps(item, exhausted, AllSpent))
        );
    }

    [Fact]
    public void Read_only_store_confirms_only_the_ballot_that_it_has_promised()
    {
        var readOnly = Spent with { IsExhausted = true, Budget = ReserveBudget.ReadOnly };
        Assert.False(Keeps(Confirm, readOnly, AllSpent));
        _replicas.Stores[3].SetPromised(0, Confirm.Ballot);
        Assert.True(Keeps(Confirm, readOnly, AllSpent));
        Assert.False(Keeps(Tombstone, readOnly, AllSpent));
    }

    private static ReplicaItem CreateAccept(string? value) =>
        new(ReplicaOperation.Accept, 1, 0, Make.Ballot(1), Make.Key, Make.BlindWriteRecord(Make.Version(1, 1), value));

    private bool Keeps(ReplicaItem item, DiskSpaceStatus space, ReplicaView view)
    {
        var filter = new FullStoreFilter(_replicas.Stores[3], space, view, _replicas.Configuration.Votes, self: 3);
        return filter.Apply(new ReplicaRequest(0, 1, 1, [item])).Items.Count == 1;
    }
}
