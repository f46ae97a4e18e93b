// Measures all performance targets in one run and reports whether each target is met.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Peers.Delay;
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
        var warm = RunOptions.Warm(30, "Duration of the warm-up of each store, and of the wait before the idle samples");
        var sustain = RunOptions.Sustain(24);
        var only = new Option<string?>("--only")
        {
            Description = $"Comma-separated targets to measure: {string.Join(", ", Ids)}. No files are updated.",
        };
        var command = new Command("targets", "Measure the performance targets and report which are met.")
        {
            seconds,
            rounds,
            warm,
            sustain,
            only,
        };
        command.SetAction(
            (parsed, stop) =>
                SetupErrorHandler.RunAsync(() =>
                    RunAsync(
                        TimeSpan.FromSeconds(parsed.GetValue(seconds)),
                        parsed.GetValue(rounds),
                        TimeSpan.FromSeconds(parsed.GetValue(warm)),
                        TimeSpan.FromSeconds(parsed.GetValue(sustain)),
                        parsed.GetValue(only),
                        stop
                    )
                )
        );
        return command;
    }

    private static async Task<int> RunAsync(
        TimeSpan time,
        int rounds,
        TimeSpan warm,
        TimeSpan sustain,
        string? only,
        CancellationToken stop
    )
    {
        var clock = Stopwatch.StartNew();
        var rows = SelectTargets(only);
        var before = DiskSync.Measure();
        await using var arena = new StoreManager();
        var wanted = rows.SelectMany(r => r.Metrics);
        if (only is null)
            wanted = wanted.Concat(PerformanceTargets.Summary.SelectMany(r => new[] { r.Puts, r.Gets }));
        if (wanted.Any(m => m.Contender.IsDelayed) && DelayedNetwork.UnsupportedReason is { } reason)
        {
            Console.WriteLine($"The targets with delayed links are skipped. {reason}");
            wanted = wanted.Where(m => !m.Contender.IsDelayed);
        }
        var runner = new MetricRunner(arena) { WarmUp = warm, SustainedTime = sustain };
        var measured = await runner.RunAsync(wanted, rounds, time, stop);

        var (targets, metrics) = (TargetsTable(rows, measured), MetricRunner.ToTable(measured));
        var conditions = string.Create(
            CultureInfo.InvariantCulture,
            $"Medians of {rounds} rounds of {time.TotalSeconds:0.#} s, or {sustain.TotalSeconds:0.#} s for 10 KB puts (min–max in parentheses), after a warm-up of {warm.TotalSeconds:0.#} s; {DiskSync.DescribeBeforeAndAfter(before)}; {ReportDirectory.Machine}; {clock.Elapsed.TotalMinutes:f1} minutes."
        );
        if (only is null)
        {
            foreach (var row in PerformanceTargets.MeasuredElsewhere)
                targets.Add(row.Description, "", row.Threshold, $"`{row.Command}`", "");
        }
        Console.WriteLine($"{targets.ToText()}\n{metrics.ToText()}\n{conditions}");
        if (only is null)
        {
            var directory = new ReportDirectory(null);
            var section = $"{targets.ToMarkdown()}\n{metrics.ToMarkdown()}\n{conditions}\n";
            directory.UpdatePageSection(ReadmeSummary.Source, section);
            directory.UpdatePageSection(ReadmeSummary.Section, ReadmeSummary.FromResults(section), ReadmeSummary.Page);
        }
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
            var bound = row.IsUpperBound ? "at most" : "at least";
            var threshold = row.Threshold is { } limit ? $"{bound} {Spread.Format(limit)}" : "";
            if (row.Evaluate(measured) is not { } value)
                table.Add(row.Description, row.Id, threshold, "", "not measured");
            else if (row.Threshold is null)
                table.Add(row.Description, row.Id, threshold, value.DisplayText, "");
            else
                table.Add(row.Description, row.Id, threshold, value.DisplayText, row.IsMet(value.Median) ? "met" : "MISSED");
        }
        return table;
    }
}
