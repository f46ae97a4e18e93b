using System.Globalization;

namespace Firecloud.Bench.Load;

/// <summary>What several runs of the same showed.</summary>
/// <param name="Median">The one in the middle.</param>
/// <param name="Low">The lowest.</param>
/// <param name="High">The highest.</param>
internal readonly record struct Spread(double Median, double Low, double High)
{
    /// <exception cref="ArgumentException">No figures.</exception>
    public static Spread Of(IEnumerable<double> figures)
    {
        double[] sorted = [.. figures.Order()];
        if (sorted.Length == 0)
            throw new ArgumentException("A median needs a figure.", nameof(figures));
        var middle = sorted.Length / 2;
        var median = sorted.Length % 2 == 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2;
        return new Spread(median, sorted[0], sorted[^1]);
    }

    /// <summary>The median, and the lowest and the highest where there are several: "2.72 (2.41–3.02)".</summary>
    public string Shown =>
        Low == High ? Text(Median) : string.Create(CultureInfo.InvariantCulture, $"{Text(Median)} ({Text(Low)}–{Text(High)})");

    /// <summary>A figure with as many digits as mean something.</summary>
    public static string Text(double figure) =>
        figure.ToString(Math.Abs(figure) < 100 ? "0.##" : "n0", CultureInfo.InvariantCulture);
}
