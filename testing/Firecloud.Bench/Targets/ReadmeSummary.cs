using Firecloud.Bench.Peers;
using Firecloud.Bench.Report;

namespace Firecloud.Bench.Targets;

/// <summary>Generates the throughput table of the README from the results of the "targets" benchmark.</summary>
internal static class ReadmeSummary
{
    /// <summary>The section of the benchmarks page that holds the results.</summary>
    public const string Source = "targets";
    public const string Page = "README.md";
    public const string Section = "summary";

    /// <summary>Returns the table as Markdown. The cell of a metric that was not measured is empty.</summary>
    /// <param name="results">
    /// The section of the benchmarks page, which has one row per metric and ends with the conditions.
    /// </param>
    public static string FromResults(string results)
    {
        var lines = results.Split('\n', StringSplitOptions.RemoveEmptyEntries);
        var table = new Table("Store", "Puts per second", "Gets per second");
        foreach (var (store, puts, gets) in PerformanceTargets.Summary)
            table.Add(store, Median(puts), Median(gets));
        var machine = lines[^1].Split("; ").First(part => part.StartsWith("commit ", StringComparison.Ordinal));
        return "The table shows the median throughput of 64 concurrent clients with 100-byte values and durable storage.\n\n"
            + $"{table.ToMarkdown()}\nMeasured with `scripts/bench.sh targets`: {machine}.\n";

        string Median(Metric metric)
        {
            var start = $"| {metric.Title} | {metric.Contender.Title} | ";
            return Array.Find(lines, l => l.StartsWith(start, StringComparison.Ordinal))?[start.Length..].Split(' ')[0] ?? "";
        }
    }
}
