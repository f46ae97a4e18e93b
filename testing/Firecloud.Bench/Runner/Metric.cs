using Firecloud.Bench.Load;

namespace Firecloud.Bench.Runner;

/// <summary>The named values that one run has measured. A missing value invalidates the report rows that use it.</summary>
internal sealed class Sample : Dictionary<string, double>
{
    public const string PerSecond = "per second";
    public const string Failures = "failed requests";

    /// <summary>Gets or sets a value indicating whether the run was stopped at a time limit.</summary>
    public bool IsPartial { get; set; }

    public override string ToString() =>
        (IsPartial ? "STOPPED at the time limit, speed extrapolated; " : "")
        + (Count == 0 ? "invalid" : string.Join("; ", this.Select(pair => $"{pair.Key}: {Spread.Format(pair.Value)}")));
}

/// <summary>
/// A workload on one benchmarked store, which yields a <see cref="Sample"/> in each repetition (round). Metrics with the same
/// title, contender and stage are equal, so that several report rows can share one run.
/// </summary>
/// <param name="Title">The description of the load.</param>
/// <param name="Contender">The contender that is measured.</param>
/// <param name="MeasureAsync">A function that takes one sample, given the started contender and the duration of a run.</param>
internal sealed record Metric(string Title, Contender Contender, Func<object, TimeSpan, Task<Sample>> MeasureAsync)
{
    /// <summary>
    /// Gets the metric's position in the run order. All repetitions of a stage finish before the next stage begins, so a metric
    /// whose data or background work would distort other metrics belongs to a later stage.
    /// </summary>
    public int Stage { get; init; }

    /// <summary>
    /// Gets a value indicating whether the metric is measured only once, because it is slow or has lasting side effects.
    /// </summary>
    public bool RunsOnce { get; init; }

    /// <summary>Gets the function that loads the metric's data before it is measured, or null if there is none.</summary>
    public Func<IBenchmarkStore, Task>? PrepareAsync { get; init; }

    /// <summary>Gets the reason why this machine cannot measure the metric, or null if it can.</summary>
    public string? UnsupportedReason
    {
        get => field ?? Contender.Cluster.UnsupportedReason;
        init;
    }

    public Series this[string quantity] => new(this, quantity);

    /// <summary>Creates a metric whose measuring function receives the store as a <typeparamref name="TStore"/>.</summary>
    public static Metric Create<TStore>(string title, Contender contender, Func<TStore, TimeSpan, Task<Sample>> measureAsync) =>
        new(title, contender, (store, time) => measureAsync((TStore)store, time));

    public bool Equals(Metric? other) =>
        other is not null && (Title, Contender, Stage) == (other.Title, other.Contender, other.Stage);

    public override int GetHashCode() => HashCode.Combine(Title, Contender, Stage);
}

/// <summary>Identifies one measured quantity, such as throughput, across all repetitions of a metric.</summary>
internal sealed record Series(Metric Metric, string Quantity);
