using Firecloud.Bench.Load;

namespace Firecloud.Bench.Runner;

/// <summary>The result of comparing a report row's measured value with its performance target.</summary>
internal enum Verdict
{
    NoTarget,
    Met,
    Missed,

    /// <summary>A run of one of the row's metrics failed.</summary>
    Invalid,

    /// <summary>This machine cannot measure one of the row's metrics.</summary>
    NotMeasured,
}

/// <summary>Evaluates and formats the rows of a benchmark.</summary>
internal sealed class Report(IReadOnlyList<Row> rows, IReadOnlyDictionary<Metric, List<Sample>> samples, string conditions)
{
    /// <summary>Gets a description of the benchmark conditions: the command, the commit, the machine and the peers.</summary>
    public string Conditions =>
        Peers.Count == 0 ? conditions : $"{conditions}\nCompared with {string.Join(", ", Peers.Keys.Select(Describe))}.";

    /// <summary>Gets the version of each other product that was measured.</summary>
    public IReadOnlyDictionary<ExternalProgram, string> Peers { get; init; } = new Dictionary<ExternalProgram, string>();

    public IReadOnlyList<Row> Rows => rows;

    public bool HasPassed => !rows.Any(row => Judge(row) is Verdict.Missed or Verdict.Invalid);

    public string Summary =>
        $"Targets and checks met: {rows.Count(row => Judge(row) == Verdict.Met)} "
        + $"of {rows.Count(row => (row.Min ?? row.Max) is not null)}."
        + (rows.Any(IsPartial) ? "\n~ marks a run that was stopped at its time limit. Its speed is extrapolated." : "");

    /// <summary>Returns the median and range of a quantity, or null if it was not measured or a run was invalid.</summary>
    public Spread? Summarize(Series series) => GetValues(series) is { } values ? Spread.FromValues(values) : null;

    /// <summary>Returns the name of another product, followed by its version if it was measured.</summary>
    public string Describe(ExternalProgram peer) => $"{peer.Product} {Peers.GetValueOrDefault(peer)}".TrimEnd();

    public Verdict Judge(Row row)
    {
        if (!row.Metrics.All(samples.ContainsKey))
            return Verdict.NotMeasured;
        if (Evaluate(row) is not { } spread)
            return Verdict.Invalid;
        if (row.Min is null && row.Max is null)
            return Verdict.NoTarget;
        var (low, high) = row.AppliesToEveryRound ? (spread.Low, spread.High) : (spread.Median, spread.Median);
        return low < row.Min || high > row.Max ? Verdict.Missed : Verdict.Met;
    }

    /// <param name="withTargets">False for the manual, which shows only the figures.</param>
    public Table ToTable(bool withTargets = true)
    {
        string[] header = ["Measurement", "Measured at", "Value", "Compared with", "Value", "Ratio", "Target"];
        var columns = withTargets ? header.Length : header.Length - 1;
        var table = new Table(header[..columns]);
        foreach (var row in rows.Where(row => !row.IsCheck || Judge(row) != Verdict.Met))
        {
            var (metric, quantity) = row.Measured;
            var result =
                Evaluate(row) is { } spread ? (IsPartial(row) ? "~" : "") + spread.DisplayText
                : withTargets ? ""
                : DescribeTarget(row);
            string[] values = row.Reference is { } reference
                ? [FormatMedian(row.Measured), DescribeReference(metric, reference), FormatMedian(reference), result]
                : [result, "", "", ""];
            string[] cells = [$"{metric.Title}: {quantity}", metric.Contender.Title, .. values, DescribeTarget(row)];
            table.Add(cells[..columns]);
        }
        return table;
    }

    /// <summary>Returns the median of a quantity as text, which is empty if there is no valid result.</summary>
    public string FormatMedian(Series series) =>
        Summarize(series) is { } spread ? (IsPartial(series.Metric) ? "~" : "") + Spread.Format(spread.Median) : "";

    // Labels the baseline of a comparison with the first property that differs: the contender, the metric or the quantity.
    private static string DescribeReference(Metric measured, Series reference) =>
        reference.Metric.Contender != measured.Contender ? reference.Metric.Contender.Title
        : reference.Metric != measured ? reference.Metric.Title
        : reference.Quantity;

    private bool IsPartial(Row row) => row.Metrics.Any(IsPartial);

    private bool IsPartial(Metric metric) => samples.GetValueOrDefault(metric)?.Exists(sample => sample.IsPartial) == true;

    private string DescribeTarget(Row row)
    {
        var limit = (row.Min, row.Max) switch
        {
            ({ } min, { } max) => $"{Spread.Format(min)} to {Spread.Format(max)}",
            ({ } min, null) => $"at least {Spread.Format(min)}",
            _ => $"at most {Spread.Format(row.Max ?? 0)}",
        };
        return Judge(row) switch
        {
            Verdict.Met => $"{limit}: met",
            Verdict.Missed => $"{limit}: MISSED",
            Verdict.Invalid => "INVALID",
            Verdict.NotMeasured => "not measured",
            _ => "",
        };
    }

    // The machine's speed varies from minute to minute, so a ratio is calculated within each round.
    public Spread? Evaluate(Row row)
    {
        if (row.Reference is null)
            return Summarize(row.Measured);
        if (GetValues(row.Measured) is not { } measured || GetValues(row.Reference) is not { } reference)
            return null;
        return reference.Contains(0) ? null : Spread.FromValues(measured.Zip(reference, (x, y) => x / y));
    }

    private List<double>? GetValues(Series series)
    {
        var values = samples.GetValueOrDefault(series.Metric)?.ConvertAll(s => s.GetValueOrDefault(series.Quantity, double.NaN));
        return values is { Count: > 0 } && values.TrueForAll(double.IsFinite) ? values : null;
    }
}
