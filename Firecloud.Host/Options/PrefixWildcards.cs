using System.CommandLine;
using System.CommandLine.Parsing;

namespace Firecloud.Host.Options;

/// <summary>
/// Reports a prefix that ends with an asterisk, as in the output of <c>usage</c>. The asterisk is not removed, because a key can
/// contain one, and the shorter prefix would select more keys.
/// </summary>
internal static class PrefixWildcards
{
    /// <summary>Returns the warning for the prefix on a command line, or null.</summary>
    public static string? GetWarning(ParseResult parsed)
    {
        // These commands handle the asterisk themselves.
        if (parsed.CommandResult.Command.Name is "usage" or "delete-prefix")
            return null;
        var result = parsed.CommandResult.Children.FirstOrDefault(child =>
            child is ArgumentResult { Argument.Name: "PREFIX" } or OptionResult { Option.Name: "--prefix" }
        );
        return result?.Tokens is [{ Value: var prefix }] && prefix.EndsWith('*') ? Explain(prefix) : null;
    }

    /// <summary>Fails a command whose prefix ends with an asterisk and has matched no keys.</summary>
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
