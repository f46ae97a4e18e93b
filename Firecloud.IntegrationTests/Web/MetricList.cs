using System.Text.RegularExpressions;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Processes;

namespace Firecloud.IntegrationTests.Web;

/// <summary>Formats the rows of docs/reference/metric-list.md.</summary>
internal static class MetricList
{
    private static readonly string Shipped = string.Concat(
        File.ReadAllText(Path.Combine(Command.Root, "deploy/prometheus-alerts.yml")),
        File.ReadAllText(Path.Combine(Command.Root, "deploy/grafana-dashboard.json"))
    );

    private static readonly Dictionary<string, IEnumerable<string>> FixedValues = new()
    {
        ["db_operation_name"] = Enum.GetValues<OperationKind>().Select(NodeTelemetry.GetOperationTag),
        ["error_type"] = Enum.GetValues<RefusalCode>().Select(NodeTelemetry.GetErrorTag),
        ["firecloud_outcome"] = Enum.GetValues<ResultKind>().Select(NodeTelemetry.GetOutcomeTag),
        ["firecloud_problem"] = Enum.GetValues<HealthProblem>().Select(problem => problem.GetName()).OfType<string>(),
    };

    /// <param name="name">The name of the metric.</param>
    /// <param name="type">The type of the metric.</param>
    /// <param name="description">The help text of the metric.</param>
    /// <param name="exposition">The response of the metrics endpoint.</param>
    public static string FormatRow(string name, string type, string description, string exposition)
    {
        var series = $"{name}(_bucket|_count|_sum)?";
        var isStable = Regex.IsMatch(Shipped, $@"\b{series}\b");
        var labels = Regex
            .Matches(exposition, $@"(?<=^{series}\{{(.*"",)?)\w+(?=="")", RegexOptions.Multiline)
            .Select(label => label.Value)
            .Except(["le", "otel_scope_name"])
            .ToHashSet();
        // This label appears only after a refusal.
        if (labels.Contains("firecloud_outcome"))
            labels.Add("error_type");
        var formatted = string.Join("; ", labels.Order(StringComparer.Ordinal).Select(FormatLabel));
        return $"| `{name}` | {type} | {(isStable ? "yes" : "no")} | {formatted} | {description} |";
    }

    private static string FormatLabel(string label) =>
        FixedValues.TryGetValue(label, out var values) ? $"`{label}`: {string.Join(", ", values.Distinct())}" : $"`{label}`";
}
