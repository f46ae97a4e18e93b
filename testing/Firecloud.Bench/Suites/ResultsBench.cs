using System.Diagnostics;
using Firecloud.Bench.Applications;
using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using static Firecloud.Bench.Metrics.Contenders;
using static Firecloud.Bench.Metrics.LoadMetrics;

namespace Firecloud.Bench.Suites;

/// <summary>The comparison with etcd, Redis and Garnet that the README and the results page show.</summary>
internal static class ResultsBench
{
    public static readonly Suite Suite = new(
        "results",
        "Compare Firecloud with etcd, Redis and Garnet.",
        new Plan(Rounds: 5, Seconds: 2, WarmSeconds: 40) { Keys = PrefixedKeys.BlockSize },
        plan => [.. CreateThroughputRows(), .. CreateMultiKeyRows(plan.Keys), .. CreateResourceRows(plan.Keys)]
    )
    {
        PausesIdleStores = true,
        Publish = Publish,
    };

    public static readonly DocumentSection ReadmeSummary = new("README.md", "benchmark");
    public static readonly DocumentSection PageSummary = ResultsPage.GetSection("benchmark");
    public static readonly DocumentSection PageRatios = ResultsPage.GetSection("ratios");

    private const int ColdStartPuts = 20_000;
    private const string LaunchTime = "seconds until every node serves";
    private const string FirstPuts = "first 20,000 puts, per second";
    private const string WallTime = "wall time, ms";
    private const string BytesPerKey = "memory per key on all servers, bytes";

    private static readonly Contender Tls = new("Firecloud, RESP, TLS", async stores =>
        await SecureCluster.StartAsync(stores.CreateDirectory())
    );

    // The puts come first in the report, so that the keys exist when the gets run.
    private static readonly Metric TlsPuts = RunRedisBenchmark(Tls, "SET", Puts.Clients);
    private static readonly Metric TlsGets = RunRedisBenchmark(Tls, "GET", Gets.Clients);

    /// <summary>Formats the table of the README.</summary>
    public static string FormatReadme(Report report)
    {
        var table = new Table("Per second", "Firecloud", "Peer", "Its rate", "Ratio");
        Add("Puts, .NET client", Compare("put", Puts, Secured.Library, Etcd));
        Add("Gets, .NET client", Compare("get", Gets, Secured.Library, Etcd));
        Add("Transactions", TransferLoad.Compare(Secured.Library, Etcd, accounts: 10_000)[0]);
        Add("Keys scanned by one client", report.Rows.FirstOrDefault(row => row.Measured.Quantity == RangeMetrics.OrderedRead));
        Add("Puts after startup", report.Rows.FirstOrDefault(row => row.Measured.Quantity == FirstPuts));
        Add("Puts, Redis client", Compare("put", Puts, Secured.Owner, RedisSynced));
        Add("Gets, Redis client", Compare("get", Gets, Secured.Owner, RedisSynced));
        Add("Pipelined puts, in memory", Compare("pipelined", Pipelined(Puts), Memory.AllNodes, RedisAsync));
        Add("Pipelined gets, in memory", Compare("pipelined", Pipelined(Gets), Memory.AllNodes, RedisAsync));
        return $"{table.ToMarkdown()}\n{report.Conditions}\n";

        void Add(string title, Row? row)
        {
            if (row is not { Reference: { Metric.Contender.Peer: { } peer } reference })
                return;
            var (ours, theirs) = (report.Summarize(row.Measured), report.Summarize(reference));
            table.Add(title, Format(ours), report.Describe(peer), Format(theirs), Format(report.Evaluate(row)));
        }

        static string Format(Spread? spread) => spread is { Median: var median } ? Spread.FormatRounded(median) : "not measured";
    }

    /// <summary>Formats the throughput table of the results page.</summary>
    public static string FormatSummary(Report report)
    {
        var table = new Table("Store", "Puts per second", "Gets per second", "CPU per put, µs", "CPU per get, µs");
        foreach (var store in (Contender[])[Secured.Library, Secured.Owner, Secured.NonOwner, Tls, Etcd, RedisSynced])
        {
            var (puts, gets) = store == Tls ? (TlsPuts, TlsGets) : (Run(store, Puts), Run(store, Gets));
            Series[] columns = [puts[Sample.PerSecond], gets[Sample.PerSecond], puts[ServerCpu], gets[ServerCpu]];
            table.Add([store.Title, .. columns.Select(report.FormatMedian)]);
        }
        return $"{table.ToMarkdown()}\nMedians for {Puts.Clients} clients and {Puts.Bytes}-byte values on disk. "
            + "The CPU time covers all servers.\n"
            + $"RESP is the Redis protocol, and the owner node is the master. Only Firecloud authenticates its clients. The TLS row uses redis-benchmark.\n{report.Conditions}\n";
    }

    private static void Publish(Report report)
    {
        PageRatios.Write($"{report.ToTable(withTargets: false).ToMarkdown()}\n{report.Conditions}\n");
        PageSummary.Write(FormatSummary(report));
        ReadmeSummary.Write(FormatReadme(report));
    }

