using System.Globalization;
using System.Text;

namespace Firecloud.Lab;

/// <summary>Formats scenario results as Markdown tables.</summary>
internal static class LabTables
{
    /// <summary>Formats the results of one run, with one row per scenario.</summary>
    public static string Of(IReadOnlyList<ScenarioResult> results)
    {
        var lines = new List<string[]>
        {
            (string[])
                [
                    "scenario",
                    "always available",
                    "longest gap",
                    "after healing",
                    "recovery time",
                    "startup time",
                    "slowest rejection",
                    "unexpected errors",
                    "other errors",
                    "done",
                    "linearizable",
                    "stall",
                    "slowest sync",
                ],
        };
        foreach (var r in results)
        {
            var unexpected = r.Sum(c => c.Unexpected);
            var other = r.Sum(c => c.Errors)
                .ToDictionary(e => e.Key, e => e.Value - unexpected.GetValueOrDefault(e.Key))
                .Where(e => e.Value > 0)
                .ToDictionary();
            lines.Add([
                r.Scenario,
                r.AlwaysServed.Length > 0 ? r.AlwaysServed : "none",
                Text(r.Worst(c => c.FaultMs)),
                Text(r.Worst(c => c.HealedMs)),
                Text(r.Worst(c => c.BackMs)),
                r.StartMs is { } start ? Ms(start) : "–",
                Text(r.Worst(c => c.SlowestNoMs)),
                unexpected.Count == 0 ? "none" : ClientResult.Line(unexpected),
                ClientResult.Line(other),
                r.Clients.Sum(c => c.Done).ToString(CultureInfo.InvariantCulture),
                r.Checked == "Ok" ? "yes"
                : r.Checked == "Violation" ? "NO"
                : "undecided",
                Ms(r.StallMs),
                r.SlowestSyncMs is { } sync ? Ms(sync) : "–",
            ]);
        }
        return Table(lines);
    }

    /// <summary>
    /// Formats several runs side by side. For each run, the columns show the longest gap during the fault, the longest gap after
    /// healing, and the longest overall gap of each client.
    /// </summary>
    public static string SideBySide(IReadOnlyList<IReadOnlyList<ScenarioResult>> runs)
    {
        var names = runs.SelectMany(r => r.Select(s => s.Scenario)).Distinct().Order(StringComparer.Ordinal);
        var lines = new List<string[]>
        {
            (string[])["scenario", .. runs.SelectMany(r => (string[])[$"{r[0].Name}: gap", "after", "M / a / b / c / all"])],
        };
        foreach (var name in names)
        {
            lines.Add([
                name,
                .. runs.Select(r => r.FirstOrDefault(s => s.Scenario == name))
                    .SelectMany(r =>
                        r is null
                            ? (string[])["", "", ""]
                            :
                            [
                                Text(r.Worst(c => c.FaultMs)),
                                Text(r.Worst(c => c.HealedMs)),
                                string.Join(" / ", r.Clients.Select(c => Ms(c.LongestMs))),
                            ]
                    ),
            ]);
        }
        return Table(lines);
    }

    private static string Text((double Ms, string Client)? worst) => worst is { } w ? $"{Ms(w.Ms)} ({w.Client})" : "–";

    private static string Ms(double ms) =>
        ms < 1000
            ? ms.ToString("0 ms", CultureInfo.InvariantCulture)
            : (ms / 1000).ToString("0.0 s", CultureInfo.InvariantCulture);

    private static string Table(List<string[]> lines)
    {
        var widths = Enumerable.Range(0, lines[0].Length).Select(i => lines.Max(l => l[i].Length)).ToArray();
        var text = new StringBuilder();
        for (var i = 0; i < lines.Count; i++)
        {
            text.Append("| ").AppendJoin(" | ", lines[i].Select((c, j) => c.PadRight(widths[j]))).AppendLine(" |");
            if (i == 0)
                text.Append("| ").AppendJoin(" | ", widths.Select(w => new string('-', w))).AppendLine(" |");
        }
        return text.ToString();
    }
}
