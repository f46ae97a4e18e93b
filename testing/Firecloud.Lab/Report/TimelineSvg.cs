// Draws one scenario with one band per client. The x axis is in seconds. On the y axis each band is one unit high: the band of
// client n extends from -n down to -(n + 1), and the fault labels are above 0.
using Firecloud.Lab.Faults;
using Firecloud.Lab.Runs;
using ScottPlot;
using ScottPlot.TickGenerators;

namespace Firecloud.Lab.Report;

/// <summary>Draws a chart of the injected faults and of each client's throughput, errors and availability gaps.</summary>
internal static class TimelineSvg
{
    private const int WidthPixels = 1080;
    private const int BandPixels = 56;
    private const int TitleAndAxisPixels = 90;
    private const int FaultLabelRows = 3;
    private const long BucketUs = 100_000;
    private const long MinGapUs = 100_000;

    private static readonly Color DoneColor = Color.FromHex("#3a7d44");
    private static readonly Color ErrorColor = Color.FromHex("#c0392b");
    private static readonly Color FaultColor = Color.FromHex("#935116");
    private static readonly Color UnhealthyColor = Color.FromHex("#fbe3c0");
    private static readonly Color NotRequiredColor = Color.FromHex("#cccccc").WithAlpha(0.5);

    /// <summary>Renders a result as an SVG document. <see cref="ScenarioResult.Timeline"/> must not be null.</summary>
    public static string Draw(ScenarioResult result)
    {
        var timeline = result.Timeline!;
        var clients = result.Clients.Count;
        using var plot = SvgRenderer.CreatePlot();
        plot.Title($"{result.Scenario} ({result.Name}): {result.Description}", size: 14);
        plot.XLabel(
            $"seconds; green: operations per 0.1 s, red: refused or unknown, black: outage over {MinGapUs / 1000} ms",
            12
        );
        plot.HideGrid();
        foreach (var span in timeline.Expectations.UnhealthyIntervals)
            AddBox(plot, span, -clients, 0, UnhealthyColor);
        var labels = new NumericManual();
        for (var client = 0; client < clients; client++)
        {
            var peakPerSecond = AddClient(plot, timeline, client);
            labels.AddMajor(-client - 0.5, $"{result.Clients[client].Client}\n{peakPerSecond}/s");
        }
        plot.Axes.Left.TickGenerator = labels;
        plot.Axes.Left.MajorTickStyle.Length = 0;
        AddFaults(plot, timeline, clients);
        plot.Axes.SetLimits(0, Seconds(timeline.EndUs), -clients, 1);
        return SvgRenderer.Render(plot, WidthPixels, TitleAndAxisPixels + (clients + 1) * BandPixels);
    }

    // Draws one client's row of the timeline chart and returns the client's peak throughput, in operations per second.
    private static long AddClient(Plot plot, Timeline timeline, int client)
    {
        var baseline = -client - 0.75;
        foreach (var span in Complement(timeline.Expectations.RequiredIntervals(client), timeline.EndUs))
            AddBox(plot, span, -client - 1, -client, NotRequiredColor);
        var samples = timeline.Samples.Where(s => s.Client == client && s.ReturnUs >= 0).ToList();
        var done = CountPerBucket(samples.Where(s => s.IsDone), timeline.EndUs);
        var errors = CountPerBucket(samples.Where(s => !s.IsDone), timeline.EndUs);
        var peak = Math.Max(1, done.Max());
        for (var i = 0; i < done.Length; i++)
        {
            var bucket = new Interval(i * BucketUs, (i + 1) * BucketUs);
            if (done[i] > 0)
                AddBox(plot, bucket, baseline, baseline + 0.65 * done[i] / peak, DoneColor);
            if (errors[i] > 0)
                AddBox(plot, bucket, baseline - 0.2, baseline - 0.05, ErrorColor);
        }
        var previousUs = 0L;
        foreach (var returnUs in samples.Where(s => s.IsDone).Select(s => s.ReturnUs).Append(timeline.EndUs))
        {
            if (returnUs - previousUs >= MinGapUs)
                AddBox(plot, new Interval(previousUs, returnUs), baseline - 0.08, baseline - 0.04, Colors.Black);
            previousUs = returnUs;
        }
        plot.Add.HorizontalLine(baseline, 1, Colors.Gray);
        return peak * 1_000_000L / BucketUs;
    }

    private static void AddFaults(Plot plot, Timeline timeline, int clients)
    {
        foreach (var (index, faults) in timeline.Changes.GroupBy(c => c.BeginUs).Index())
        {
            // Consecutive labels use different rows, so that they do not overlap.
            var (x, y) = (Seconds(faults.Key), 0.95 - 0.3 * (index % FaultLabelRows));
            var marker = plot.Add.Line(x, -clients, x, y);
            marker.LineColor = FaultColor;
            marker.LinePattern = LinePattern.Dotted;
            var label = plot.Add.Text(string.Join("; ", faults.Select(c => c.Fault.Text).Distinct()), x, y);
            label.LabelFontColor = FaultColor;
            label.LabelFontSize = 11;
            label.LabelAlignment = Alignment.UpperLeft;
            label.LabelOffsetX = 3;
        }
    }

    private static void AddBox(Plot plot, Interval span, double bottom, double top, Color color)
    {
        var box = plot.Add.Rectangle(Seconds(span.FromUs), Seconds(span.ToUs), bottom, top);
        box.FillColor = color;
        box.LineWidth = 0;
    }

    // Returns the intervals between 0 and endUs that the sorted spans do not cover.
    private static IEnumerable<Interval> Complement(IReadOnlyList<Interval> spans, long endUs)
    {
        var previousUs = 0L;
        foreach (var span in spans.Where(s => s.ToUs > 0))
        {
            if (span.FromUs > previousUs)
                yield return new Interval(previousUs, span.FromUs);
            previousUs = span.ToUs;
        }
        if (previousUs < endUs)
            yield return new Interval(previousUs, endUs);
    }

    private static int[] CountPerBucket(IEnumerable<Sample> samples, long endUs)
    {
        var buckets = new int[endUs / BucketUs + 1];
        foreach (var sample in samples)
            buckets[Math.Min(buckets.Length - 1, sample.ReturnUs / BucketUs)]++;
        return buckets;
    }

    private static double Seconds(long us) => us / 1e6;
}
