namespace Firecloud.Lab.Endurance;

/// <summary>A quantity that an endurance run plots over time.</summary>
/// <param name="Name">The identifier in samples.csv, which is also the file name of the plot.</param>
/// <param name="Title">The description, including the unit.</param>
/// <param name="Allowance">The absolute growth that the leak check tolerates, or null to skip the check.</param>
/// <param name="Source">The Prometheus metric, or null if the harness measures the quantity.</param>
/// <param name="Unit">The divisor that converts the Prometheus value to the plotted unit.</param>
internal sealed record Metric(string Name, string Title, double? Allowance, string? Source = null, double Unit = 1)
{
    public const double Mebibyte = 1 << 20;
    public const double MaxGrowth = 0.1;

    // The allowances for memory and disk are the sizes of one and two write buffers, which fill and empty in cycles.
    public static readonly Metric Memory = new("memory", "Resident memory (MiB)", 32);
    public static readonly Metric Disk = new("disk", "Data directory (MiB)", 64);
    public static readonly Metric Handles = new("handles", "Open files and sockets", 0);
    public static readonly Metric Threads = new("threads", "Threads", 4);
    public static readonly Metric P99 = new("p99", "p99 of successful operations (ms)", 10) { FollowsMachine = true };
    public static readonly Metric Throughput = new("throughput", "Successful operations per second", null);
    public static readonly Metric Cpu = new("cpu", "Processor use (cores)", 0.02) { FollowsMachine = true };
    public static readonly Metric Control = new("control", "Duration of the control load (ms)", null);
    public static readonly Metric Steal = new("steal", "Processor time withheld by the hypervisor (cores)", null);
    public static readonly Metric Collections = new(
        "collections",
        "Total pause for garbage collection (s)",
        null,
        "dotnet_gc_pause_time_seconds_total"
    );

    public static readonly IReadOnlyList<Metric> All =
    [
        Memory,
        new("heap", "Managed heap after a collection (MiB)", 16, "dotnet_gc_last_collection_heap_size_bytes", Mebibyte),
        Disk,
        Handles,
        Threads,
        new("timers", "Timers", 20, "dotnet_timer"),
        P99,
        Throughput,
        Cpu,
        Control,
        Steal,
        Collections,
        new("keys", "Keys", 0, "firecloud_keys"),
        new("tombstones", "Backlog: tombstones", 500, "firecloud_tombstones"),
        new("garbage", "Backlog: garbage pages", 500, "firecloud_pages_garbage"),
        new("expiration", "Backlog: expiration lag (s)", 2, "firecloud_expiration_lag_seconds"),
        new("compaction", "Backlog: pending compaction (MiB)", 64, "firecloud_store_pending_compaction_bytes", Mebibyte),
        new("repair", "Backlog: records to copy", 500, "firecloud_records_behind"),
        new("erase", "Backlog: moved records to erase", 0, "firecloud_records_to_erase"),
        new("slots", "Backlog: stale commit slots", 50, "firecloud_commit_slots_stale"),
        new("requests", "Backlog: pending requests", 20, "firecloud_requests_pending"),
    ];

    /// <summary>Gets a value indicating whether the metric is judged relative to <see cref="Control"/>.</summary>
    public bool FollowsMachine { get; init; }

    /// <summary>
    /// Checks whether the metric has stopped growing, by comparing its medians in the middle and last thirds of the run. A series
    /// without samples fails the check.
    /// </summary>
    public (double Middle, double Last, bool LevelsOff) Judge(
        IEnumerable<Measurement> series,
        IEnumerable<Measurement> control,
        DateTime from,
        DateTime to
    )
    {
        var (middle, last) = (GetMedian(series, third: 1), GetMedian(series, third: 2));
        var slowdown = FollowsMachine ? GetMedian(control, third: 2) / GetMedian(control, third: 1) : 1;
        return (middle, last, last <= middle * slowdown * (1 + MaxGrowth) + Allowance);

        double GetMedian(IEnumerable<Measurement> samples, int third)
        {
            double[] values =
            [
                .. samples.Where(m => (int)(3 * (m.At - from) / (to - from)) == third).Select(m => m.Value).Order(),
            ];
            return values is [] ? double.NaN : values[values.Length / 2];
        }
    }
}
