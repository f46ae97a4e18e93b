using System.Globalization;
using System.Text;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;

namespace Firecloud.Bench.Peers;

/// <summary>Formats the results of a comparison as console text, Markdown tables, a TSV file and plots.</summary>
internal sealed class ComparisonReport(
    IReadOnlyList<Result> results,
    IReadOnlyDictionary<Metric, List<double>> metrics,
    IReadOnlyList<(Contender Contender, int Keys, double Bytes)> memory,
    string conditions
)
{
    private (string Title, Table Table)[] Tables =>
        [
            (
                "Throughput of Firecloud relative to each other store. A ratio above 1 means that Firecloud is faster.",
                RatioTable.Relative(results, m => m.PerSecond)
            ),
            (
                "Server CPU time per operation of Firecloud relative to each other store. A ratio below 1 means that Firecloud uses less CPU.",
                RatioTable.Relative(results, m => m.Cpu)
            ),
            ("Operations per second.", RatioTable.Absolute(results, r => r.PerSecond.DisplayText)),
            (
                "Latency in ms (median, 99th percentile).",
                RatioTable.Absolute(results, r => FormatInvariant($"{r.Median.P50 / 1000:f2}, {r.Median.P99 / 1000:f1}"))
            ),
            (
                "CPU time per operation in µs (all servers, load generator).",
                RatioTable.Absolute(results, r => FormatInvariant($"{r.Median.Cpu:f0}, {r.Median.ClientCpu:f0}"))
            ),
            ("Results measured with redis-benchmark as an independent client.", MetricRunner.ToTable(metrics)),
            ("Growth of the total memory usage of all servers per new key (16 B keys, 100 B values).", MemoryTable()),
        ];

    public void Print()
    {
        foreach (var (title, table) in Tables)
            Console.WriteLine($"{title}\n{table.ToText()}");
        foreach (var failed in results.Where(r => r.Median.FailedCount > 0))
        {
            Console.WriteLine(
                $"{RatioTable.Describe(failed.Workload)}: {failed.Contender.Title}: {failed.Median.FailedCount} operations FAILED."
            );
        }
        Console.WriteLine(conditions);
    }

    /// <summary>Writes the TSV file and the plots, and updates the report section of the benchmarks page.</summary>
    public void Write(ReportDirectory directory, string name)
    {
        directory.Write($"{name}.tsv", ToTsv());
        var text = new StringBuilder();
        foreach (var (title, table) in Tables)
            text.Append(title).Append("\n\n").Append(table.ToMarkdown()).Append('\n');
        foreach (var (file, plot) in Plots(name))
        {
            directory.Write(file, plot.ToSvg());
            text.Append(CultureInfo.InvariantCulture, $"![{plot.Title}]({directory.GetRelativeLink(file)})\n");
        }
        text.Append(
            CultureInfo.InvariantCulture,
            $"\n{char.ToUpperInvariant(conditions[0])}{conditions[1..]}. Raw data: [{name}.tsv]({directory.GetRelativeLink($"{name}.tsv")}).\n"
        );
        directory.UpdatePageSection(name, text.ToString());
    }

    private string ToTsv()
    {
        var text = new StringBuilder("# ").Append(conditions).Append('\n');
        text.Append(
            "mix\tclients\tdepth\tbytes\tkeys\tskew\trate\tstore\tper second\tlowest\thighest\tp50 us\tp99 us\tp99.9 us\tserver CPU us\tload CPU us\tnot done\n"
        );
        foreach (var result in results)
        {
            var (w, contender, m) = (result.Workload, result.Contender, result.Median);
            text.Append(
                CultureInfo.InvariantCulture,
                $"{w.Mix}\t{w.Clients}\t{w.Depth}\t{w.Bytes}\t{w.Keys}\t{w.Skew}\t{w.Rate}\t{contender.Id}\t"
            );
            text.Append(
                CultureInfo.InvariantCulture,
                $"{m.PerSecond:f0}\t{result.PerSecond.Low:f0}\t{result.PerSecond.High:f0}\t{m.P50:f0}\t{m.P99:f0}\t{m.P999:f0}\t{m.Cpu:f1}\t{m.ClientCpu:f1}\t{m.FailedCount}\n"
            );
        }
        foreach (var (contender, keys, bytes) in memory)
            text.Append(CultureInfo.InvariantCulture, $"# memory\t{contender.Id}\t{keys} keys\t{bytes:f0} bytes per key\n");
        return text.ToString();
    }

    private Table MemoryTable()
    {
        var table = new Table("", "bytes per key", "keys written");
        foreach (var (contender, keys, bytes) in memory)
            table.Add(
                contender.Title.Replace(", RESP", "", StringComparison.Ordinal),
                FormatInvariant($"{bytes:n0}"),
                FormatInvariant($"{keys:n0}")
            );
        return table;
    }

    // Plots put and get throughput against the number of clients, separately for durable and in-memory stores.
    private IEnumerable<(string File, Plot Plot)> Plots(string name)
    {
        foreach (var durable in (bool[])[true, false])
        {
            foreach (var mix in (string[])["put", "get"])
            {
                var lines = results
                    .Where(r =>
                        r.Contender.Durable == durable
                        && r.Workload == new Workload { ReadFraction = r.Workload.ReadFraction, Clients = r.Workload.Clients }
                        && r.Workload.Mix == mix
                    )
                    .GroupBy(r => r.Contender)
                    .Select(g => new Line(
                        g.Key.Title,
                        [
                            .. g.OrderBy(r => r.Workload.Clients)
                                .Where(r => r.Median.PerSecond > 0)
                                .Select(r => ((double)r.Workload.Clients, r.Median.PerSecond)),
                        ]
                    ))
                    .Where(l => l.Points.Count > 1)
                    .ToList();
                if (lines.Count == 0)
                    continue;
                var storageKind = durable ? "durable" : "memory";
                yield return (
                    $"{name}-{storageKind}-{mix}.svg",
                    new Plot($"{mix}s of 100 B, {(durable ? "on disk" : "in memory")}", "clients", $"{mix}s per second", lines)
                );
            }
        }
    }

    private static string FormatInvariant(FormattableString text) => text.ToString(CultureInfo.InvariantCulture);
}