    private static Row[] CreateThroughputRows()
    {
        var ownerGets = RunRedisBenchmark(Secured.Owner, "GET", Gets.Clients);
        var nonOwnerGets = RunRedisBenchmark(Secured.NonOwner, "GET", Gets.Clients);
        var garnetGets = RunRedisBenchmark(Garnet, "GET", Gets.Clients);
        return
        [
            Compare("put", Puts, Secured.Library, Etcd),
            Compare("put", Puts with { Clients = 256 }, Secured.Library, Etcd),
            Compare("put", Puts, Secured.Owner, Etcd),
            Compare("put", Puts, Secured.NonOwner, Etcd),
            Compare("put", Puts, Secured.Owner, RedisSynced),
            Row.Ratio("put", RunRedisBenchmark(Secured.Owner, "SET", 1), Run(Etcd, Puts with { Clients = 1 }), min: 1.3),
            Compare("get", Gets, Secured.Library, Etcd, min: 5),
            Row.Ratio("get", ownerGets, Run(Etcd, Gets), min: 2),
            Row.Ratio("get", nonOwnerGets, Run(Etcd, Gets), min: 2),
            Row.Ratio("get", ownerGets, garnetGets, min: 0.75),
            Row.Ratio("get", nonOwnerGets, garnetGets),
            Compare("get", Gets, Secured.Owner, RedisSynced),
            Compare("get", Gets, Secured.NonOwner, RedisSynced),
            Row.Ratio("tls", TlsPuts, RunRedisBenchmark(Secured.Owner, "SET", Puts.Clients)),
            Row.Ratio("tls", TlsGets, ownerGets),
            Row.Ratio("mix", Run(Secured.Owner, Gets with { ReadFraction = 0.5 }), Run(Secured.Owner, Gets), GetP99, max: 3),
            Compare("pipelined", Pipelined(Puts), Memory.AllNodes, RedisAsync),
            Compare("pipelined", Pipelined(Gets), Memory.AllNodes, RedisAsync),
        ];
    }

    private static Row Compare(string id, Workload workload, Contender firecloud, Contender other, double? min = null) =>
        Row.Ratio(id, Run(firecloud, workload), Run(other, workload), min: min);

    private static Workload Pipelined(Workload workload) => workload with { Depth = 32 };

    private static Row[] CreateMultiKeyRows(int keys) =>
        [
            .. TransferLoad.Compare(Secured.Library, Etcd, accounts: 10_000),
            .. TransferLoad.Compare(Secured.Library, Etcd, accounts: 10, minRatio: 1),
            .. RangeMetrics.CompareWithEtcd(RangeMetrics.Create(Secured.Library, keys), RangeMetrics.Create(Etcd, keys), keys),
        ];

    private static Row[] CreateResourceRows(int keys)
    {
        var coldEtcd = new Contender("etcd, cold start", Etcd.StartAsync) { StopsAfterEachRun = true, Peer = Etcd.Peer };
        return
        [
            Row.Ratio("cli", CommandTime("get", "ready"), CommandTime("--version"), WallTime),
            new("start", ColdStart(Launched)[LaunchTime]) { Max = 5 },
            Row.Ratio("start", ColdStart(Launched), ColdStart(coldEtcd), FirstPuts),
            new("memory", MemoryGrowth(Memory.AllNodes, 5 * keys)[BytesPerKey]) { Max = 900 },
            Row.Ratio("large", LargePuts(Secured.Owner), LargePuts(Etcd)),
        ];
    }

    private static Metric CommandTime(params string[] arguments) =>
        Metric.Create<FirecloudResp>($"`firecloud {arguments[0]}`", Secured.Owner, async (store, _) =>
        {
            var command = Command.Host(arguments);
            command.Environment["FIRECLOUD_NODES"] = string.Join(' ', store.Addresses);
            using var directory = new WorkDirectory();
            var secretFile = Path.Combine(directory.Path, "secret");
            await TestSecrets.WriteAsync(secretFile, TestSecrets.Members);
            command.Environment["FIRECLOUD_SECRET_FILE"] = secretFile;
            var clock = Stopwatch.StartNew();
            var result = await Command.RunAsync(command);
            if (result.ExitCode != 0)
                throw new SetupException($"firecloud {string.Join(' ', arguments)} failed: {result}");
            return new Sample { [WallTime] = clock.Elapsed.TotalMilliseconds };
        });

    private static Metric ColdStart(Contender contender) => Once("new cluster", contender, async (store, _) =>
        {
            var sample = new Sample();
            if (store is LaunchedServers launched)
                sample[LaunchTime] = await launched.SecondsToServeAsync();
            sample[FirstPuts] = ColdStartPuts / await Preloader.FillAsync(store, 0, ColdStartPuts, Puts.Bytes, Puts.Clients);
            return sample;
        });

    private static Metric MemoryGrowth(Contender contender, int newKeys) =>
        Once($"{Spread.Format(newKeys)} new keys", contender, async (store, time) =>
        {
            await MeasureAsync(store, Puts, time); // This load makes the servers allocate their fixed overhead.
            var before = store.Servers.Sum(server => server.ResidentBytes);
            await Preloader.FillAsync(store, Puts.Keys, newKeys, Puts.Bytes);
            return new Sample { [BytesPerKey] = (store.Servers.Sum(server => server.ResidentBytes) - before) / (double)newKeys };
        });

    // The keys hold 1 GB, which is far more than a write buffer. The run is longer than the others, so that it includes flushes
    // and compactions. A run of more than two minutes could fill etcd's storage quota.
    private static Metric LargePuts(Contender contender)
    {
        var workload = Puts with { Bytes = 10_000, Keys = 100_000 };
        return Once(workload.Title, contender, (store, time) =>
            MeasureAsync(store, workload, TimeSpan.FromSeconds(Math.Min(120, 12 * time.TotalSeconds)))
        );
    }

    private static Metric Once(string title, Contender contender, Func<IBenchmarkStore, TimeSpan, Task<Sample>> measureAsync) =>
        Metric.Create(title, contender, measureAsync) with
        {
            Stage = 1,
            RunsOnce = true,
        };
}
