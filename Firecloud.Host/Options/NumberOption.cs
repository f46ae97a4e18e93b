using System.CommandLine;

namespace Firecloud.Host.Options;

/// <summary>Creates integer command-line options that are validated against a range.</summary>
internal static class NumberOption
{
    /// <param name="name">The option name, including the leading dashes.</param>
    /// <param name="description">The help text, without a final period. The allowed range is appended.</param>
    /// <param name="min">The minimum allowed value, inclusive.</param>
    /// <param name="max">The maximum allowed value, inclusive.</param>
    /// <param name="defaultValue">The value to use if the option is not specified.</param>
    public static Option<int> Create(string name, string description, int min, int max, int defaultValue)
    {
        var option = new Option<int>(name)
        {
            Description = $"{description} ({min} to {max}).",
            DefaultValueFactory = _ => defaultValue,
        };
        option.Validators.Add(result =>
        {
            // Skip values that are not integers, because the parser already reports them.
            if (result.Tokens is [{ Value: var text }] && int.TryParse(text, out var number) && (number < min || number > max))
                result.AddError($"{name} {number} is out of range. Specify {min} to {max}.");
        });
        return option;
    }
}
