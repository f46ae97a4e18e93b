using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;

namespace Firecloud.Bench.Bulk;

/// <summary>Measures the operations that touch a whole store. See docs/benchmarks/running.md for the method.</summary>
internal static class BulkBench
{
    public static readonly Suite Suite = new(
        "bulk",
        "Compare recovery, repair, shard moves, backup, restore, deletion and expiration with another commit and with etcd.",
        new Plan(Rounds: 1, Seconds: 5, WarmSeconds: 20) { Keys = 1_000_000 },
        plan => CreateRows(new BulkOptions(plan))
    )
    {
        Options = BulkOptions.All,
        Publish = report => ResultsPage.Publish("bulk", report),
    };

    private static List<Row> CreateRows(BulkOptions options)
    {
        var hasBaseline = Environment.GetEnvironmentVariable(FirecloudNodes.BaselineHostVariable) is not null;
        var current = CreateBuild(BulkOptions.Current, "Firecloud", FirecloudNodes.HostVariable, options.Limit);
        var baseline = hasBaseline
            ? CreateBuild(BulkOptions.Baseline, "Baseline", FirecloudNodes.BaselineHostVariable, options.BaselineLimit)
            : null;
        var etcd = CreateContender(BulkOptions.Etcd, "etcd", path => new EtcdBulkStore(path, options), ExternalProgram.Etcd);
        var rows = new List<Row>();

        var idle = Define<BulkStore>("recovery", "empty member", store => store.RecoverAsync());
        AddSpeed(idle, min: 3, minOfEtcd: 1);

        var light = Define<FirecloudBulkStore>("light", "empty member under 200 puts/s", store =>
            store.RecoverUnderLightLoadAsync()
        );
        if (light.Current is not null)
            rows.Add(Row.Ratio(light.Id, light.Current, idle.Current!, Quantities.Duration, max: 1.3));
        if (light.Baseline is not null)
            rows.Add(Row.Ratio(light.Id, light.Baseline, idle.Baseline!, Quantities.Duration));

        var loaded = Define<FirecloudBulkStore>("loaded", "empty member under load", store => store.RecoverUnderLoadAsync());
        AddSpeed(loaded, min: 4);
        Add(loaded, Quantities.PutRate, Quantities.PutRateBefore, min: 0.6);
        Add(loaded, Quantities.P99, Quantities.P99Before, max: 3);
        Add(loaded, Sample.Failures);

        // The baseline build runs without deletes, because deletes can slow its catch-up and the performance target is relative
        // to its best rate.
        var catchUp = Define<FirecloudBulkStore>("catch-up", "catch-up with deletes", store => store.CatchUpAsync(true)) with
        {
            Baseline = CreateMetric<FirecloudBulkStore>(baseline, "catch-up without deletes", store => store.CatchUpAsync(false)),
        };
        AddSpeed(catchUp, min: 15);
        Add(catchUp, Quantities.ReportedBacklog, Quantities.TrueBacklog, min: 0.5, max: 2);

        AddSpeed(Define<FirecloudBulkStore>("move", "move to a new cell", store => store.AddCellAsync()), min: 5);
        AddSpeed(Define<BulkStore>("backup", "backup", store => store.BackUpAsync()), min: 2);
        AddSpeed(Define<BulkStore>("restore", "restore", store => store.RestoreAsync()), min: 2.5);
        AddSpeed(Define<BulkStore>("delete", "prefix deletion", store => store.DeletePrefixAsync()), min: 1.5);

        var scrub = Define<FirecloudBulkStore>("scrub", "four idle nodes", store => store.ScrubAsync());
        Compare(scrub, Quantities.Cpu);
        Add(scrub, Quantities.ScrubCpu);

        Compare(DefineDelayed("distant", "backup between regions", store => store.BackUpAsync()), Quantities.KeyRate, min: 3);
        Compare(
            DefineDelayed("uncached", "gets with 1 ms reads", store => store.GetAsync(options.Window)),
            Sample.PerSecond,
            min: 2
        );

        if (options.TtlDuration == TimeSpan.Zero)
            return rows;
        var ttl = Define<FirecloudBulkStore>("ttl", "keys with a TTL", store => store.ExpireAsync()) with { Baseline = null };
        Add(ttl, Quantities.PutRate);
        Add(ttl, Quantities.StoredSeconds, max: 30);
        Add(ttl, Quantities.FinalDisk, Quantities.MiddleDisk, max: 1.25);
        Add(ttl, Quantities.ServerMemory);
        return rows;

        Contender? CreateBuild(string id, string title, string variable, TimeSpan limit) =>
            CreateContender(id, title, path => new FirecloudBulkStore(path, options, FirecloudNodes.GetHostDll(variable), limit)
            {
                LoadsByImport = id == BulkOptions.Current,
            });

        Contender? CreateContender(string id, string title, Func<string, BulkStore> create, ExternalProgram? peer = null) =>
            options.Includes(id)
                ? new(title, stores => Task.FromResult<IAsyncDisposable>(create(stores.CreateDirectory())))
                {
                    Peer = peer,
                    UnsupportedReason = peer == ExternalProgram.Etcd ? ExternalProgram.EtcdClient.UnsupportedReason : null,
                }
                : null;

        Comparison Define<TStore>(string id, string title, Func<TStore, Task<Sample>> run)
            where TStore : BulkStore =>
            new(
                id,
                CreateMetric(current, title, run),
                CreateMetric(baseline, title, run),
                CreateMetric(typeof(TStore) == typeof(BulkStore) ? etcd : null, title, run)
            );

        Comparison DefineDelayed(string id, string title, Func<DelayedBulkStore, Task<Sample>> run)
        {
            Metric? Create(Contender? build, string variable) =>
                build is null ? null : DelayedBulkStore.CreateMetric(title, build.Title, variable, run);
            return new(
                id,
                Create(current, FirecloudNodes.HostVariable),
                Create(baseline, FirecloudNodes.BaselineHostVariable),
                null
            );
        }

        void AddSpeed(Comparison comparison, double min, double? minOfEtcd = null)
        {
            Compare(comparison, Quantities.KeyRate, min, minOfEtcd);
            Compare(comparison, Quantities.ServerMemory);
        }

        // Compares one quantity between the stores.
        void Compare(Comparison comparison, string quantity, double? min = null, double? minOfEtcd = null)
        {
            var (id, ours, before, theirs) = comparison;
            if (ours is null || (before ?? theirs) is null)
                Add(comparison, quantity);
            if (ours is not null && before is not null)
                rows.Add(Row.Ratio(id, ours, before, quantity, min));
            if (ours is not null && theirs is not null)
                rows.Add(Row.Ratio(id, ours, theirs, quantity, minOfEtcd));
        }

        // Reports one quantity, or the ratio of two, for each store. The performance target applies only to the current build.
        void Add(Comparison comparison, string quantity, string? reference = null, double? min = null, double? max = null)
        {
            foreach (var metric in new[] { comparison.Current, comparison.Baseline, comparison.Etcd }.OfType<Metric>())
            {
                var row = new Row(comparison.Id, metric[quantity], reference is null ? null : metric[reference]);
                rows.Add(metric == comparison.Current ? row with { Min = min, Max = max } : row);
            }
        }
    }

