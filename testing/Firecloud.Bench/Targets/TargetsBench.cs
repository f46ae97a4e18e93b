// Measures all performance targets in one run and reports whether each target is met.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Report;
using Firecloud.Bench.Storage;
using Firecloud.Testing;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Targets;

internal static class TargetsBench
{
    private static IEnumerable<string> Ids => Rows.All.Select(r => r.Id).Distinct();

    public static Command Command()
    {
        var seconds = new Option<double>("--seconds")
        {
            Description = "Duration of each run in seconds (0.2 to 60).",
            DefaultValueFactory = _ => 2,
        };
        var rounds = new Option<int>("--rounds") { Description = "Number of rounds (1 to 99).", DefaultValueFactory = _ => 5 };
        var only = new Option<string?>("--only")
        {
            Description = $"Comma-separated targets to measure: {string.Join(", ", Ids)}. The benchmarks page is not updated.",
        };
        seconds.Within(0.2, 60);
        rounds.Within(1, 99);
        var command = new Command("targets", "Measure the performance targets and report which are met.")
        {
            seconds,
            rounds,
            only,
        };
        command.SetAction(
            (parsed, stop) =>
                Guard.RunAsync(() =>
                    RunAsync(TimeSpan.FromSeconds(parsed.GetValue(seconds)), parsed.GetValue(rounds), parsed.GetValue(only), stop)
                )
        );
        return command;
    }

    private static async Task<int> RunAsync(TimeSpan time, int rounds, string? only, CancellationToken stop)
    {
        var clock = Stopwatch.StartNew();
        var rows = Chosen(only);
        var before = DiskSync.Measure();
        await using var arena = new Arena();
        var measured = await new Rounds(arena).RunAsync(rows.SelectMany(r => r.Figures), rounds, time, stop);

        var (targets, figures) = (TargetsTable(rows, measured), Rounds.Table(measured));
        var conditions = string.Create(
            CultureInfo.InvariantCulture,
            $"Medians of {rounds} rounds of {time.TotalSeconds:0.#} s (min–max in parentheses); {DiskSync.Since(before)}; {ReportFolder.Machine}; {clock.Elapsed.TotalMinutes:f1} minutes."
        );
        if (only is null)
        {
            foreach (var row in Rows.MeasuredElsewhere)
                targets.Add(row.What, "", row.Wanted, $"`{row.Command}`", "");
        }
        Console.WriteLine($"{targets.ToText()}\n{figures.ToText()}\n{conditions}");
        if (only is null)
            new ReportFolder(null).Show("targets", $"{targets.ToMarkdown()}\n{figures.ToMarkdown()}\n{conditions}\n");
        return 0;
    }

    private static Row[] Chosen(string? only)
    {
        if (only is null)
            return Rows.All;
        var ids = only.Split(',', StringSplitOptions.TrimEntries);
        if (ids.FirstOrDefault(id => !Ids.Contains(id)) is { } wrong)
            throw new SetupException($"--only: unknown ID '{wrong}'. Valid IDs: {string.Join(", ", Ids)}.");
        return [.. Rows.All.Where(r => ids.Contains(r.Id))];
    }

    /// <summary>Builds a table with the threshold and the measured value of each target.</summary>
    public static Table TargetsTable(IEnumerable<Row> rows, IReadOnlyDictionary<Figure, List<double>> measured)
    {
        var table = new Table("target", "--only", "wanted", "measured", "");
        foreach (var row in rows)
        {
            var wanted = $"{(row.AtMost ? "at most" : "at least")} {Spread.Text(row.Wanted)}";
            if (row.Of(measured) is not { } figure)
                table.Add(row.What, row.Id, wanted, "", "not measured");
            else
                table.Add(row.What, row.Id, wanted, figure.Shown, row.IsMet(figure.Median) ? "met" : "MISSED");
        }
        return table;
    }
}
