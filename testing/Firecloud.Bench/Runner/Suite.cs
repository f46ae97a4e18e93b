using System.CommandLine;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Runner;

/// <summary>The length and the size of a benchmark.</summary>
/// <param name="Rounds">The number of times that each metric is measured.</param>
/// <param name="Seconds">The duration of one run.</param>
/// <param name="WarmSeconds">The minimum duration of each cluster's unmeasured load.</param>
internal sealed record Plan(int Rounds, double Seconds, double WarmSeconds)
{
    /// <summary>Gets the duration up to which the warm-up continues while a JIT compiler is still busy.</summary>
    public double MaxWarmSeconds { get; init; } = 240;

    /// <summary>Gets the number of keys, or 0 if the suite has no such parameter.</summary>
    public int Keys { get; init; }

    /// <summary>
    /// Gets a value indicating whether nodes keep their data in memory, or null if the suite has no such option.
    /// </summary>
    public bool? InMemory { get; init; }

    /// <summary>Gets the command line, which contains the values of <see cref="Suite.Options"/>.</summary>
    public ParseResult? Arguments { get; init; }
}

/// <summary>A benchmark subcommand, which defines the report rows to measure.</summary>
internal sealed record Suite(string Name, string Description, Plan Defaults, Func<Plan, IEnumerable<Row>> CreateRows)
{
    /// <summary>
    /// Gets a value indicating whether the other clusters are paused while one is measured. Without pauses, two compared stores
    /// run directly after each other, but the background work of each cluster slows the others.
    /// </summary>
    public bool PausesIdleStores { get; init; }

    /// <summary>Gets the command-line options that only this suite has.</summary>
    public IReadOnlyList<Option> Options { get; init; } = [];

    /// <summary>Gets the function that creates a table to print before the report, or null if there is none.</summary>
    public Func<Report, Table>? CreateDetails { get; init; }

    /// <summary>Gets the action that writes a complete report to the documentation, or null if there is none.</summary>
    public Action<Report>? Publish { get; init; }

    /// <summary>Returns the rows with the given comma-separated IDs, or all rows if the list is null.</summary>
    /// <exception cref="SetupException">An ID matches no row.</exception>
    public Row[] SelectRows(Plan plan, string? only)
    {
        Row[] rows = [.. CreateRows(plan)];
        string[] valid = [.. rows.Select(row => row.Id).Distinct()];
        var ids = only?.Split(',', StringSplitOptions.TrimEntries) ?? valid;
        if (ids.Except(valid).FirstOrDefault() is { } unknown)
            throw new SetupException($"--only: unknown ID '{unknown}'. Valid IDs: {string.Join(", ", valid)}.");
        return [.. rows.Where(row => ids.Contains(row.Id))];
    }
}
