// Measures how cluster throughput scales with the number of cells. All nodes share the CPUs of one machine, so each node gets a
// rate-limited network link, which becomes its bottleneck. The nodes keep their data in memory, so that the shared disk does not
// limit them.
using System.Globalization;
using Firecloud.Bench.Runner;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Cells;

internal static class CellsBench
{
    private const double MinGainOfFourCells = 3.4;

    // A run is valid only if CPU usage stays below the maximum and link usage above the minimum (both in percent). Otherwise, the
    // bottleneck was the machine and not the links.
    private const double MaxProcessorUse = 90;
    private const double MinLinkUse = 85;

    public static readonly Suite Suite = new(
        "cells",
        "Compare the throughput of two and four cells with that of one, while a slow link limits each node.",
        new Plan(Rounds: 3, Seconds: 3, WarmSeconds: 10) { MaxWarmSeconds = 0 },
        _ => CreateRows()
    )
    {
        Publish = Publish,
    };

    private static IEnumerable<Row> CreateRows()
    {
        var one = CreateContender("1 cell", 1, previous: null);
        var two = CreateContender("2 cells", 2, one);
        var four = CreateContender("4 cells", 4, two);
        foreach (var load in CellLoad.All)
        {
            Metric[] metrics = [.. new[] { one, two, four }.Select((contender, stage) => CreateMetric(load, contender, stage))];
            yield return Row.Ratio(load.Id, metrics[1], metrics[0]);
            yield return Row.Ratio(load.Id, metrics[2], metrics[0], min: MinGainOfFourCells);
            foreach (var metric in metrics)
            {
                yield return new Row(load.Id, metric[CellLoad.ProcessorUse]) { Max = MaxProcessorUse };
                yield return new Row(load.Id, metric[CellLoad.LinkUse]) { Min = MinLinkUse };
                yield return Row.Check(load.Id, metric[CellLoad.LinkFailures]);
                yield return Row.Check(load.Id, metric[Sample.Failures]);
            }
        }
    }

    private static Contender CreateContender(string title, int cells, Contender? previous) => new(title, async stores =>
        {
            if (previous is not null)
                await stores.StopAsync(previous);
            return await CellCluster.StartAsync(cells);
        });

    private static Metric CreateMetric(CellLoad load, Contender contender, int stage) =>
        Metric.Create<CellCluster>(load.Title, contender, load.MeasureAsync) with
        {
            Stage = stage,
        };

    private static void Publish(Report report)
    {
        var table = new Table("Load", "One cell", "Two cells", "Four cells", "Processor use", "Busiest link");
        foreach (var rows in report.Rows.Where(row => row.Reference is not null).GroupBy(row => row.Id))
        {
            var four = rows.Last().Measured.Metric;
            table.Add([
                four.Title,
                report.FormatMedian(rows.First().Reference!),
                .. rows.Select(row => $"{report.FormatMedian(row.Measured)} ({Format(report.Evaluate(row)?.Median, "0.0")}×)"),
                $"{Format(report.Summarize(four[CellLoad.ProcessorUse])?.Median, "0")}%",
                $"{Format(report.Summarize(four[CellLoad.LinkUse])?.Median, "0")}%",
            ]);
        }
        new DocumentSection("docs/benchmarks/results.md", "capacity").Write($"{table.ToMarkdown()}\n{report.Conditions}\n");

        static string Format(double? value, string format) => value?.ToString(format, CultureInfo.InvariantCulture) ?? "invalid";
    }
}
