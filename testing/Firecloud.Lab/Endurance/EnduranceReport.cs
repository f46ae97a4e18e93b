using Firecloud.Lab.Report;
using ScottPlot;

namespace Firecloud.Lab.Endurance;

/// <summary>Writes the verdict, the list of errors and the plots of a finished or running endurance run.</summary>
internal static class EnduranceReport
{
    private const int MaxListed = 100;

    // Shorter runs are not checked for leaks, because the warm-up and the shard moves would distort their measurements.
    private static readonly TimeSpan MinJudgedDuration = TimeSpan.FromMinutes(60);

    // Only these nodes are checked for leaks, because they do not restart in the last two thirds of the run.
    private static readonly string[] JudgedNodes = ["node 0", "node 1"];

    /// <summary>
    /// Reads the events and samples in a directory, and writes report.md, errors.txt and one SVG file per metric.
    /// </summary>
    public static (bool IsCorrect, bool LevelsOff, string Summary) Write(string directory)
    {
        var (events, samples) = (RunLog.ReadEvents(directory), RunLog.ReadMeasurements(directory).ToLookup(m => m.Metric));
        if (events.Find(e => e.Kind == EventKind.Load) is not { } load)
            return (false, false, "The load has not started.");
        RunEvent[] faults =
        [
            .. events.Where(e => e.Kind == EventKind.Fault).GroupBy(e => (e.From, e.Source), (_, g) => g.Last()),
        ];
        RunEvent[] causes =
        [
            .. faults,
            .. events.Where(e => e.Kind == EventKind.Condition),
            .. ErrorClassifier.FindCollectionPauses(samples[Metric.Collections.Name]),
        ];
        var errors = events
            .Where(e => e.Kind is EventKind.Refused or EventKind.Unknown or EventKind.Warning or EventKind.Failure)
            .OrderBy(e => e.From)
            .Select(e => (Event: e, Cause: ErrorClassifier.FindCause(e, causes)?.Source))
            .ToList();
        File.WriteAllLines(
            Path.Combine(directory, "errors.txt"),
            errors.Select(e => $"[{e.Cause ?? "UNEXPLAINED"}] {Format(e.Event)}")
        );
        var isJudged = load.To - load.From >= MinJudgedDuration && events.Max(e => e.From) > load.To - (load.To - load.From) / 3;
        var levels = (
            from metric in Metric.All
            where metric.Allowance is not null && isJudged
            from series in GetJudgedSeries(metric, samples[metric.Name])
            select (
                metric.Title,
                Series: series,
                Result: metric.Judge(
                    samples[metric.Name].Where(m => m.Series == series),
                    samples[Metric.Control.Name],
                    load.From,
                    load.To
                )
            )
        ).ToList();
        var (violations, finished) = (
            events.FindAll(e => e.Kind == EventKind.Violation),
            events.Find(e => e.Kind == EventKind.Finished)
        );
        var (unexplained, growing) = (errors.FindAll(e => e.Cause is null), levels.Count(level => !level.Result.LevelsOff));
        var summary = $"""
            - Run: {load.Text}. {finished?.Text ?? "THE RUN HAS NOT FINISHED."}
            - Faults: {Count(faults.Select(fault => fault.Source))}
            - Violations: {violations.Count}
            - Unexplained errors: {unexplained.Count} {Count(unexplained.Select(e => e.Event.Source))}
            - Explained errors and warnings, by cause: {Count(errors.Select(e => e.Cause).OfType<string>())}
            - Series that level off: {(
                levels is [] ? "too early to judge" : $"{levels.Count - growing} of {levels.Count}"
            )}
            """;
        Metric[] plotted = [.. Metric.All.Where(metric => samples.Contains(metric.Name))];
        foreach (var metric in plotted)
            File.WriteAllText(
                Path.Combine(directory, $"{metric.Name}.svg"),
                Draw(metric, samples[metric.Name], faults, load.From)
            );
        File.WriteAllLines(
            Path.Combine(directory, "report.md"),
            [
                $"# Endurance run\n\n{summary}\n\n## Violations and unexplained errors\n\nerrors.txt lists all errors.\n",
                .. violations.Concat(unexplained.Select(e => e.Event)).Take(MaxListed).Select(e => $"- {Format(e)}"),
                "\n## Levels\n\n| Metric | Series | Second third | Last third | Levels off |\n| --- | --- | ---: | ---: | --- |",
                .. levels.Select(l =>
                    $"| {l.Title} | {l.Series} | {l.Result.Middle:0.##} | {l.Result.Last:0.##} | "
                    + (l.Result.LevelsOff ? "yes |" : "NO |")
                ),
                "\n## Plots\n",
                .. plotted.Select(metric => $"![{metric.Title}]({metric.Name}.svg)"),
                "\n## Faults and backups\n",
                .. faults
                    .Concat(events.Where(e => e.Kind == EventKind.Progress))
                    .OrderBy(e => e.From)
                    .Select(e => $"- {e.From:HH:mm:ss} {e.Source}: {e.Text}"),
            ]
        );
        return (finished is not null && violations.Count + unexplained.Count == 0, growing == 0, summary);
    }