    private static Metric? CreateMetric<TStore>(Contender? contender, string title, Func<TStore, Task<Sample>> run)
        where TStore : BulkStore
    {
        return contender is null ? null : Metric.Create<TStore>(title, contender, MeasureAsync) with { RunsOnce = true };

        async Task<Sample> MeasureAsync(TStore store, TimeSpan _)
        {
            try
            {
                return await run(store);
            }
            finally
            {
                await store.StopAsync();
            }
        }
    }

    /// <summary>One operation's metric for each store. The metric is null for a store that is not measured.</summary>
    private sealed record Comparison(string Id, Metric? Current, Metric? Baseline, Metric? Etcd);
}

/// <summary>The names of the values that the bulk suite measures.</summary>
internal static class Quantities
{
    public const string KeyRate = "keys per second";
    public const string Duration = "duration, s";
    public const string KeysAtLimit = "keys done at the time limit";
    public const string ServerMemory = "peak memory of a server, MB";
    public const string CommandMemory = "peak memory of the command, MB";
    public const string PutRate = "puts per second";
    public const string PutRateBefore = "rate before";
    public const string P99 = "p99, ms";
    public const string P99Before = "p99 before";
    public const string ReportedBacklog = "reported backlog";
    public const string TrueBacklog = "true backlog";
    public const string LowestBacklogRatio = "lowest backlog ratio";
    public const string HighestBacklogRatio = "highest backlog ratio";
    public const string Cpu = "CPU, % of a core";
    public const string ScrubCpu = "CPU of the scrub, % of a core";
    public const string StoredRecords = "peak stored records";
    public const string StoredSeconds = "peak stored seconds of writes";
    public const string FinalDisk = "peak disk use in the last third, MB";
    public const string MiddleDisk = "middle third";
}
