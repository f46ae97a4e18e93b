using System.Text.RegularExpressions;
using Xunit;

namespace Firecloud.Tests.Logs;

/// <summary>Verifies that every log message has an event ID and that docs/runbook.md documents every event ID.</summary>
public sealed partial class LogNumbersTests
{
    [Fact]
    public void Each_line_has_one_and_the_runbook_has_them_all()
    {
        var numbers = new HashSet<int>();
        foreach (var project in new[] { "Transport", "Actors", "Host" })
        {
            var folder = Path.Combine(Command.Root, $"Firecloud.{project}");
            foreach (var file in Directory.EnumerateFiles(folder, "*.cs", SearchOption.AllDirectories))
            {
                if (Path.GetRelativePath(folder, file).StartsWith("obj", StringComparison.Ordinal))
                    continue;
                var text = File.ReadAllText(file);
                foreach (Match line in Line().Matches(text))
                    Assert.True(
                        Number().IsMatch(line.Value) || line.Value.Contains("\"F{EventNumber} ", StringComparison.Ordinal),
                        $"{file}: the log call {line.Value} has no event ID."
                    );
                numbers.UnionWith(Number().Matches(text).Select(m => int.Parse(m.Groups[1].Value, null)));
            }
        }
        var runbook = File.ReadAllText(Path.Combine(Command.Root, "docs", "runbook.md"));
        var rows = Row()
            .Matches(runbook)
            .SelectMany(r => Number().Matches(r.Value))
            .Select(m => int.Parse(m.Groups[1].Value, null));
        Assert.Equal(numbers.Order(), rows.Distinct().Order());
    }

    // Matches the logging calls of both Akka.NET and .NET. A call with a variable event ID passes the ID as its first argument.
    [GeneratedRegex("""(?:[Ll]og|GetLogger\(\))\s*\.(?:Log)?(?:Info|Information|Warning|Error)\(([^"]*"[^"]*)["]""")]
    private static partial Regex Line();

    [GeneratedRegex("""(?:"F|F|Information\(\s*|Warning\(\s*|\([Ll]og, )(\d{3})\b""")]
    private static partial Regex Number();

    [GeneratedRegex(@"^\| F\d{3}.*? \|", RegexOptions.Multiline)]
    private static partial Regex Row();
}
