using System.CommandLine;
using System.CommandLine.Parsing;
using Firecloud.Common.Settings;

namespace Firecloud.Host.Options;

/// <summary>
/// Warns about a key prefix that the user probably meant as a pattern or a list. The prefix is still taken literally, because
/// keys can contain any character, and another reading would match more keys.
/// </summary>
internal static class PrefixWildcards
{
    /// <summary>Returns a warning if the key prefix on the command line looks like a pattern or a list, or null.</summary>
    public static string? GetWarning(ParseResult parsed)
    {
        var command = parsed.CommandResult.Command.Name;
        var result = parsed.CommandResult.Children.FirstOrDefault(child =>
            child is ArgumentResult { Argument.Name: "PREFIX" } or OptionResult { Option.Name: "--prefix" }
        );
        // The delete-prefix command reports such a prefix itself, and usage ignores a final asterisk.
        return result?.Tokens is [{ Value: var prefix }] && command != "delete-prefix"
            ? Explain(command == "usage" ? prefix.TrimEnd('*') : prefix)
            : null;
    }

    /// <summary>Throws if the prefix looks like a pattern or a list, and did not match any keys.</summary>
    /// <exception cref="BadInputException">The prefix was probably not meant literally.</exception>
    public static void ThrowIfUnmatched(string prefix, long keys)
    {
        if (keys == 0 && Explain(prefix) is { } explanation)
            throw new BadInputException($"No key has this prefix. {explanation}");
    }

    private static string? Explain(string prefix)
    {
        if (TypedText.FindPrefixMistake(prefix) is not { } mistake)
            return null;
        var start = prefix.TrimEnd('*');
        return start.Length > 0 && TypedText.FindPrefixMistake(start) is null
            ? $"The asterisk in the prefix '{prefix}' is not a wildcard. To select all names that start with '{start}', omit it."
            : $"'{prefix}' is taken literally: {mistake}";
    }
}
