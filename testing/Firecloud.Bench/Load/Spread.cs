using System.Globalization;

namespace Firecloud.Bench.Load;

/// <summary>The median and range of repeated measurements.</summary>
/// <param name="Median">The median value.</param>
/// <param name="Low">The minimum value.</param>
/// <param name="High">The maximum value.</param>
internal readonly record struct Spread(double Median, double Low, double High)
{
    /// <exception cref="ArgumentException">The sequence is empty.</exception>
    public static Spread FromValues(IEnumerable<double> values)
    {
        double[] sorted = [.. values.Order()];
        if (sorted.Length == 0)
            throw new ArgumentException("Cannot compute the median of an empty sequence.", nameof(values));
        var middle = sorted.Length / 2;
        var median = sorted.Length % 2 == 1 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2;
        return new Spread(median, sorted[0], sorted[^1]);
    }

    /// <summary>
    /// Gets the median and the range as text, for example "2.72 (2.41–3.02)". The range is omitted if all values are equal.
    /// </summary>
    public string DisplayText =>
        Low == High
            ? Format(Median)
            : string.Create(CultureInfo.InvariantCulture, $"{Format(Median)} ({Format(Low)}–{Format(High)})");

    /// <summary>Returns a percentile by the nearest-rank method.</summary>
    public static double Percentile(IEnumerable<double> values, int percent)
    {
        double[] sorted = [.. values.Order()];
        return sorted[(sorted.Length * percent + 99) / 100 - 1];
    }

    /// <summary>Formats a number. Values below 100 have up to two decimal places, and larger values have none.</summary>
    public static string Format(double value) =>
        value.ToString(Math.Abs(value) < 100 ? "0.##" : "n0", CultureInfo.InvariantCulture);

    /// <summary>Formats a number with two significant digits.</summary>
    public static string FormatRounded(double value)
    {
        var rounded = double.Parse(value.ToString("e1", CultureInfo.InvariantCulture), CultureInfo.InvariantCulture);
        var decimals = rounded is > 0 and < 10 ? 1 - (int)Math.Floor(Math.Log10(rounded)) : 0;
        return rounded.ToString($"n{decimals}", CultureInfo.InvariantCulture);
    }
}
