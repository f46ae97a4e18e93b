// Measures how the capacity of a cluster grows with its cells. A single machine cannot show more throughput, so the benchmark
// measures what limits a cluster on separate machines: the CPU time per request at the busiest node.
using System.Globalization;
using Firecloud.Bench.Runner;

namespace Firecloud.Bench.Cells;

internal static class CellsBench
{
    public static readonly Suite Suite = new(
        "cells",
        "Compare the capacity of two and three cells with that of one, from the CPU time of the busiest node.",
        new Plan(Rounds: 3, Seconds: 1, WarmSeconds: 10) { MaxWarmSeconds = 0, InMemory = false },
        CreateRows
    )
    {
        Publish = Publish,
    };

    private static IEnumerable<Row> CreateRows(Plan plan)
    {
        var contender = new Contender("Firecloud", async _ => await GrowingCluster.StartAsync(onDisk: plan.InMemory != true));
        foreach (var load in CellLoad.All)
        {
            var baseline = CreateMetric(contender, load, cells: 1);
            yield return Row.Check(load.Id, baseline[Sample.Failures]);
            for (var cells = 2; cells <= GrowingCluster.MaxCells; cells++)
            {
                var metric = CreateMetric(contender, load, cells);
                yield return Row.Ratio(load.Id, metric, baseline, CellLoad.Capacity, min: cells == 2 ? load.MinGain : null);
                yield return Row.Check(load.Id, metric[Sample.Failures]);
            }
        }
    }

    private static Metric CreateMetric(Contender contender, CellLoad load, int cells)
    {
        var title = $"{load.Id}, {cells} {(cells == 1 ? "cell" : "cells")}";
        var metric = Metric.Create<GrowingCluster>(title, contender, async (cluster, time) =>
        {
            await cluster.EnsureCellsAsync(cells);
            return await load.MeasureAsync(cluster, time);
        });
        return metric with { Stage = cells };
    }

    private static void Publish(Report report)
    {
        var table = new Table("Client", "Load", "Two cells", "Three cells");
        foreach (var rows in report.Rows.Where(row => !row.IsCheck).GroupBy(row => row.Id))
        {
            var load = CellLoad.All.Single(each => each.Id == rows.Key);
            var gains = rows.Select(row => report.Evaluate(row)?.Median.ToString("0.0", CultureInfo.InvariantCulture));
            table.Add([load.Client, load.Title, .. gains.Select(gain => gain ?? "invalid")]);
        }
        new PageSection("docs/operations/scale-out.md", "capacity").Write($"{table.ToMarkdown()}\n{report.Conditions}\n");
    }
}
