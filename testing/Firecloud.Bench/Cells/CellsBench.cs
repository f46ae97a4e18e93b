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
        var onDisk = plan.InMemory != true;
        var one = new Contender("1 cell", async _ => await CellCluster.StartAsync(1, onDisk));
        var two = new Contender("2 cells", async _ => await CellCluster.StartAsync(2, onDisk));
        var three = new Contender("3 cells", async stores =>
        {
            await stores.StopAsync(two);
            return await CellCluster.StartAsync(3, onDisk);
        });
        foreach (var load in CellLoad.All)
        {
            // Each larger cluster alternates with the single cell, so that both see the same machine and the same idle nodes.
            foreach (var (stage, contender) in new[] { two, three }.Index())
            {
                var baseline = Metric.Create<CellCluster>(load.Id, one, load.MeasureAsync) with { Stage = stage };
                var metric = Metric.Create<CellCluster>(load.Id, contender, load.MeasureAsync) with { Stage = stage };
                yield return Row.Ratio(load.Id, metric, baseline, CellLoad.Capacity, min: contender == two ? load.MinGain : null);
                yield return Row.Check(load.Id, baseline[Sample.Failures]);
                yield return Row.Check(load.Id, metric[Sample.Failures]);
            }
        }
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
