using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;

namespace Firecloud.Bench.Suites;

/// <summary>Repeats the range reads of <see cref="ResultsBench"/> while both stores grow by powers of ten.</summary>
internal static class RangesBench
{
    public static readonly Suite Suite = new(
        "ranges",
        "Compare prefix reads, watch starts and ordered reads with etcd as the stores grow.",
        new Plan(Rounds: 5, Seconds: 2, WarmSeconds: 30) { Keys = 1_000_000 },
        CreateRows
    )
    {
        PausesIdleStores = true,
    };

    private static List<Row> CreateRows(Plan plan)
    {
        var (rows, sizes) = (new List<Row>(), new List<Metric>());
        for (var (loaded, keys) = (0, Workload.DefaultKeys); keys <= plan.Keys; (loaded, keys) = (keys, 10 * keys))
        {
            Metric At(Contender contender) => RangeMetrics.Create(contender, keys, loaded) with { Stage = keys };
            sizes.Add(At(Contenders.Disk.Library));
            rows.AddRange(RangeMetrics.CompareWithEtcd(sizes[^1], At(Contenders.Etcd), keys));
        }
        if (sizes.Count > 1)
            rows.Add(Row.Ratio("ranges", sizes[^1], sizes[0], RangeMetrics.PrefixRead, max: 2));
        return rows;
    }
}
