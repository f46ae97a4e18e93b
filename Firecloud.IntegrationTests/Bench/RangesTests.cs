using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Suites;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>Tests the range benchmark's key layout, result verification and performance targets.</summary>
public sealed class RangesTests
{
    [Theory]
    [InlineData(1003)]
    [InlineData(250_000)]
    public void PrefixedKeys_are_sorted_and_each_prefix_matches_exactly_its_key_range(int count)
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
    public void RangesBench_compares_each_data_set_with_etcd_and_the_largest_data_set_with_the_smallest()
    {
        var rows = RangesBench.Suite.SelectRows(RangesBench.Suite.Defaults with { Keys = 100_000 }, only: null);
        Sample etcd = Create(read: 2, watch: 1, rate: 1000);
        Sample[] results = [Create(read: 1, watch: 101, rate: 400), etcd, Create(read: 3, watch: 99, rate: 400), etcd];
        var metrics = rows.SelectMany(row => row.Metrics).Distinct();
        var report = new Report(rows, metrics.Zip(results).ToDictionary(p => p.First, p => new List<Sample> { p.Second }), "");

        Assert.Equal(
            [Verdict.Met, Verdict.Missed, Verdict.Missed, Verdict.Missed, Verdict.Met, Verdict.Met, Verdict.Missed],
            rows.Select(report.Judge).Where(verdict => verdict != Verdict.NoTarget)
        );

        static Sample Create(double read, double watch, double rate) =>
            new()
            {
                [RangeMetrics.PrefixRead] = read,
                [RangeMetrics.WatchStart] = watch,
                [RangeMetrics.SlowestWatchStart] = watch,
                [RangeMetrics.OrderedRead] = rate,
                [RangeMetrics.CountCpu] = read,
            };
    }

    [Fact]
    public void Workload_chooses_keys_that_were_not_preloaded_when_it_inserts()
    {
        var workload = new Workload { InsertsNewKeys = true, Keys = int.MaxValue / 2 };
        Assert.All(Enumerable.Range(0, 100), _ => Assert.True(workload.NextKey(Random.Shared) >= workload.Keys));
    }
}
