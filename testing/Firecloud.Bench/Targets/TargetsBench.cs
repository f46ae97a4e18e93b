// Measures all performance targets in one run and reports whether each target is met.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Report;
using Firecloud.Bench.Storage;
using Firecloud.TestSupport.Processes;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Targets;

internal static class TargetsBench
{
    private static IEnumerable<string> Ids => PerformanceTargets.All.Select(r => r.Id).Distinct();

    public static Command Command()
    {
        var seconds = RunOptions.Seconds(2);
        var rounds = RunOptions.Rounds(5);
        var only = new Option<string?>("--only")
        {
            Description = $"Comma-separated targets to measure: {string.Join(", ", Ids)}. The benchmarks page is not updated.",
        };
        var command = new Command("targets", "Measure the performance targets and report which are met.")
        {
            seconds,
            rounds,
            only,
        };
        command.SetAction(
            (parsed, stop) =>
                SetupErrorHandler.RunAsync(() =>
                    RunAsync(TimeSpan.FromSeconds(parsed.GetValue(seconds)), parsed.GetValue(rounds), parsed.GetValue(only), stop)
                )
        );
        return command;
    }

    private static async Task<int> RunAsync(TimeSpan time, int rounds, string? only, CancellationToken stop)
    {
        var clock = Stopwatch.StartNew();
        var rows = SelectTargets(only);
        var before = DiskSync.Measure();
        await using var arena = new StoreManager();
        var measured = await new MetricRunner(arena).RunAsync(rows.SelectMany(r => r.Metrics), rounds, time, stop);

        var (targets, metrics) = (TargetsTable(rows, measured), MetricRunner.ToTable(measured));
        var conditions = string.Create(
            CultureInfo.InvariantCulture,
            $"Medians of {rounds} rounds of {time.TotalSeconds:0.#} s (min–max in parentheses); {DiskSync.DescribeBeforeAndAfter(before)}; {ReportDirectory.Machine}; {clock.Elapsed.TotalMinutes:f1} minutes."
        );
        if (only is null)
        {
            foreach (var row in PerformanceTargets.MeasuredElsewhere)
                targets.Add(row.Description, "", row.Threshold, $"`{row.Command}`", "");
        }
        Console.WriteLine($"{targets.ToText()}\n{metrics.ToText()}\n{conditions}");
        if (only is null)
            new ReportDirectory(null).UpdatePageSection(
                "targets",
                $"{targets.ToMarkdown()}\n{metrics.ToMarkdown()}\n{conditions}\n"
            );
        return 0;
    }

    private static PerformanceTarget[] SelectTargets(string? only)
    {
        if (only is null)
            return PerformanceTargets.All;
        var ids = only.Split(',', StringSplitOptions.TrimEntries);
        if (ids.FirstOrDefault(id => !Ids.Contains(id)) is { } unknownId)
            throw new SetupException($"--only: unknown ID '{unknownId}'. Valid IDs: {string.Join(", ", Ids)}.");
        return [.. PerformanceTargets.All.Where(r => ids.Contains(r.Id))];
    }

    /// <summary>Builds a table with the threshold and the measured value of each target.</summary>
    public static Table TargetsTable(IEnumerable<PerformanceTarget> rows, IReadOnlyDictionary<Metric, List<double>> measured)
    {
        var table = new Table("target", "--only", "wanted", "measured", "");
        foreach (var row in rows)
        {
            var threshold = $"{(row.IsUpperBound ? "at most" : "at least")} {Spread.Format(row.Threshold)}";
            if (row.Evaluate(measured) is not { } value)
                table.Add(row.Description, row.Id, threshold, "", "not measured");
            else
                table.Add(row.Description, row.Id, threshold, value.DisplayText, row.IsMet(value.Median) ? "met" : "MISSED");
        }
        return table;
    }
}
