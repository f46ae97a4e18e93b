using System.CommandLine;
using System.CommandLine.Parsing;

namespace Firecloud.Host.Options;

/// <summary>
/// Warns about a key prefix that ends with an asterisk, which the user probably meant as a wildcard. The asterisk is not removed
/// automatically, because keys can contain asterisks, and the shorter prefix would match more keys.
/// </summary>
internal static class PrefixWildcards
{
    /// <summary>Returns a warning if the key prefix on the command line ends with an asterisk, and otherwise null.</summary>
    public static string? GetWarning(ParseResult parsed)
    {
        // Skip the commands that handle a trailing asterisk themselves.
        if (parsed.CommandResult.Command.Name is "usage" or "delete-prefix")
            return null;
        var result = parsed.CommandResult.Children.FirstOrDefault(child =>
            child is ArgumentResult { Argument.Name: "PREFIX" } or OptionResult { Option.Name: "--prefix" }
        );
        return result?.Tokens is [{ Value: var prefix }] && prefix.EndsWith('*') ? Explain(prefix) : null;
    }

    /// <summary>Throws if the prefix ends with an asterisk and did not match any keys.</summary>
    /// <exception cref="BadInputException">The asterisk was probably meant as a wildcard.</exception>
    public static void ThrowIfUnmatched(string prefix, long keys)
    {
        if (keys == 0 && prefix.EndsWith('*'))
            throw new BadInputException($"No key has this prefix. {Explain(prefix)}");
    }

    private static string Explain(string prefix) =>
        $"The asterisk in the prefix '{prefix}' is not a wildcard."
        + (prefix.TrimEnd('*') is { Length: > 0 } start ? $" To select all names that start with '{start}', omit it." : "");
}
