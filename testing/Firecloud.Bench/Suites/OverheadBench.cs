using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.Bench.Stores.Etcd;
using static Firecloud.Bench.Metrics.LoadMetrics;

namespace Firecloud.Bench.Suites;

/// <summary>Measures the work that nodes do besides serving requests.</summary>
internal static class OverheadBench
{
    // Metrics are scraped every five seconds, so shorter runs overestimate or underestimate the overhead.
    public static readonly Suite Telemetry = new(
        "telemetry",
        "Compare nodes that serve metrics, traces and the status page with unmonitored nodes.",
        new Plan(Rounds: 9, Seconds: 6, WarmSeconds: 60) { InMemory = false },
        CreateTelemetryRows
    )
    {
        PausesIdleStores = true,
    };

    // The runs are long because CPU time has a resolution of 10 ms.
    public static readonly Suite Idle = new(
        "idle",
        "Compare the CPU usage of four idle nodes with that of four idle etcd members.",
        new Plan(Rounds: 5, Seconds: 10, WarmSeconds: 300),
        _ => [CreateIdleRow()]
    );

    private const string CpuUsage = "CPU of all servers, % of one core";

    private static IEnumerable<Row> CreateTelemetryRows(Plan plan)
    {
        var monitored = new FirecloudContenders("Monitored", directory =>
            FirecloudNodes.StartAsync(directory, onDisk: plan.InMemory != true, monitored: true)
        );
        foreach (var workload in (Workload[])[Puts, Gets])
        {
            var (with, without) = (Run(monitored.Library, workload), Run(Contenders.For(plan).Library, workload));
            yield return Row.Ratio(workload.Mix, with, without, min: 0.98);
            yield return Row.Ratio(workload.Mix, with, without, ServerCpu);
        }
    }

    private static Row CreateIdleRow()
    {
        var etcd = new Contender("etcd, four members", async stores => await EtcdServers.StartAsync(stores.CreateDirectory(), 4))
        {
            Peer = ExternalProgram.Etcd,
        };
        return Row.Ratio("idle", IdleCpu(Contenders.Disk.AllNodes), IdleCpu(etcd), CpuUsage);
    }

    private static Metric IdleCpu(Contender contender) =>
        Metric.Create<IBenchmarkStore>("no load", contender, async (store, time) =>
        {
            var (before, clock) = (store.Servers.Sum(s => s.CpuSeconds), Stopwatch.StartNew());
            await Task.Delay(time);
            return new Sample { [CpuUsage] = 100 * (store.Servers.Sum(s => s.CpuSeconds) - before) / clock.Elapsed.TotalSeconds };
        });
}
