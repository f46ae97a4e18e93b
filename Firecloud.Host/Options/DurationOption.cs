using System.CommandLine;

namespace Firecloud.Host.Options;

/// <summary>Creates command-line options that take a <see cref="Duration"/> and are validated against a range.</summary>
internal static class DurationOption
{
    // A smaller number without a unit is more likely meant as seconds.
    private static readonly TimeSpan MinBareMilliseconds = TimeSpan.FromMilliseconds(100);

    /// <param name="name">The option name, including the leading dashes.</param>
    /// <param name="description">The help text, without a final period. The allowed range is appended.</param>
    /// <param name="min">The minimum allowed value, inclusive.</param>
    /// <param name="max">The maximum allowed value, inclusive.</param>
    /// <param name="defaultValue">The value to use if the option is not specified, or null if there is none.</param>
    /// <param name="inMilliseconds">Whether a number without a unit is in milliseconds instead of seconds.</param>
    public static Option<Duration> Create(
        string name,
        string description,
        TimeSpan min,
        TimeSpan max,
        TimeSpan? defaultValue,
        bool inMilliseconds = false
    )
    {
        var range = $"{new Duration(min)} to {new Duration(max)}";
        var unitHint = $"A number without a unit is in {(inMilliseconds ? "milliseconds" : "seconds")}.";
        var option = new Option<Duration>(name)
        {
            Description = $"{description} ({range}). {unitHint}",
            HelpName = "DURATION",
            Arity = ArgumentArity.ExactlyOne,
            CustomParser = result =>
            {
                var text = result.Tokens[0].Value;
                if (Duration.Parse(text, inMilliseconds ? "ms" : "s") is not { } duration)
                {
                    result.AddError(
                        $"'{text}' is not valid for {name}. Specify {range} as one number with the unit ms, s, min, h or d, such as {name} 30s."
                    );
                    return default;
                }
                if (duration.Value < min || duration.Value > max)
                    result.AddError($"{name} {text} is out of range. Specify {range}. {unitHint}");
                else if (inMilliseconds && duration.Value < MinBareMilliseconds && !text.Any(char.IsAsciiLetter))
                    result.AddError($"The unit of {name} {text} is in doubt. Specify {text}s or {text}ms.");
                return duration;
            },
        };
        if (defaultValue is { } time)
            option.DefaultValueFactory = _ => new Duration(time);
        return option;
    }
}
