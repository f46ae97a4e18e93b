using Firecloud.Protocol.Messages;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Replicas;

public sealed class LeafAgreementTests
{
    private const int KeyCount = 1000;
    private const int Shards = 64;

    private readonly ReplicaGroup _group = new(Shards);

    public LeafAgreementTests()
    {
        _group.Put([0, 1, 2, 3], Enumerable.Range(0, KeyCount));
        foreach (var store in _group.Stores)
        {
            for (var shard = 0; shard < Shards; shard++)
                store.SetPromised(shard, Make.Ballot(2));
        }
    }

    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    [InlineData(3)]
    public void Replica_reports_no_agreement_while_one_member_has_another_record(int member)
    {
        _group.Put([member], [7], sequence: 2);
        Request();
        _group.RunFor(10_000);
        Assert.Empty(_group.Agreements);

        _group.Put([0, 1, 2, 3], [7], sequence: 3);

        _group.RunUntil(() => _group.Agreements.Count > 0);
    }

    [Fact]
    public void Replica_reports_no_agreement_while_a_member_does_not_respond()
    {
        _group.Unresponsive = [1];
        Request();
        _group.RunFor(10_000);
        Assert.Empty(_group.Agreements);
    }

    // The other members are ahead in some keys at any time, in more shards than one response can list.
    [Fact]
    public void Replica_reports_an_agreement_although_the_members_never_have_the_same_records_at_one_time()
    {
        var random = new Random(1);
        Request();
        for (var sequence = 2ul; _group.Agreements.Count == 0; sequence++)
        {
            Assert.True(sequence < 600, "The replicas did not agree within a minute.");
            int[] keys = [.. Enumerable.Range(0, 40).Select(_ => random.Next(KeyCount))];
            _group.Put([0, 1, 2], keys, sequence);
            _group.RunFor(100);
            _group.Put([3], keys, sequence);
        }
        Assert.Equal([new AgreementResponse(5)], _group.Agreements);
    }

    private void Request() => _group.Observed.TryHandle(new AgreementRequest(Epoch: 1, Id: 5));
}
