using Firecloud.Lab.Report;
using ScottPlot;
using static System.FormattableString;

namespace Firecloud.Lab.Bottleneck;

/// <summary>Formats the results of a bottleneck run as a Markdown table and as a chart.</summary>
internal static class BottleneckReport
{
    private const string Header =
        "| Store | Offered | Goodput | p50 | p99 | Refused | Unknown | Unsent | Dropped | Suspicions "
        + "| Demotions or new leaders | Route changes | TCP | Generator's cores |";

    public static string FormatTable(IReadOnlyList<BottleneckResult> results, BottleneckOptions options)
    {
        List<string> lines = [$"{Describe(options)}\n", Header, $"| --- |{string.Concat(Enumerable.Repeat(" ---: |", 13))}"];
        foreach (var result in results)
            lines.AddRange(result.Steps.Append(result.Afterward).Select(step => FormatRow(result.Store, step, options)));
        lines.Add("");
        foreach (var result in results)
        {
            var errors = result.Steps.Append(result.Afterward).SelectMany(step => step.Writes.Errors).Distinct();
            var drainSeconds = result.Afterward.Writes.Duration.TotalSeconds;
            lines.Add(
                Invariant($"- {result.Store}: {result.RecoveryText}, and the last write ended after {drainSeconds:0.0} s. ")
                    + $"Errors: {string.Join(", ", errors.DefaultIfEmpty("none"))}."
            );
        }
        return string.Join('\n', lines) + '\n';
    }

    public static string Draw(IReadOnlyList<BottleneckResult> results, BottleneckOptions options)
    {
        using var goodput = CreatePlot("goodput, % of the capacity", options);
        using var latency = CreatePlot("latency of done writes", options);
        goodput.Title(Describe(options), size: 14);
        goodput.ShowLegend(Alignment.UpperLeft);
        latency.ShowLegend(Alignment.LowerRight);
        latency.XLabel("offered load, as a multiple of the capacity", 12);
        foreach (var (index, result) in results.Index())
        {
            var color = goodput.Add.Palette.GetColor(index);
            AddLine(goodput, "", isBold: true, step => 100 * step.Goodput);
            AddLine(latency, " p50", isBold: true, step => Math.Log10(step.GetLatencyMs(50)));
            AddLine(latency, " p99", isBold: false, step => Math.Log10(step.GetLatencyMs(99)));

            void AddLine(Plot plot, string suffix, bool isBold, Func<LoadStep, double> getHeight)
            {
                var points = result.Steps.Select(step => new Coordinates(Math.Log10(step.Offered), getHeight(step)));
                var line = plot.Add.Scatter(points.Where(point => point.AreReal).ToArray(), color);
                line.LegendText = result.Store + suffix;
                line.LineWidth = isBold ? 3 : 1;
                line.MarkerShape = isBold ? MarkerShape.FilledCircle : MarkerShape.OpenCircle;
                line.MarkerSize = 7;
            }
        }
        goodput.Axes.SetLimitsY(0, 110 * Math.Max(1, results.SelectMany(result => result.Steps).Max(step => step.Goodput)));
        latency.Axes.Left.SetTicks([0, 1, 2, 3, 4], ["1 ms", "10 ms", "100 ms", "1 s", "10 s"]);
        latency.Axes.SetLimitsY(-0.3, 4.2);
        return SvgRenderer.Render([goodput, latency], 900, 600);
    }

    private static Plot CreatePlot(string label, BottleneckOptions options)
    {
        var plot = SvgRenderer.CreatePlot();
        double[] positions = [.. options.Steps.Select(step => Math.Log10(step))];
        plot.Axes.Bottom.SetTicks(positions, [.. options.Steps.Select(step => Invariant($"{step}×"))]);
        plot.Axes.SetLimitsX(positions[0] - 0.05, positions[^1] + 0.05);
        plot.YLabel(label, 12);
        // The same margins align the x axes of both charts.
        plot.Layout.Fixed(new PixelPadding(left: 80, right: 20, bottom: 45, top: 35));
        return plot;
    }

    private static string Describe(BottleneckOptions options) =>
        Invariant($"Uplinks of {options.MegabitsPerSecond} Mbit/s with queues of {options.QueueMs} ms, ")
        + Invariant($"values of {options.ValueBytes:N0} bytes, {options.UsableConnections:N0} connections to ")
        + (options.IsForwarded ? "another member" : "the owner")
        + (options.HasCompetitor ? ", competing TCP" : "");

    private static string FormatRow(string store, LoadStep step, BottleneckOptions options)
    {
        var isLoaded = step.Offered > 0;
        var writes = step.Writes;
        var events = step.Events;
        string[] cells =
        [
            store,
            isLoaded ? Invariant($"{step.Offered}×") : "afterward",
            isLoaded ? Invariant($"{step.Goodput:P0}") : "",
            FormatLatency(50),
            FormatLatency(99),
            Invariant($"{writes.Refused} | {writes.Unknown} | {writes.Unsent} | {step.DroppedShare:P1}"),
            Invariant($"{events.Suspicions} | {events.OwnerChanges} | {events.RouteChanges}"),
            isLoaded && options.HasCompetitor ? Invariant($"{step.CompetitorShare:P0}") : "",
            isLoaded ? Invariant($"{step.GeneratorCores:0.00}") : "",
        ];
        return $"| {string.Join(" | ", cells)} |";

        string FormatLatency(int percentile) =>
            writes.LatenciesMs is [] ? "" : Invariant($"{step.GetLatencyMs(percentile):0} ms");
    }
}
