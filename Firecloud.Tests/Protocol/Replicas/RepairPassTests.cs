using Firecloud.Protocol.Replicas;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Replicas;

public class RepairPassTests
{
    private const int KeyCount = 5000;
    private const int Shards = 32;

    private readonly ReplicaGroup _group = new(Shards, sliceRecords: 100);

    public RepairPassTests() => _group.Put([0, 1, 2, 3], Enumerable.Range(0, KeyCount));

    private AntiEntropy AntiEntropy => _group.Observed.AntiEntropy;

    [Theory]
    [InlineData(0, 5)] // Every fifth key is overwritten.
    [InlineData(KeyCount, 1)] // New keys follow the existing ones.
    [InlineData(-1000, 1)] // New keys precede the existing ones.
    public void Repair_pass_stores_values_with_a_quorum_as_accepted_even_below_the_purge_watermark(int first, int stride)
    {
        _group.Put([0, 1, 2], Enumerable.Range(0, 1000).Select(i => first + i * stride), sequence: 2);
        for (var shard = 0; shard < Shards; shard++)
            _group.Stores[3].RaisePurgeWatermark(shard, Make.Version(1, 3));
        _group.RunUntil(() => AntiEntropy.Pass is not null);
        Assert.InRange(AntiEntropy.MissingRecords, 700, 1400);
        _group.RunUntil(() => AntiEntropy.Pass is null);
        _group.AssertConverged();
        Assert.Equal((1000, 0), (AntiEntropy.CopiedRecords, AntiEntropy.MissingRecords));
    }

    [Fact]
    public void Repair_pass_does_not_transfer_the_intervals_that_the_replica_already_has()
    {
        _group.Put([0, 1, 2], Enumerable.Range(-500, 500));
        RunPass();
        Assert.InRange(_group.Pages.Where(page => page.From != 3).Sum(page => page.Entries.Count), 500, 1500);
    }

    [Fact]
    public void Repair_pass_does_not_restore_a_value_that_is_deleted_and_purged_while_its_page_is_in_flight()
    {
        _group.Put([0, 1, 2], Enumerable.Range(0, 1000), sequence: 2);
        _group.RunUntil(() => _group.Pages.Exists(page => page.From != 3));
        _group.DeleteAndPurge([0, 1, 2, 3], 5, sequence: 3);
        RunPass();
        Assert.False(_group.Get(5).Record.Exists);
        _group.AssertConverged();
    }

    [Fact]
    public void Repair_pass_stores_a_value_without_a_quorum_as_unaccepted_and_only_above_the_purge_watermark()
    {
        _group.Put([0, 1, 2], Enumerable.Range(10, 1000), sequence: 2);
        _group.Put([1], [0], sequence: 2);
        _group.DeleteAndPurge([0, 2, 3], 2, sequence: 3);
        RunPass();
        Assert.True(_group.Get(0).IsUnaccepted);
        Assert.False(_group.Get(2).Record.Exists);
    }

    [Fact]
    public void Repair_pass_waits_for_the_owner_to_rewrite_keys_that_are_older_than_the_purge_watermark()
    {
        _group.Put([1, 2], Enumerable.Range(-2000, 2000));
        _group.Unresponsive = [0];
        for (var shard = 0; shard < Shards; shard++)
            _group.Stores[3].RaisePurgeWatermark(shard, Make.Version(1, 3));
        _group.RunFor(5000);
        Assert.NotNull(AntiEntropy.Pass);
        Assert.InRange(AntiEntropy.TooOldKeys.Count, 100, 200);
    }

    [Fact]
    public void Repair_pass_copies_a_record_older_than_the_promised_ballot_only_if_a_quorum_has_accepted_it()
    {
        _group.Put([0, 1, 2], Enumerable.Range(10, 1000), sequence: 2);
        _group.Put([0, 1, 2], [2], sequence: 2, value: null);
        _group.Put([1], [0], sequence: 2);
        PromiseHigherBallot();
        RunPass();
        Assert.Equal(1001, AntiEntropy.CopiedRecords);
        Assert.Equal(1ul, _group.Get(0).Record.Version.Sequence);
        Assert.Equal([ReplicaGroup.KeyOf(0)], _group.Reported.Distinct());
    }

    [Theory]
    [InlineData("v")]
    [InlineData(null)]
    public void Comparison_reports_a_record_older_than_the_promised_ballot_to_the_owner_instead_of_copying_it(string? value)
    {
        _group.Put([0], [1], sequence: 2, value);
        PromiseHigherBallot();
        _group.RunFor(5000);
        Assert.Equal(0, AntiEntropy.CopiedRecords);
        Assert.Equal([ReplicaGroup.KeyOf(1)], _group.Reported.Distinct());
    }

    [Fact]
    public void Small_difference_is_repaired_without_a_full_repair_pass()
    {
        _group.Put([0, 1, 2], Enumerable.Range(0, 20), sequence: 2);
        _group.RunUntil(() => AntiEntropy.CopiedRecords == 20);
        Assert.Empty(_group.Pages);
    }

    [Fact]
    public void Writes_in_flight_do_not_trigger_a_repair_pass()
    {
        _group.Put([0, 1, 2], Enumerable.Range(0, 1000), sequence: 2);
        _group.RunUntil(() => AntiEntropy.MissingRecords > 0);
        _group.Put([3], Enumerable.Range(0, 1000), sequence: 2);
        _group.RunFor(3000);
        Assert.Equal((0, 0), (_group.Pages.Count, AntiEntropy.MissingRecords));
    }

    [Fact]
    public void Replica_that_is_ahead_of_the_others_starts_no_repair_pass()
    {
        _group.Put([0, 3], Enumerable.Range(0, 1000), sequence: 2);
        _group.RunFor(5000);
        Assert.Equal((0, 0), (_group.Pages.Count, AntiEntropy.MissingRecords));
    }

    private void PromiseHigherBallot()
    {
        for (var shard = 0; shard < Shards; shard++)
            _group.Stores[3].SetPromised(shard, Make.Ballot(2));
    }

    private void RunPass()
    {
        _group.RunUntil(() => AntiEntropy.Pass is not null);
        _group.RunUntil(() => AntiEntropy.Pass is null);
    }
}
