namespace Firecloud.Bench.Runner;

/// <summary>A line of a report, which shows one quantity or the ratio of two.</summary>
/// <param name="Id">The ID for the option --only. Several rows may share an ID.</param>
/// <param name="Measured">The quantity to report.</param>
/// <param name="Reference">The denominator of the ratio, or null if the row has no ratio.</param>
internal sealed record Row(string Id, Series Measured, Series? Reference = null)
{
    /// <summary>Gets the lowest acceptable median of the ratio, or of the quantity if there is no ratio.</summary>
    public double? Min { get; init; }

    /// <summary>Gets the highest acceptable median of the ratio, or of the quantity if there is no ratio.</summary>
    public double? Max { get; init; }

    /// <summary>Gets a value indicating whether every repetition, and not just the median, must stay within the limits.</summary>
    public bool AppliesToEveryRound { get; init; }

    /// <summary>Gets a value indicating whether the row was created by <see cref="Check"/>.</summary>
    public bool IsCheck { get; private init; }

    public IEnumerable<Metric> Metrics => Reference is null ? [Measured.Metric] : [Measured.Metric, Reference.Metric];

    /// <summary>Creates a row that compares the same quantity of two metrics.</summary>
    public static Row Ratio(
        string id,
        Metric measured,
        Metric reference,
        string quantity = Sample.PerSecond,
        double? min = null,
        double? max = null
    ) => new(id, measured[quantity], reference[quantity]) { Min = min, Max = max };

    /// <summary>Creates a row for a count of errors, which must be zero in every round. It is shown only if it fails.</summary>
    public static Row Check(string id, Series errors) =>
        new(id, errors)
        {
            Max = 0,
            AppliesToEveryRound = true,
            IsCheck = true,
        };
}
