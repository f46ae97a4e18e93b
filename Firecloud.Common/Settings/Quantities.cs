using System.Globalization;
using System.Text.RegularExpressions;

namespace Firecloud.Common.Settings;

/// <summary>Parses the sizes and durations of settings, command-line options and connection strings.</summary>
/// <remarks>A quantity is one number with an optional decimal point, an optional space, and a unit in any case.</remarks>
internal static partial class Quantities
{
    /// <summary>The advice for a duration that cannot be parsed.</summary>
    public const string DurationHint = "with the unit ms, s, min, h or d, such as 500ms, 1.5 s or 10min";

    /// <summary>The advice for a size that cannot be parsed.</summary>
    public const string SizeHint = "with a unit such as B, kB, KiB, MB, MiB, GB or GiB, for example 1gb or 1.5 GiB";

    /// <summary>Returns a duration in whole milliseconds, or null if the text is malformed or the value overflows.</summary>
    /// <param name="text">The text to parse.</param>
    /// <param name="defaultUnit">The unit of a number that has none, or null if only 0 needs no unit.</param>
    public static TimeSpan? ParseDuration(string text, string? defaultUnit = null) =>
        Parse(text, defaultUnit, GetMilliseconds, long.MaxValue / TimeSpan.TicksPerMillisecond) is { } milliseconds
            ? TimeSpan.FromMilliseconds(milliseconds)
            : null;

    /// <summary>Returns a size in whole bytes, or null if the text is malformed or the value overflows.</summary>
    public static long? ParseBytes(string text) => Parse(text, "b", GetBytes, long.MaxValue);

    private static long? Parse(string text, string? defaultUnit, Func<string, decimal?> getFactor, long max)
    {
        var match = Quantity().Match(text.Trim());
        if (!match.Success)
            return null;
        var digits = match.Groups["number"].Value;
        var number = decimal.Parse(digits, CultureInfo.InvariantCulture);
        var unit = match.Groups["unit"].Length > 0 ? match.Groups["unit"].Value.ToLowerInvariant() : defaultUnit;
        if (unit is null)
            return number == 0 ? 0 : null;
        if (getFactor(unit) is not { } factor || Math.Abs(number) > max / factor)
            return null;
        // The smallest unit has no fractions, so the point in 10.000 ms is probably a thousands separator.
        if (factor == 1 && digits.Contains('.'))
            return null;
        // A value must not be rounded to 0, which often disables a limit.
        var value = (long)(number * factor);
        return value == 0 && number != 0 ? null : value;
    }

    private static decimal? GetMilliseconds(string unit) =>
        unit switch
        {
            "ns" or "nano" or "nanos" or "nanosecond" or "nanoseconds" => 0.000_001m,
            "us" or "micro" or "micros" or "microsecond" or "microseconds" => 0.001m,
            "ms" or "msec" or "milli" or "millis" or "millisecond" or "milliseconds" => 1,
            "s" or "sec" or "secs" or "second" or "seconds" => TimeSpan.MillisecondsPerSecond,
            "m" or "min" or "mins" or "minute" or "minutes" => TimeSpan.MillisecondsPerMinute,
            "h" or "hr" or "hrs" or "hour" or "hours" => TimeSpan.MillisecondsPerHour,
            "d" or "day" or "days" => TimeSpan.MillisecondsPerDay,
            _ => null,
        };

    // As in HOCON, a single letter is a power of 1024.
    private static decimal? GetBytes(string unit) =>
        unit switch
        {
            "b" or "byte" or "bytes" => 1,
            "kb" or "kilobyte" or "kilobytes" => 1_000,
            "mb" or "megabyte" or "megabytes" => 1_000_000,
            "gb" or "gigabyte" or "gigabytes" => 1_000_000_000,
            "tb" or "terabyte" or "terabytes" => 1_000_000_000_000,
            "k" or "ki" or "kib" or "kibibyte" or "kibibytes" => 1L << 10,
            "m" or "mi" or "mib" or "mebibyte" or "mebibytes" => 1L << 20,
            "g" or "gi" or "gib" or "gibibyte" or "gibibytes" => 1L << 30,
            "t" or "ti" or "tib" or "tebibyte" or "tebibytes" => 1L << 40,
            _ => null,
        };

    [GeneratedRegex(@"^(?<number>[+-]?([0-9]{1,19}(\.[0-9]{1,9})?|\.[0-9]{1,9}))\s*(?<unit>[A-Za-z]*)$")]
    private static partial Regex Quantity();
}
