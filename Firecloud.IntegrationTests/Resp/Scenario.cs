// Parses and runs scenario.txt, which lists commands with their expected responses. The file has these kinds of lines:
//
// "== title" starts a section, which runs on a new connection after FLUSHALL.
//
// "> command" sends a command that is written in redis-cli syntax. "raw> bytes" sends a quoted string unchanged.
//
// "closed" expects that the server has closed the connection.
//
// "wait MS" waits for MS milliseconds, so that keys with a shorter time to live expire.
//
// Any other line is an expected response in the format of RespReply, where "…" matches any text. The prefixes "2> " and "3> "
// restrict the line to RESP2 or RESP3. The prefix "redis> " gives the response of Redis where it differs from Firecloud.
using System.Globalization;
using System.Text;
using System.Text.RegularExpressions;
using Firecloud.Server.Resp.Wire;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

internal sealed record ScenarioStep(int Line, string Command, bool IsRaw)
{
    public Dictionary<string, string> Expected { get; } = [];

    /// <summary>Gets or sets the time to wait after the response, in milliseconds.</summary>
    public int WaitMs { get; set; }

    public byte[][] Words =>
        InlineCommand.TrySplit(Encoding.UTF8.GetBytes(Command), out var words) ? words : throw new FormatException(Command);

    public string? GetExpectedResponse(int protocol, bool isRedis) =>
        isRedis && Expected.TryGetValue("redis", out var redis) ? redis
        : Expected.TryGetValue($"{protocol}", out var protocolSpecific) ? protocolSpecific
        : Expected.GetValueOrDefault("");
}

internal static class Scenario
{
    private static readonly string[] LinePrefixes = ["2", "3", "redis"];

    /// <summary>Parses scenario.txt and returns its steps, grouped by section.</summary>
    public static IReadOnlyList<(string Title, List<ScenarioStep> Steps)> Read()
    {
        var lines = File.ReadAllLines(Path.Combine(Command.Root, "Firecloud.IntegrationTests/Resp/scenario.txt"));
        var sections = new List<(string Title, List<ScenarioStep> Steps)>();
        for (var i = 0; i < lines.Length; i++)
        {
            var line = lines[i];
            if (line.Length == 0 || line.StartsWith('#') || line.StartsWith("sample> ", StringComparison.Ordinal))
                continue;
            if (line.StartsWith("== ", StringComparison.Ordinal))
                sections.Add((line[3..], []));
            else if (line.StartsWith("> ", StringComparison.Ordinal))
                sections[^1].Steps.Add(new ScenarioStep(i + 1, line[2..], false));
            else if (line.StartsWith("raw> ", StringComparison.Ordinal))
                sections[^1].Steps.Add(new ScenarioStep(i + 1, line[5..], true));
            else if (line.StartsWith("wait ", StringComparison.Ordinal))
                sections[^1].Steps[^1].WaitMs = int.Parse(line[5..], CultureInfo.InvariantCulture);
            else
                AddExpectedResponse(sections[^1].Steps[^1], line);
        }
        return sections;
    }

    /// <summary>Runs all steps of the scenario against a server.</summary>
    /// <returns>A description of each response that did not match the expected response.</returns>
    public static async Task<IReadOnlyList<string>> RunAsync(int port, int protocol, bool isRedis)
    {
        var mismatches = new List<string>();
        foreach (var (title, steps) in Read())
        {
            await using (var cleaner = await RespTestClient.ConnectAsync(port))
                Assert.Equal("+OK", await cleaner.ExecuteAsync("FLUSHALL"));
            await using var client = await RespTestClient.ConnectAsync(port, protocol);
            foreach (var step in steps)
            {
                var expected = step.GetExpectedResponse(protocol, isRedis);
                if (expected is null)
                    throw new FormatException($"scenario.txt:{step.Line}: the command {step.Command} has no expected response.");
                await client.SendAsync(step.IsRaw ? step.Words[0] : RespClient.EncodeCommand(step.Words));
                foreach (var expectedLine in expected.Split('\n'))
                {
                    var response = await client.ReadAsync() ?? "closed";
                    if (!Matches(expectedLine, response))
                        mismatches.Add(
                            $"scenario.txt:{step.Line} ({title}): {step.Command}\n  expected {expectedLine}\n  received {response}"
                        );
                }
                if (step.WaitMs > 0)
                    await Task.Delay(step.WaitMs);
            }
        }
        return mismatches;
    }

    private static void AddExpectedResponse(ScenarioStep step, string line)
    {
        var prefix = LinePrefixes.FirstOrDefault(m => line.StartsWith(m + "> ", StringComparison.Ordinal)) ?? "";
        var text = prefix.Length == 0 ? line : line[(prefix.Length + 2)..];
        step.Expected[prefix] = step.Expected.TryGetValue(prefix, out var before) ? before + "\n" + text : text;
    }

    private static bool Matches(string expected, string response) =>
        Regex.IsMatch(
            response,
            "^" + Regex.Escape(expected).Replace("…", ".*", StringComparison.Ordinal) + "$",
            RegexOptions.Singleline
        );
}
