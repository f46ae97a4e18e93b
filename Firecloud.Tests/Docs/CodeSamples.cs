using Firecloud.TestSupport.Processes;

namespace Firecloud.Tests.Docs;

/// <summary>Extracts code samples from documentation pages and from the source files that compile them.</summary>
internal static class CodeSamples
{
    private const int MethodBodyIndent = 8;

    /// <summary>
    /// Returns a documentation page's code samples, which lie between marker comments in a test project's Docs directory.
    /// </summary>
    public static List<string> ReadMarked(string project, string page)
    {
        var files = Directory.GetFiles(Path.Combine(Command.Root, project, "Docs"), "*.cs").Order(StringComparer.Ordinal);
        var (blocks, isInside) = (new List<string>(), false);
        foreach (var line in files.SelectMany(File.ReadLines))
        {
            if (line.EndsWith($"Start of the code sample in {page}.", StringComparison.Ordinal))
                (isInside, blocks) = (true, [.. blocks, ""]);
            else if (line.EndsWith($"End of the code sample in {page}.", StringComparison.Ordinal))
                isInside = false;
            else if (isInside)
                blocks[^1] += $"{(line.Length > MethodBodyIndent ? line[MethodBodyIndent..] : "")}\n";
        }
        return blocks;
    }

    /// <summary>Returns the C# code blocks of a Markdown file.</summary>
    public static IEnumerable<string> ReadMarkdown(string path) =>
        File.ReadAllText(path).Split("```csharp\n").Skip(1).Select(block => block.Split("```")[0]);
}