    private static IEnumerable<string> GetJudgedSeries(Metric metric, IEnumerable<Measurement> samples) =>
        (metric == Metric.P99 ? [] : JudgedNodes).Union(
            samples.Select(m => m.Series).Where(series => !series.StartsWith("node", StringComparison.Ordinal))
        );

    private static string Count(IEnumerable<string> names) =>
        string.Join(", ", names.CountBy(n => n).Select(n => $"{n.Key} ({n.Value})"));

    private static string Format(RunEvent e) =>
        $"{e.From:HH:mm:ss.fff} +{(e.To - e.From).TotalMilliseconds:0} ms {e.Kind} {e.Source}"
        + $"{(e.Nodes is [var node] ? $" at node {node}" : "")}: {e.Text.ReplaceLineEndings(" ")}";

    private static string Draw(Metric metric, IEnumerable<Measurement> samples, RunEvent[] faults, DateTime start)
    {
        using var plot = SvgRenderer.CreatePlot();
        plot.Title(metric.Title, size: 14);
        plot.XLabel("minutes; orange: faults, blue: moves", 12);
        var (end, isLogarithmic) = (Math.Max(1, samples.Max(m => Minutes(m.At))), metric == Metric.P99);
        foreach (var fault in faults)
        {
            var color = fault.Source is FaultInjector.Move or FaultInjector.CellChange ? Colors.SteelBlue : Colors.Orange;
            plot.Add.HorizontalSpan(Minutes(fault.From), Math.Min(end, Minutes(fault.To)), color.WithAlpha(0.15)).LineWidth = 0;
        }
        foreach (var (index, series) in samples.GroupBy(m => m.Series).OrderBy(s => (s.Key == Sampler.Clients, s.Key)).Index())
        {
            var line = plot.Add.ScatterLine(series.Select(m => Minutes(m.At)).ToArray(), series.Select(GetHeight).ToArray());
            (line.LegendText, line.Color) = (series.Key, plot.Add.Palette.GetColor(index));
            line.LineWidth = JudgedNodes.Contains(series.Key) ? 2 : 1;
        }
        if (isLogarithmic)
            plot.Axes.Left.SetTicks([0, 1, 2, 3, 4], ["1", "10", "100", "1,000", "10,000"]);
        plot.Axes.SetLimits(0, end, 0, 1.05 * Math.Max(1, samples.Max(GetHeight)));
        plot.ShowLegend(Edge.Right);
        return SvgRenderer.Render(plot, 1080, 300);

        double Minutes(DateTime time) => (time - start).TotalMinutes;

        double GetHeight(Measurement sample) => isLogarithmic ? Math.Log10(Math.Max(1, sample.Value)) : sample.Value;
    }
}
