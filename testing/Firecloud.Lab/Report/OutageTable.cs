using System.Globalization;
using Firecloud.Lab.Runs;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Report;

/// <summary>The published comparison of the outages of Firecloud and etcd, from which the README's chart is drawn.</summary>
internal static class OutageTable
{
    public static readonly DocumentSection Section = new("docs/benchmarks/results.md", "outages");

    public static readonly string[] Scenarios = ["kill-master", "pause-master", "master-alone", "kill-others", "chain-end"];

    /// <summary>Formats the results of both stores, which must have run the same scenarios in the same order.</summary>
    public static string Format(List<ScenarioResult> firecloud, List<ScenarioResult> etcd, string etcdVersion)
    {
        var rows = firecloud.Zip(etcd, (ours, theirs) => $"| `{ours.Scenario}` | {FormatGap(ours)} | {FormatGap(theirs)} |\n");
        var commit = Environment.GetEnvironmentVariable("FIRECLOUD_COMMIT") ?? "unknown";
        var date = DateTime.UtcNow.ToString("yyyy-MM-dd", CultureInfo.InvariantCulture);
        return $"| Scenario | Firecloud | etcd {etcdVersion} |\n| --- | --- | --- |\n{string.Concat(rows)}\n"
            + $"Measured at commit {commit} on {date}, with {Environment.ProcessorCount} cores.\n";
    }

    private static string FormatGap(ScenarioResult result) => result.LongestGap is { } gap ? LabTables.Ms(gap.Ms) : "–";
}
