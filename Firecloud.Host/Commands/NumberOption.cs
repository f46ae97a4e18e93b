using System.CommandLine;

namespace Firecloud.Host.Commands;

/// <summary>Creates integer command-line options that are validated against a range.</summary>
internal static class NumberOption
{
    /// <param name="name">The option name, including the leading dashes.</param>
    /// <param name="what">The help text, without a final period. The allowed range is appended.</param>
    /// <param name="least">The minimum allowed value, inclusive.</param>
    /// <param name="most">The maximum allowed value, inclusive.</param>
    /// <param name="normal">The value to use if the option is not specified.</param>
    public static Option<int> Create(string name, string what, int least, int most, int normal)
    {
        var option = new Option<int>(name) { Description = $"{what} ({least} to {most}).", DefaultValueFactory = _ => normal };
        option.Validators.Add(result =>
        {
            // Skip values that are not integers, because the parser already reports them.
            if (result.Tokens is [{ Value: var text }] && int.TryParse(text, out var number) && (number < least || number > most))
                result.AddError($"{name} {number} is out of range. Specify {least} to {most}.");
        });
        return option;
    }
}
