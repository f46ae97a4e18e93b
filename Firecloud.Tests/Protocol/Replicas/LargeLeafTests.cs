using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Replicas;

/// <summary>Tests anti-entropy with few, large Merkle tree leaves, which need many steps and several responses.</summary>
public class LargeLeafTests
{
    private const int StoredKeys = 4000;

    // The numeric IDs of the keys in two leaves, in key order. The last 400 keys are not stored initially.
    private static readonly int[] Keys =
    [
        .. Enumerable.Range(0, 999_999).Where(number => ReplicaGroup.KeyOf(number).Leaf < 2).Take(StoredKeys + 400),
    ];

    private readonly ReplicaGroup _group = new(sliceRecords: 200, countsReads: true);

    public LargeLeafTests() => _group.Put([0, 1, 2, 3], Keys[..StoredKeys]);

    private AntiEntropy AntiEntropy => _group.Observed.AntiEntropy;

    [Theory]
    [InlineData(0, 1)]
    [InlineData(StoredKeys / 2, 50)]
    [InlineData(StoredKeys, 1)]
    public void Comparisons_repair_a_few_records_anywhere_in_a_leaf_with_bounded_steps(int first, int count)
    {
        _group.Put([0, 1, 2], Keys[first..(first + count)], sequence: 2);
        _group.RunUntil(() => AntiEntropy.CopiedRecords == count);
        Assert.Empty(_group.Pages);
        Assert.InRange(_group.MaxReadsPerStep, 1, 100);
    }

    [Fact]
    public void Backlog_at_the_end_of_the_leaves_is_reported_and_repaired_with_bounded_steps()
    {
        _group.Put([0, 1, 2], Keys[StoredKeys..]);
        _group.RunUntil(() => AntiEntropy.Pass is not null);
        Assert.InRange(AntiEntropy.MissingRecords, 200, 500);
        _group.RunUntil(() => AntiEntropy.Pass is null);
        _group.AssertConverged();
        Assert.InRange(_group.MaxReadsPerStep, 1, 100);
    }

    [Fact]
    public void Comparison_covers_the_whole_leaf_when_the_member_resumes_mid_leaf()
    {
        var leaf = ReplicaGroup.KeyOf(Keys[0]).Leaf;
        _group.Put([0, 1, 2], Keys[..1], sequence: 2);
        for (var member = 0; member < 3; member++)
            _group[member].TryHandle(new VersionsRequest(3, Nonce: 0, [(0, leaf)]));
        _group.RunFor(900); // This is less than the pause between two comparisons.
        Assert.Equal(1, AntiEntropy.CopiedRecords);
    }

    [Fact]
    public void Replica_that_is_ahead_reads_a_leaf_once_and_then_pauses_in_proportion_to_its_size()
    {
        _group.Put([3], Keys[StoredKeys..(StoredKeys + 1)]);
        _group.RunFor(2000);
        var keys = _group.Stores[0].GetCount(0, ReplicaGroup.KeyOf(Keys[StoredKeys]).Leaf);
        Assert.InRange(_group.Lookups, 2 * keys, 2 * keys + 400);
        var lookups = _group.Lookups;
        _group.RunFor(500);
        Assert.NotEqual(lookups, _group.Lookups);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Writes_in_flight_cause_no_reads_although_the_leaves_always_differ(bool isAhead)
    {
        // Every write reaches member 3 one step earlier or later than the other members.
        MemberSet early = isAhead ? [3] : [0, 1, 2];
        MemberSet late = isAhead ? [0, 1, 2] : [3];
        _group.RunFor(100); // The first comparison starts immediately, and so has no history.
        _group.Accept(early, Keys[0], sequence: 2);
        for (var i = 1; i < 300; i++)
        {
            _group.Accept(early, Keys[i], sequence: 2);
            _group.Accept(late, Keys[i - 1], sequence: 2);
            var lookups = _group.Lookups;
            _group.RunFor(1);
            Assert.Equal(lookups, _group.Lookups);
        }
        Assert.Contains(1, AntiEntropy.DifferingShards);
    }

    [Fact]
    public void VersionServer_sends_a_partial_response_before_the_request_times_out()
    {
        var responses = new List<VersionsResponse>();
        var server = new VersionServer(_group.Stores[0], 0, 1 << 20, (_, response) => responses.Add((VersionsResponse)response));
        server.OnRequest(new VersionsRequest(3, Nonce: 1, [(0, 0)]));
        server.Step();
        Assert.Empty(responses);
        server.OnTick(500);
        server.Step();
        Assert.Equal(2 * ReadBudget.MaxReads, Assert.Single(responses).Versions.Count);
    }

    // Version 1.0.0-rc.3 requests all missing records of a leaf at once.
    [Fact]
    public void AntiEntropy_truncates_the_response_to_a_request_for_many_records()
    {
        var response = AntiEntropy.OnRequest(new RecordsRequest(0, Nonce: 1, [.. Keys.Select(ReplicaGroup.KeyOf)]));
        Assert.Equal(Keys[..ReadBudget.MaxReads].Select(ReplicaGroup.KeyOf), response.Records.Select(record => record.Key));
    }

    [Theory, InlineData(true, 3 << 20, 0), InlineData(true, 1000, 1), InlineData(false, 3 << 20, 1)]
    public void AntiEntropy_does_not_send_a_large_commit(bool isSlot, int bytes, int records)
    {
        var key = isSlot ? TransactionKeys.ForSlot(1) : Make.Key;
        var store = new MemoryRecordStore(shards: 1, 4);
        store.StoreRecord(0, key, new StoredRecord(Make.BlindWriteRecord(Make.Version(1, 1), new string('x', bytes)), false));
        var responder = new AntiEntropy(Make.Configuration(), 0, store, new AntiEntropyLimits(1000, 60, 48 << 10), new Random(0));

        Assert.Equal(records, responder.OnRequest(new RecordsRequest(1, Nonce: 1, [key])).Records.Count);
    }

    [Fact]
    public void RangePageServer_starts_at_a_key_without_listing_the_keys_that_share_its_prefix()
    {
        var key = Enumerable.Range('.', 200).Select(last => new Key([.. "key"u8, (byte)last])).First(found => found.Leaf < 2);
        var store = CountingStore.Wrap(_group.Stores[0]);
        _group.Stores[0].StoreRecord(0, key, new StoredRecord(Make.BlindWriteRecord(Make.Version(1, 1), "v"), false));
        var interval = LeafOrder.GetInterval(key.Leaf, key.Leaf + 1) with { Start = LeafOrder.GetPosition(key, 1) };
        var request = new RangeSliceRequest(0, 1, interval, false, 10, RangeSliceContent.Keys) { InLeafOrder = true };
        var page = Make.Slice(store.Proxy, Make.Configuration(), 0, request, 48 << 10);
        Assert.Equal((key, 0), (Assert.Single(page.Entries).Key, store.ListedKeys));
    }
}
