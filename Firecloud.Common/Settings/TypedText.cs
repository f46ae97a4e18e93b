using System.Text.RegularExpressions;

namespace Firecloud.Common.Settings;

/// <summary>Finds characters in a path or a key prefix that are meant as syntax, but would be taken literally.</summary>
internal static partial class TypedText
{
    /// <summary>Returns true for straight and typographic quotation marks.</summary>
    public static bool IsQuote(char character) => "\"'‘’‚“”„«»".Contains(character);

    /// <summary>Returns true if the text starts or ends with a quotation mark.</summary>
    public static bool HasOuterQuote(string text) => text is [var first, ..] && (IsQuote(first) || IsQuote(text[^1]));

    /// <summary>Returns the reason why a path does not name the intended file, with a remedy, or null.</summary>
    /// <remarks>Such a path is usually valid, so the file system would accept it as another, often relative, path.</remarks>
    public static string? FindPathMistake(string path) =>
        path switch
        {
            _ when HasOuterQuote(path) => "must be written without these quotes, which would become part of the path.",
            _ when path.Contains('\uFFFD') => "is not valid UTF-8. Save the setting as UTF-8.",
            _ when InvisibleCharacter().IsMatch(path) => "contains a line break or another invisible character. Remove it.",
            [.., ';' or ','] => $"must be written without the final '{path[^1]}', which would become part of the path.",
            ['=', ..] => "must be written without the second '=', which would become part of the path.",
            _ when TrailingComment().IsMatch(path) => "contains a comment, which would become part of the path. Remove it.",
            _ when ShellExpansion().IsMatch(path) => "contains ~ or a variable, which is not expanded. Write the full path.",
            _ => null,
        };

    /// <summary>Returns the reason why a key prefix does not select the intended keys, with a remedy, or null.</summary>
    public static string? FindPrefixMistake(string prefix) =>
        prefix switch
        {
            _ when HasOuterQuote(prefix) => "the quotes would be part of the prefix. Remove them.",
            _ when Pattern().IsMatch(prefix) =>
                "a prefix is not a pattern, and has no wildcards. Write only the start of the keys.",
            _ when prefix.AsSpan().ContainsAny(',', ';') => "a prefix is not a list. Specify each prefix separately.",
            _ => null,
        };

    [GeneratedRegex(@"[\p{Cc}\p{Cf}]")]
    private static partial Regex InvisibleCharacter();

    [GeneratedRegex(@"\s(#|//)")]
    private static partial Regex TrailingComment();

    [GeneratedRegex(@"^~|(^|[/\\])\$[A-Za-z_]|\$[{(]|%[A-Za-z_]+%")]
    private static partial Regex ShellExpansion();

    // Globs, an anchored regular expression, and the key pattern of a Redis ACL.
    [GeneratedRegex(@"[*?]|\[.+\]|^[~^]")]
    private static partial Regex Pattern();
}
