using Firecloud.Bench.Load;
using Firecloud.Bench.Peers.Ranges;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>Tests the key layout, the verification of results and the targets of the range benchmark.</summary>
public sealed class RangesTests
{
    [Theory]
    [InlineData(1003)]
    [InlineData(250_000)]
    public void PrefixedKeys_prefix_matches_exactly_its_keys_when_the_keys_ascend(int count)
    {
        string[] keys = [.. Enumerable.Range(0, count).Select(PrefixedKeys.Data.KeyText)];
        Assert.True(keys.Zip(keys.Skip(1)).All(pair => string.CompareOrdinal(pair.First, pair.Second) < 0));
        var random = new Random(1);
        for (var i = 0; i < 10; i++)
        {
            var range = i % 2 == 0 ? PrefixedKeys.RandomGroup(count, random) : PrefixedKeys.RandomBlock(count, random);
            var matches = keys.Where(k => k.StartsWith(range.Prefix, StringComparison.Ordinal));
            Assert.True(matches.SequenceEqual(keys.Skip(range.First).Take(range.Count)), range.ToString());
        }
    }

    [Theory]
    [InlineData("0123")]
    [InlineData("012345")]
    [InlineData("01324")]
    [InlineData("01134")]
    public void RangeVerifier_fails_when_keys_are_missing_extra_or_out_of_order(string indexes)
    {
        Verify("01234");
        Assert.Throws<SetupException>(() => Verify(indexes));

        static void Verify(string digits)
        {
            var verifier = new RangeVerifier("store", PrefixedKeys.RandomGroup(PrefixedKeys.GroupSize, new Random(1)));
            foreach (var digit in digits)
                verifier.Add(PrefixedKeys.Data.Key(digit - '0'), PrefixedKeys.Data.Value(digit - '0'));
            verifier.Complete();
        }
    }

    [Fact]
    public void RangeReport_judges_each_target_against_the_best_page_size_of_etcd()
    {
        RangeRound etcd = new(
            [2],
            [1],
            new()
            {
                [1000] = 100,
                [10_000] = 1000,
                [0] = 200,
            }
        );
        RangeComparison small = new(10_000, [new([1], [101], new() { [0] = 400 })], [etcd]);
        RangeComparison large = new(1_000_000, [new([3], [99], new() { [0] = 400 })], [etcd]);

        var targets = RangeReport.Targets([small, large]);

        Assert.Equal([0.5, 101, 1.5, 99, 0.4, 3], targets.Select(t => t.Value));
        Assert.Equal([true, false, false, true, false, false], targets.Select(t => t.IsMet));
        Assert.Null(RangeReport.Targets([small])[^1].IsMet);
    }

    [Fact]
    public void Workload_chooses_keys_that_were_not_preloaded_when_it_inserts()
    {
        var workload = new Workload { InsertsNewKeys = true, Keys = int.MaxValue / 2 };
        var chooser = new KeyChooser(workload.Keys, 0, seed: 1, zeta: 0);
        Assert.All(Enumerable.Range(0, 100), _ => Assert.True(workload.NextKey(chooser) >= workload.Keys));
    }
}
