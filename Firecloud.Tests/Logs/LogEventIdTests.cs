using System.Text.RegularExpressions;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Logs;

/// <summary>
/// Verifies that every log message has an event ID and that docs/reference/log-messages.md documents every event ID.
/// </summary>
public sealed partial class LogEventIdTests
{
    [Fact]
    public void Every_log_message_has_an_event_ID_that_is_documented()
    {
        var eventIds = new HashSet<int>();
        foreach (var project in ProductProject.All)
        {
            foreach (var file in project.SourceFiles)
            {
                var text = project.ReadFile(file);
                foreach (Match logCall in LogCallPattern().Matches(text))
                    Assert.True(
                        EventIdPattern().IsMatch(logCall.Value)
                            || logCall.Value.Contains("\"F{EventNumber} ", StringComparison.Ordinal),
                        $"{project.Name}/{file}: the log call {logCall.Value} has no event ID."
                    );
                eventIds.UnionWith(EventIdPattern().Matches(text).Select(m => int.Parse(m.Groups[1].Value, null)));
            }
        }
        var page = File.ReadAllText(Path.Combine(Command.Root, "docs", "reference", "log-messages.md"));
        var documentedIds = TableRowPattern()
            .Matches(page)
            .SelectMany(r => EventIdPattern().Matches(r.Value))
            .Select(m => int.Parse(m.Groups[1].Value, null));
        Assert.Equal(eventIds.Order(), documentedIds.Distinct().Order());
    }

    // Matches the logging calls of both Akka.NET and .NET. A call with a variable event ID passes the ID as its first argument.
    [GeneratedRegex("""(?:[Ll]og|GetLogger\(\))\s*\.(?:Log)?(?:Info|Information|Warning|Error)\(([^"]*"[^"]*)["]""")]
    private static partial Regex LogCallPattern();

    [GeneratedRegex("""(?:"F|F|Information\(\s*|Warning\(\s*|\([Ll]og, )(\d{3})\b""")]
    private static partial Regex EventIdPattern();

    [GeneratedRegex(@"^\| F\d{3}.*? \|", RegexOptions.Multiline)]
    private static partial Regex TableRowPattern();
}
