using System.Globalization;
using System.Text;
using Firecloud.Lab.Runs;

namespace Firecloud.Lab.Report;

/// <summary>Formats scenario results as Markdown tables.</summary>
internal static class LabTables
{
    /// <summary>Formats the results of one run, with one row per scenario.</summary>
    public static string FormatRun(IReadOnlyList<ScenarioResult> results)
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
                    "result",
                ],
        };
        foreach (var r in results)
        {
            var unexpected = r.SumErrors(c => c.Unexpected);
            var other = r.SumErrors(c => c.Errors)
                .ToDictionary(e => e.Key, e => e.Value - unexpected.GetValueOrDefault(e.Key))
                .Where(e => e.Value > 0)
                .ToDictionary();
            lines.Add([
                r.Scenario,
                r.AlwaysServed.Length > 0 ? r.AlwaysServed : "none",
                FormatWorst(r.Worst(c => c.FaultGapMs)),
                FormatWorst(r.Worst(c => c.HealedGapMs)),
                FormatWorst(r.Worst(c => c.RecoveryMs)),
                r.StartupMs is { } start ? Ms(start) : "–",
                FormatWorst(r.Worst(c => c.SlowestRejectionMs)),
                unexpected.Count == 0 ? "none" : ClientResult.FormatErrors(unexpected),
                ClientResult.FormatErrors(other),
                r.Clients.Sum(c => c.Done).ToString(CultureInfo.InvariantCulture),
                r.CheckerVerdict == "Ok" ? "yes"
                : r.CheckerVerdict == "Violation" ? "NO"
                : "undecided",
                Ms(r.StallMs),
                r.SlowestSyncMs is { } sync ? Ms(sync) : "–",
                r.Verdict,
            ]);
        }
        return FormatTable(lines);
    }

    /// <summary>
    /// Formats several runs side by side. For each run, the table shows the longest availability gap during the fault, after
    /// healing, and for each client over the whole scenario.
    /// </summary>
    public static string FormatComparison(IReadOnlyList<IReadOnlyList<ScenarioResult>> runs)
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
                                FormatWorst(r.Worst(c => c.FaultGapMs)),
                                FormatWorst(r.Worst(c => c.HealedGapMs)),
                                string.Join(" / ", r.Clients.Select(c => Ms(c.LongestGapMs))),
                            ]
                    ),
            ]);
        }
        return FormatTable(lines);
    }

    /// <summary>Formats a time in milliseconds with the name of its client, or returns a dash for null.</summary>
    public static string FormatWorst((double Ms, string Client)? worst) => worst is { } w ? $"{Ms(w.Ms)} ({w.Client})" : "–";

    /// <summary>Formats a time that is given in milliseconds.</summary>
    public static string Ms(double ms) =>
        ms < 1000
            ? ms.ToString("0 ms", CultureInfo.InvariantCulture)
            : (ms / 1000).ToString("0.0 s", CultureInfo.InvariantCulture);

    /// <summary>Formats a table whose first line is the header.</summary>
    public static string FormatTable(List<string[]> lines)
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
