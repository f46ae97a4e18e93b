using System.Globalization;
using Firecloud.TestSupport;
using ScottPlot;
using ScottPlot.TickGenerators;

namespace Firecloud.Bench.Report;

/// <summary>A data series in a line chart.</summary>
/// <param name="Name">The name shown in the legend.</param>
/// <param name="Points">The data points in ascending order of X. All coordinates must be positive.</param>
internal sealed record Line(string Name, IReadOnlyList<(double X, double Y)> Points);

/// <summary>A line chart with logarithmic axes, on which equal ratios appear as equal distances.</summary>
internal sealed record Plot(string Title, string XName, string YName, IReadOnlyList<Line> Lines)
{
    private const int WidthPixels = 760;
    private const int HeightPixels = 380;

    // These colors remain distinct with red-green color blindness (Okabe and Ito, Color Universal Design).
    private static readonly Color[] LineColors = Color.FromHex([
        "#0072B2",
        "#56B4E9",
        "#D55E00",
        "#E69F00",
        "#009E73",
        "#CC79A7",
        "#000000",
        "#999999",
    ]);

    /// <summary>Renders the chart as an SVG document.</summary>
    /// <exception cref="InvalidOperationException">There is no point to draw.</exception>
    public string ToSvg()
    {
        var points = Lines.SelectMany(l => l.Points).ToList();
        if (points.Count == 0)
            throw new InvalidOperationException($"The plot '{Title}' has no points.");
        using var plot = SvgRenderer.CreatePlot();
        plot.Title(Title);
        plot.XLabel(XName);
        plot.YLabel(YName);

        // ScottPlot has only linear axes, so the chart plots logarithms and labels the ticks with the original values.
        foreach (var (index, line) in Lines.Index())
        {
            var scatter = plot.Add.Scatter(
                line.Points.Select(p => new Coordinates(Math.Log10(p.X), Math.Log10(p.Y))).ToArray(),
                LineColors[index % LineColors.Length]
            );
            scatter.LegendText = line.Name;
            scatter.LineWidth = 2;
            scatter.MarkerSize = 6;
        }
        SetLogScale(plot.Axes.Bottom, points.Min(p => p.X), points.Max(p => p.X));
        SetLogScale(plot.Axes.Left, points.Min(p => p.Y), points.Max(p => p.Y));
        plot.ShowLegend(Edge.Right);
        plot.Legend.ShadowColor = Colors.Transparent;
        plot.Legend.OutlineWidth = 0;
        return SvgRenderer.Render(plot, WidthPixels, HeightPixels);
    }

    // Places ticks at 1, 2 and 5 times each power of ten. An axis that spans more than three decades has ticks only at the powers
    // of ten.
    private static void SetLogScale(IAxis axis, double min, double max)
    {
        var margin = Math.Max(0.1, 0.04 * Math.Log10(max / min));
        (axis.Min, axis.Max) = (Math.Log10(min) - margin, Math.Log10(max) + margin);
        double[] factors = axis.Max - axis.Min > 3 ? [1] : [1, 2, 5];
        var ticks = new NumericManual();
        for (var power = Math.Floor(axis.Min); power <= axis.Max; power++)
        {
            foreach (var factor in factors)
                ticks.AddMajor(power + Math.Log10(factor), FormatTick(factor * Math.Pow(10, power)));
        }
        axis.TickGenerator = ticks;
    }

    private static string FormatTick(double number) =>
        number switch
        {
            >= 1e6 => string.Create(CultureInfo.InvariantCulture, $"{number / 1e6:0.##} M"),
            >= 1e3 => string.Create(CultureInfo.InvariantCulture, $"{number / 1e3:0.##} k"),
            _ => number.ToString("0.###", CultureInfo.InvariantCulture),
        };
}
