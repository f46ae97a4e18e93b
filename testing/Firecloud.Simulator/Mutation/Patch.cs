using System.Text.RegularExpressions;

namespace Firecloud.Simulator.Mutation;

/// <summary>A change to one expression or statement of <c>Firecloud.Protocol</c>.</summary>
/// <param name="Anchor">
/// Code that occurs exactly once in the project, apart from white space and comments. <c>[|</c> and <c>|]</c> enclose an
/// expression, a statement including its semicolon, or nothing. An empty pair marks the position before a statement.
/// </param>
/// <param name="Replacement">The code that the mutant executes instead of the enclosed code.</param>
internal sealed partial record Patch(string Anchor, string Replacement)
{
    /// <summary>
    /// Returns the source text insertions that apply this patch. The patched code executes the replacement only while the given
    /// condition is true.
    /// </summary>
    /// <param name="sources">The text of each source file, by its path.</param>
    /// <param name="condition">A C# expression.</param>
    /// <exception cref="InvalidOperationException">The anchor does not occur exactly once.</exception>
    public (string Path, int Index, string Text)[] GetInsertions(IReadOnlyDictionary<string, string> sources, string condition)
    {
        var (path, marked) = Locate(sources);
        if (marked.Length == 0)
            return [(path, marked.Index, $"if ({condition}) {{ {Replacement} }} ")];
        if (marked.Value.EndsWith(';'))
            return [(path, marked.Index, $"if ({condition}) {{ {Replacement} }} else ")];
        return [(path, marked.Index, $"({condition} ? ({Replacement}) : "), (path, marked.Index + marked.Length, ")")];
    }

    private (string Path, Group Marked) Locate(IReadOnlyDictionary<string, string> sources)
    {
        const string Trivia = @"(?>\s|//.*)*";
        var parts = Array.ConvertAll(Anchor.Split(["[|", "|]"], StringSplitOptions.None), part =>
            string.Join(Trivia, Token().Matches(part).Select(token => Regex.Escape(token.Value)))
        );
        var pattern = new Regex(
            (parts[0] == "" ? "" : parts[0] + Trivia) + $"({parts[1]})" + (parts[1] == "" ? "" : Trivia) + parts[2]
        );
        var found = sources.SelectMany(file => pattern.Matches(file.Value).Select(match => (file.Key, match.Groups[1]))).ToList();
        return found is [var single]
            ? single
            : throw new InvalidOperationException(
                $"'{Anchor}' occurs {found.Count} times in Firecloud.Protocol, but must occur once. Update it in PatchedMutants.cs."
            );
    }

    [GeneratedRegex(@"\w+|\S")]
    private static partial Regex Token();
}
