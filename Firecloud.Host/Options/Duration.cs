using Firecloud.Common.Settings;

namespace Firecloud.Host.Options;

/// <summary>A length of time in the notation of the command line, such as 500ms, 1.5s or 2m.</summary>
/// <param name="Value">The length of time, in whole milliseconds.</param>
internal readonly record struct Duration(TimeSpan Value)
{
    private static readonly (string Name, long Milliseconds)[] Units =
    [
        ("d", TimeSpan.MillisecondsPerDay),
        ("h", TimeSpan.MillisecondsPerHour),
        ("m", TimeSpan.MillisecondsPerMinute),
        ("s", TimeSpan.MillisecondsPerSecond),
        ("ms", 1),
    ];

    /// <summary>Parses a number with an optional unit. Returns null if the text is malformed or the value overflows.</summary>
    /// <param name="text">The text to parse.</param>
    /// <param name="defaultUnit">The unit of a number that has none.</param>
    public static Duration? Parse(string text, string defaultUnit) =>
        Quantities.ParseDuration(text, defaultUnit) is { } value ? new Duration(value) : null;

    /// <summary>Formats the duration in the largest unit that needs no fraction. The help prints defaults this way.</summary>
    public override string ToString()
    {
        var milliseconds = (long)Value.TotalMilliseconds;
        var largest = Array.Find(Units, unit => milliseconds % unit.Milliseconds == 0);
        return milliseconds == 0 ? "0" : $"{milliseconds / largest.Milliseconds}{largest.Name}";
    }
}
