using Firecloud.Bench.Applications;
using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using static Firecloud.Bench.Metrics.LoadMetrics;

namespace Firecloud.Bench.Suites;

/// <summary>Runs the current build beside the build of another commit, to detect regressions.</summary>
internal static class VersionsBench
{
    public static readonly Suite Suite = new(
        "versions",
        "Compare the current build with the build of another commit.",
        new Plan(Rounds: 15, Seconds: 0.5, WarmSeconds: 60) { Keys = 20_000, InMemory = false },
        CreateRows
    );

    private const int ReadsPerBatch = 16;
    private const double MinUnpipelinedRatio = 0.95;
    private const string SmallScript = "return redis.call('GET', KEYS[1])";
    private const string SmallScriptSha = "d3c21d0c2b9ca22f82737626a27bcaf5d288f99f";

    private static Row[] CreateRows(Plan plan)
    {
        var current = Contenders.For(plan);
        var baseline = new FirecloudContenders("Baseline", directory =>
            FirecloudNodes.StartAsync(directory, onDisk: plan.InMemory != true, baseline: true)
        );
        var currentTls = CreateTlsContender("Firecloud, TLS", baseline: false);
        var baselineTls = CreateTlsContender("Baseline, TLS", baseline: true);
        return
        [
            .. Compare("set", build => Run(build.AllNodes, Puts), MinUnpipelinedRatio),
            .. Compare("get", build => Run(build.AllNodes, Gets), MinUnpipelinedRatio),
            CompareCpu("set-cpu", Puts),
            CompareCpu("get-cpu", Gets),
            CompareCpu("pipelined-cpu", Puts with { Depth = 32 }),
            Row.Ratio("mset-cpu", CreateMset(current), CreateMset(baseline), ServerCpu),
            // The puts come first, so that the keys exist when the gets run.
            CompareTlsCpu("tls-get-cpu", "SET"),
            CompareTlsCpu("tls-get-cpu", "GET"),
            CompareTlsCpu("tls-script-cpu", $"EVALSHA {SmallScriptSha} 1 key:__rand_int__"),
            CompareNoOpCpu("miss-cpu", "EXISTS of an absent key", key => ["EXISTS", $"absent:{key}"]),
            CompareNoOpCpu("condition-cpu", "SETNX of a stored key", key => ["SETNX", RequestLoad.Data.KeyText(key), "v"]),
            CompareNoOpCpu("delete-cpu", "DEL of an absent key", key => ["DEL", $"absent:{key}"]),
            .. Compare("hset", build => new CommandLoad("HSET", CreateHashUpdate).ToMetric(build.AllNodes), MinUnpipelinedRatio),
            .. Compare("pipelined", build => Run(build.AllNodes, Puts with { Depth = 32 })),
            .. Compare("pipelined", build => Run(build.AllNodes, Gets with { Depth = 32 })),
            .. CompareReads("GET in pipelines of 16", keyCount: 1),
            .. CompareReads("MGET of 16", keyCount: ReadsPerBatch),
            .. CompareCost("sessions", build => SessionLoad.CreateMetric(build.Owner), MasterCpu),
            .. Compare("exec", build => CommandLoad.CreateExec().ToMetric(build.NonOwner)),
            .. Compare("mset", CreateMset),
            .. Compare("mset", build =>
                new CommandLoad("MSET of 10, one client", CommandLoad.CreateMset) { Connections = 1 }.ToMetric(build.Owner)
            ),
            .. Compare("shared", build =>
                new MultiplexerLoad("one StackExchange.Redis connection", readFraction: 0.5).ToMetric(build.Owner)
            ),
            .. Compare("client", build => Run(build.Library, Puts)),
            .. Compare("client", build => Run(build.Library, Gets)),
            .. Compare("one-client", build => Run(build.Library, Puts with { Clients = 1 })),
            .. Compare("inserts", build => Run(build.Library, Puts with { InsertsNewKeys = true })),
            .. TransferLoad.Compare(current.Library, baseline.Library, accounts: 10_000),
            .. CompareCost("bullmq-8", build => BullMqLoad.CreateMetric(build.Owner, workers: 8), MasterCpu),
            .. CompareCost("bullmq", build => BullMqLoad.CreateMetric(build.Owner, workers: 64), MasterCpu),
            .. CompareCost("hangfire", build => HangfireLoad.CreateMetric(build.Owner), MasterCpu),
            CompareRanges(RangeMetrics.PrefixRead),
            CompareRanges(RangeMetrics.OrderedRead),
            CompareRanges(RangeMetrics.WatchStart),
        ];

        Row[] Compare(string id, Func<FirecloudContenders, Metric> create, double? min = null) =>
            [Row.Ratio(id, create(current), create(baseline), min: min), Row.Check(id, create(current)[Sample.Failures])];

        Row CompareCpu(string id, Workload workload) =>
            Row.Ratio(id, Run(current.Owner, workload), Run(baseline.Owner, workload), ServerCpu);

        Row CompareTlsCpu(string id, string command) =>
            Row.Ratio(
                id,
                RunRedisBenchmark(currentTls, command, Gets.Clients),
                RunRedisBenchmark(baselineTls, command, Gets.Clients),
                ServerCpu
            );

        Row CompareNoOpCpu(string id, string title, Func<int, string[]> createCommand)
        {
            Metric Create(FirecloudContenders build) => new CommandLoad(title, key => [createCommand(key)]).ToMetric(build.Owner);
            return Row.Ratio(id, Create(current), Create(baseline), ServerCpu);
        }

        Row[] CompareCost(string id, Func<FirecloudContenders, Metric> create, string cost) =>
            [Row.Ratio(id, create(current), create(baseline)), Row.Ratio(id, create(current), create(baseline), cost)];

        Row[] CompareReads(string title, int keyCount) =>
            [
                .. CompareCost("reads", build => CreateReads(title, keyCount).ToMetric(build.Owner), MasterCpu),
                .. CompareCost("reads", build => CreateReads(title, keyCount).ToMetric(build.NonOwner), ServerCpu),
            ];

        Row CompareRanges(string quantity) =>
            Row.Ratio(
                "ranges",
                RangeMetrics.Create(current.Library, plan.Keys),
                RangeMetrics.Create(baseline.Library, plan.Keys),
                quantity
            );
    }

    private static Contender CreateTlsContender(string name, bool baseline) => new(name, async stores =>
        {
            var cluster = await SecureCluster.StartAsync(stores.CreateDirectory(), baseline);
            await cluster.Master.ExecuteAsync("SCRIPT", "LOAD", SmallScript);
            return cluster;
        });

    private static Metric CreateMset(FirecloudContenders build) =>
        new CommandLoad("MSET of 10", CommandLoad.CreateMset) { Connections = 32 }.ToMetric(build.Owner);

    private static CommandLoad CreateReads(string title, int keyCount)
    {
        return new(title, _ => [
                [keyCount == 1 ? "GET" : "MGET", .. Enumerable.Range(0, keyCount).Select(_ => DrawKey())],
            ]) { Connections = 16, Depth = ReadsPerBatch / keyCount };

        static string DrawKey() => RequestLoad.Data.KeyText(Random.Shared.Next(Workload.DefaultKeys));
    }

    private static string[][] CreateHashUpdate(int key)
    {
        const int hashes = 1000;
        return
        [
            ["HSET", $"hash:{key % hashes}", $"field{key / hashes}", $"{key}"],
        ];
    }
}
