using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Runner;

/// <summary>The documentation page that publishes the benchmark results.</summary>
internal static class ResultsPage
{
    public static DocumentSection GetSection(string name) => new("docs/benchmarks/results.md", name);

    /// <summary>Replaces the named section with a report's table and conditions.</summary>
    public static void Publish(string section, Report report) =>
        GetSection(section).Write($"{report.ToTable(withTargets: false).ToMarkdown()}\n{report.Conditions}\n");
}
