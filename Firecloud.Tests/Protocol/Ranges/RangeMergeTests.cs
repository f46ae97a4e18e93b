// Tests which keys a range read returns for given contents of the replicas, and how much work one response may cost.
using CsCheck;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Protocol.RangeHarness;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Ranges;

public class RangeMergeTests
{
    private readonly RangeHarness _harness = new();

    [Fact]
    public void Read_returns_each_live_key_once_and_in_order_when_the_replicas_differ() =>
        Gen.Select(Gen.Int, Gen.Int[0, 6].Select(i => 1 << i), Gen.Bool, Gen.Bool)
            .Sample(
                (seed, limit, isReverse, withValues) =>
                {
                    var (harness, random) = (new RangeHarness(), new Random(seed));
                    int[][] quorums =
                    [
                        [0, 1],
                        [0, 2],
                        [0, 3],
                        [1, 2, 3],
                        [0, 1, 2, 3],
                    ];
                    for (var i = 0; i < 40; i++)
                    {
                        // Large values make each member's result page end at a different key.
                        var (key, value) = ($"k{i:D2}", random.Next(3) == 0 ? null : new string('v', random.Next(20_000)));
                        harness.Store(key, "old", 1, random.Next(4));
                        harness.Store(key, value, 2, quorums[random.Next(quorums.Length)]);
                        if (value is not null)
                            harness.OwnerValues[key] = value;
                    }
                    harness.Reader.SetView([.. quorums[random.Next(quorums.Length)]], [], 0);

                    var responses = harness.ReadAll(Request(limit) with { IsReverse = isReverse, WithValues = withValues });

                    var expected = harness.OwnerValues.Select(p => (p.Key, withValues ? p.Value.Length : (int?)null));
                    Assert.Equal(
                        isReverse ? expected.Reverse() : expected,
                        responses.SelectMany(r => r.Entries).Select(e => (e.Key.ToString(), e.Value?.Length))
                    );
                    Assert.All(responses, response => Assert.InRange(response.Entries.Count, 0, limit));
                },
                iter: 200
            );

    [Fact]
    public void Small_read_takes_one_round_and_transfers_values_only_from_the_local_replica()
    {
        foreach (var key in (string[])["j", "k1", "k2", "l"])
            _harness.Store(key, "v");
        _harness.Start(Request(limit: 2));
        var pages = _harness.TakeSlices();
        Assert.Equal([(0, false), (Self, true)], pages.Select(page => (page.From, page.Entries[0].Value is not null)));
        _harness.Deliver(pages);
        var response = _harness.Finish();
        Assert.Equal(("k1=v k2=v", null, 4), (Describe(response.Entries), response.Remaining, _harness.RecordsRead));
        Assert.Empty(_harness.KeysOfGets);
    }

    [Fact]
    public void Range_read_falls_back_to_a_get_for_each_key_whose_newest_version_lacks_a_quorum()
    {
        _harness.Store("k1-decided", "v");
        _harness.Store("k2-in-flight", "old");
        _harness.Store("k2-in-flight", "unchosen", 2, Self);
        _harness.Store("k3-purged", "deleted", 1, 0);
        _harness.Store("k4-being-deleted", "old");
        _harness.Store("k4-being-deleted", null, 2, 0);
        _harness.Store("k5-copied", Make.BlindWriteRecord(Make.Version(1, 1), "unchosen"), isUnaccepted: true);
        _harness.Store("k6-deleted", null);
        _harness.OwnerValues["k2-in-flight"] = _harness.OwnerValues["k4-being-deleted"] = "old";
        Assert.Equal("k1-decided=v k2-in-flight=old k4-being-deleted=old", _harness.ReadText(Request()));
        Assert.Equal(["k2-in-flight", "k3-purged", "k4-being-deleted", "k5-copied"], _harness.KeysOfGets);
    }

