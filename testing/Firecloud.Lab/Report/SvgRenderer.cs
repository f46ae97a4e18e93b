using System.Text;
using ScottPlot;
using SkiaSharp;

namespace Firecloud.Lab.Report;

/// <summary>Renders ScottPlot charts as SVG.</summary>
internal static class SvgRenderer
{
    private static readonly string[] PreferredFonts = ["Liberation Sans", "Arial", "DejaVu Sans"];
    private static readonly string Font = ChooseFont();

    /// <summary>Creates an empty chart whose labels use an installed sans-serif font.</summary>
    public static Plot CreatePlot()
    {
        var plot = new Plot();
        plot.Font.Set(Font);
        return plot;
    }

    /// <summary>Returns the chart as an SVG document of the given size in pixels.</summary>
    public static string Render(Plot plot, int width, int height) => Render([plot], width, height);

    /// <summary>Returns the charts, stacked from top to bottom, as an SVG document of the given size in pixels.</summary>
    public static string Render(IReadOnlyList<Plot> plots, int width, int height)
    {
        using var svg = new MemoryStream();
        // The document is complete once the canvas is disposed.
        using (var canvas = SKSvgCanvas.Create(new SKRect(0, 0, width, height), svg))
        {
            var rowHeight = height / plots.Count;
            foreach (var (row, plot) in plots.Index())
            {
                // The first rendering repeats until the axes are stable, which would duplicate every element of the SVG.
                plot.RenderInMemory(width, rowHeight);
                plot.RenderManager.ClearCanvasBeforeEachRender = false;
                plot.Render(canvas, new PixelRect(0, width, (row + 1) * rowHeight, row * rowHeight));
            }
        }
        return Encoding
            .UTF8.GetString(svg.ToArray())
            // The SVG names the font without embedding it, so a viewer that lacks the font needs a fallback.
            .Replace($"font-family=\"{Font}\"", $"font-family=\"{Font}, sans-serif\"", StringComparison.Ordinal)
            // Skia ends each list of glyph positions with a comma, which the SVG grammar does not allow.
            .Replace(", \"", "\"", StringComparison.Ordinal);
    }

    // Warns if no font is installed, because Skia then silently omits all text. The method does not throw, because that would
    // discard the results of a long run.
    private static string ChooseFont()
    {
        string[] installed = [.. SKFontManager.Default.FontFamilies.Where(name => name.Length > 0)];
        if (installed.Length == 0)
        {
            Console.Error.WriteLine(
                "No font was found in /usr/share/fonts, so the charts have no labels. To install one, run 'apt-get install fonts-liberation' as root."
            );
        }
        return PreferredFonts.FirstOrDefault(installed.Contains) ?? Fonts.Default;
    }
}
