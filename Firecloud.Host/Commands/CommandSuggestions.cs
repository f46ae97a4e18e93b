using System.CommandLine;
using Firecloud.Common.Settings;

namespace Firecloud.Host.Commands;

/// <summary>Finds the commands or options that a mistyped word may stand for.</summary>
internal static class CommandSuggestions
{
    /// <summary>Returns a sentence that suggests the most similar subcommands, or null if none is similar.</summary>
    public static string? Suggest(Command parent, string word)
    {
        word = word.ToLowerInvariant();
        if (parent is RootCommand && FindEquivalent(word) is { } equivalent)
            return $"Did you mean '{equivalent}'?";
        return Suggest(parent.Subcommands.Select(c => c.Name), word);
    }

    /// <summary>Returns a sentence that suggests the most similar names, or null if none is similar.</summary>
    public static string? Suggest(IEnumerable<string> candidates, string word)
    {
        var nearest = candidates.GroupBy(name => GetDistance(word, name)).MinBy(group => group.Key);
        if (nearest is null || nearest.Key > Math.Clamp(word.TrimStart('-').Length / 3, 1, 3))
            return null;
        var names = string.Join(" or ", nearest.Select(name => $"'{name}'"));
        return $"Did you mean {names}?";
    }

    // The spelling is misleading for the commands of other tools. For example, the name that is closest to "set" is "get".
    private static string? FindEquivalent(string word) =>
        word switch
        {
            "version" => "--version",
            "set" => "put",
            "rm" or "remove" => "delete",
            "ls" or "list" or "keys" => "scan",
            _ => null,
        };

    private static int GetDistance(string word, string name)
    {
        if (word.Length > 1 && name.StartsWith(word, StringComparison.Ordinal))
            return 0;
        // The edit distance counts swapped letters as two mistakes, which would exceed the limit for a short name.
        var hasSameLetters = word.Order().SequenceEqual(name.Order());
        return hasSameLetters ? 1 : UnknownKeys.EditDistance(word, name);
    }
}