    [Fact]
    public void Read_lets_the_owner_decide_whether_a_value_has_expired()
    {
        var version = Make.Version(1, 1);
        foreach (var (key, time) in new[] { ("k1", WallMs), ("k2", WallMs - 1), ("k3", WallMs + 1) })
            _harness.Store(
                key,
                new Record
                {
                    Version = version,
                    Modified = version,
                    Value = [0x76],
                    ExpiresAt = time,
                },
                false
            );
        _harness.OwnerValues["k2"] = "v"; // The owner's clock is behind.
        Assert.Equal("k2=v k3=v", _harness.ReadText(Request()));
        Assert.Equal(["k1", "k2"], _harness.KeysOfGets);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Range_read_does_not_examine_reserved_keys_or_keys_outside_the_allowed_prefixes(bool isReverse)
    {
        foreach (var key in (string[])["\0a", "\0firecloud\0lock", "a1", "b1", "c1", "d1"])
            _harness.Store(key, "v");
        var scope = new RangeScope([
            [0],
            [0x61],
            [0x63],
        ]);
        var responses = _harness.ReadAll(Request() with { Interval = KeyInterval.All, IsReverse = isReverse }, scope);
        Assert.Equal(isReverse ? "c1=v a1=v \0a=v" : "\0a=v a1=v c1=v", Describe(Assert.Single(responses).Entries));
        Assert.Equal(2 * 3, _harness.RecordsRead);
    }

    [Theory, InlineData(1), InlineData(7), InlineData(1000)]
    public void Read_in_Merkle_leaf_order_returns_each_allowed_key_once_and_fetches_no_other_key(int limit)
    {
        string[] keys = [.. Enumerable.Range(100, 200).Select(i => $"k{i}".PadRight(MaxKeyBytes, 'x'))];
        foreach (var key in keys)
        {
            _harness.Store(key, "v");
            _harness.Store($"h{key[1..]}", "undecided", 1, 0);
            _harness.Store($"\0firecloud\0{key}", "v");
        }
        var request = Request(limit) with { Interval = KeyInterval.All, InLeafOrder = true };
        var responses = _harness.ReadAll(request, new RangeScope([Make.Bytes("k"), Make.Bytes("\0")]));
        Assert.Equal(keys.OrderBy(key => new Key(key).Leaf), responses.SelectMany(r => r.Entries).Select(e => $"{e.Key}"));
        Assert.Empty(_harness.KeysOfGets);
    }

    [Fact]
    public void Read_in_Merkle_leaf_order_examines_only_as_many_records_as_it_returns()
    {
        for (var i = 0; i < 5000; i++)
            _harness.Store($"k{i}", "v", 1, 0, Self);
        _harness.Start(Request(limit: 10) with { Interval = LeafOrder.GetInterval(30, 64), InLeafOrder = true });
        Assert.Equal((10, 2 * 10), (_harness.Finish().Entries.Count, _harness.RecordsRead));
    }

    [Fact]
    public void Read_in_Merkle_leaf_order_covers_a_bounded_number_of_leaves_per_round()
    {
        var request = new RangeRequest(KeyInterval.All, 1, TimeoutMs) { InLeafOrder = true };
        var read = new RangeRead(request, RangeScope.Unrestricted, default!, Flow.Local, 0, shards: 16384);
        Assert.Equal(LeafOrder.GetInterval(0, 4096), read.CreateSliceRequest(Self, 0).Interval);
    }

    [Fact]
    public void Read_of_100_000_tombstones_returns_in_bounded_pages()
    {
        const int Tombstones = 100_000;
        _harness.Reader.SetView([0, Self], [], 0);
        for (var i = 0; i <= Tombstones; i++)
            _harness.Store($"k{i:D6}", i == Tombstones ? "v" : null, 1, 0, Self);
        var (responses, entries) = (0, "");
        for (var remaining = Prefix; remaining is not null; responses++)
        {
            var before = _harness.RecordsRead;
            _harness.Start(Request(limit: 1) with { Interval = remaining });
            var response = _harness.Finish();
            Assert.InRange(_harness.RecordsRead - before, 1, 2 * 16 * 256);
            (entries, remaining) = (entries + Describe(response.Entries), response.Remaining);
        }
        Assert.Equal("k100000=v", entries);
        Assert.InRange(responses, 25, 30);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Response_exceeds_512_KiB_only_when_it_holds_a_single_value(bool isReadWithGets)
    {
        int[] sizes = [10, 1 << 20, 200_000, 200_000, 200_000, 1 << 20, 10];
        for (var i = 0; i < sizes.Length; i++)
        {
            var value = _harness.OwnerValues[$"k{i}"] = new string('v', sizes[i]);
            _harness.Store($"k{i}", isReadWithGets ? "old" : value, 1, isReadWithGets ? [0] : []);
        }
        var responses = _harness.ReadAll(Request());
        Assert.Equal(sizes, responses.SelectMany(r => r.Entries).Select(entry => entry.Value!.Length));
        Assert.All(responses, r => Assert.True(r.Entries.Count == 1 || r.Entries.Sum(e => e.Value!.Length) <= 512 << 10));
    }

    [Fact]
    public void Read_continues_after_a_key_of_the_maximum_length()
    {
        _harness.Store(new string('k', MaxKeyBytes), "v");
        _harness.Store("kz", "v");
        Assert.Equal([1, 1], _harness.ReadAll(Request(limit: 1)).Select(response => response.Entries.Count));
    }
}
