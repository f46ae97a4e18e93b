using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using static System.FormattableString;

namespace Firecloud.Bench.Peers.Ranges;

/// <summary>The measurements of one store in one round.</summary>
/// <param name="Reads">The latency of each 5-key prefix read, in milliseconds.</param>
/// <param name="Watches">The time until each watch was caught up, in milliseconds.</param>
/// <param name="Rates">The keys per second of the long read, by page size.</param>
internal sealed record RangeRound(List<double> Reads, List<double> Watches, Dictionary<int, double> Rates)
{
    public string Summary =>
        Invariant($"read p50 {Percentile(Reads, 50):f2} ms, first watch {Watches[0]:f1} ms, keys/s ")
        + string.Join(", ", Rates.Select(r => Invariant($"{r.Value:n0} ({DescribePaging(r.Key)})")));

    /// <summary>Returns a percentile by the nearest-rank method.</summary>
    public static double Percentile(IEnumerable<double> values, int percent)
    {
        double[] sorted = [.. values.Order()];
        return sorted[(sorted.Length * percent + 99) / 100 - 1];
    }

    public static string DescribePaging(int pageSize) =>
        pageSize == IRangeClient.NoLimit ? "no limit" : Invariant($"pages of {pageSize:n0}");
}

/// <summary>The rounds of Firecloud and etcd with the same number of keys.</summary>
internal sealed record RangeComparison(int Keys, List<RangeRound> Ours, List<RangeRound> Theirs);

/// <summary>Builds the tables of the range benchmark. A ratio to etcd is the median of the ratios of the rounds.</summary>
internal static class RangeReport
{
    private const int SmallStore = 10_000;
    private const int LargeStore = 1_000_000;

    public static Table Measurements(IEnumerable<RangeComparison> results)
    {
        var table = new Table("", "keys", "Firecloud", "etcd", "Firecloud : etcd");
        foreach (var result in results)
        {
            Add("5-key prefix read, p50, ms", Reads(50));
            Add("5-key prefix read, p99, ms", Reads(99));
            Add("watch caught up, p50, ms", Watches(50));
            Add("watch caught up, slowest, ms", Watches(100));
            var paging = RangeRound.DescribePaging(BestPageSize(result.Theirs));
            var count = Math.Min(result.Keys, PrefixedKeys.BlockSize);
            Add(Invariant($"{count:n0} keys in order, keys/s (etcd: {paging})"), Rates);

            void Add(string title, Func<List<RangeRound>, IEnumerable<double>> metric) =>
                table.Add(
                    title,
                    Invariant($"{result.Keys:n0}"),
                    Spread.FromValues(metric(result.Ours)).DisplayText,
                    Spread.FromValues(metric(result.Theirs)).DisplayText,
                    Ratio(result, metric).DisplayText
                );
        }
        return table;
    }

    public static List<MeasuredTarget> Targets(IReadOnlyList<RangeComparison> results)
    {
        var targets = new List<MeasuredTarget>();
        foreach (var result in results)
        {
            var size = Invariant($"{result.Keys:n0} keys");
            var watch = RangeRound.Percentile(result.Ours.SelectMany(r => r.Watches), 99);
            targets.Add(new($"{size}: p50 of a 5-key prefix read relative to etcd", Ratio(result, Reads(50)).Median, 1));
            targets.Add(new($"{size}: p99 of the time until a watch is caught up, ms", watch, 100));
            if (result.Keys >= PrefixedKeys.BlockSize)
                targets.Add(new($"{size}: ordered read rate relative to etcd", Ratio(result, Rates).Median, 0.5, false));
        }
        var growth = MedianRead(LargeStore) / MedianRead(SmallStore);
        targets.Add(new("p50 of a 5-key prefix read with 1,000,000 keys relative to 10,000", growth, 2));
        return targets;

        double? MedianRead(int keys) =>
            results.FirstOrDefault(r => r.Keys == keys) is { } found ? Spread.FromValues(Reads(50)(found.Ours)).Median : null;
    }

    private static Func<List<RangeRound>, IEnumerable<double>> Reads(int percent) =>
        rounds => rounds.Select(r => RangeRound.Percentile(r.Reads, percent));

    private static Func<List<RangeRound>, IEnumerable<double>> Watches(int percent) =>
        rounds => rounds.Select(r => RangeRound.Percentile(r.Watches, percent));

    private static IEnumerable<double> Rates(List<RangeRound> rounds) => rounds.Select(r => r.Rates[BestPageSize(rounds)]);

    private static int BestPageSize(List<RangeRound> rounds) =>
        rounds[0].Rates.Keys.MaxBy(size => Spread.FromValues(rounds.Select(r => r.Rates[size])).Median);

    private static Spread Ratio(RangeComparison result, Func<List<RangeRound>, IEnumerable<double>> metric) =>
        Spread.FromValues(metric(result.Ours).Zip(metric(result.Theirs), (ours, theirs) => ours / theirs));
}
