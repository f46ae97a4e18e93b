using System.Diagnostics;
using Firecloud.Bench.Latency;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.Bench.Stores.Etcd;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Network;

namespace Firecloud.Bench.Locks;

/// <summary>Measures the fairness and the waiting times of one contended lock, beside the mutex of etcd.</summary>
internal static class LocksBench
{
    public static readonly Suite Suite = new(
        "locks",
        "Compare one contended lock with the mutex of etcd.",
        new Plan(Rounds: 5, Seconds: 8, WarmSeconds: 10),
        _ => CreateRows()
    );

    private const int Processes = 4;
    private const int Callers = Processes * LockCallers.PerProcess;
    private const string Turns = "turns per second";
    private const string Imbalance = "most : fewest turns";
    private const string LongestWait = "longest wait, ms";
    private const string Overlaps = "overlapping turns";

    // The time in which the processes start and connect. Their turns are measured only afterwards.
    private static readonly TimeSpan StartTime = TimeSpan.FromSeconds(8);

    private static Row[] CreateRows()
    {
        var title = $"{Callers} callers in {Processes} processes";
        var firecloud = Metric.Create<FirecloudNodes>(title, Contenders.Disk.Nodes, (nodes, time) =>
            MeasureAsync(nodes.Addresses, time)
        );
        var etcd = Metric.Create<EtcdServers>(title, Contenders.Etcd, (servers, time) => MeasureAsync(servers.ClientUrls, time));
        var firecloudInZones = Metric.Create<DelayedStore>(
            title,
            DelayedContenders.CreateFirecloud("Firecloud, zones", DeploymentProfile.Zones),
            (store, time) => MeasureAsync([.. store.Addresses.Select(address => $"{address},secret={TestSecrets.Members}")], time)
        );
        var etcdInZones = Metric.Create<DelayedStore>(
            title,
            DelayedContenders.CreateEtcd("etcd, zones", DeploymentProfile.Zones),
            (store, time) => MeasureAsync(store.Addresses, time)
        );
        return [.. Compare("turns", firecloud, etcd), .. Compare("zones", firecloudInZones, etcdInZones)];
    }

    private static Row[] Compare(string id, Metric firecloud, Metric etcd) =>
        [
            Row.Ratio(id, firecloud, etcd, Turns),
            Row.Ratio(id, firecloud, etcd, LongestWait, max: 2),
            new(id, firecloud[Imbalance]) { Max = 1.2 },
            Row.Check(id, firecloud[Overlaps]),
        ];

    private static async Task<Sample> MeasureAsync(string[] addresses, TimeSpan time)
    {
        var startAt = Stopwatch.GetTimestamp() + (long)(StartTime.TotalSeconds * Stopwatch.Frequency);
        var endAt = startAt + (long)(time.TotalSeconds * Stopwatch.Frequency);
        var processes = Enumerable
            .Range(0, Processes)
            .Select(i => LockCallers.RunProcessAsync(addresses[i % addresses.Length], endAt));
        var all = (await Task.WhenAll(processes)).SelectMany(turns => turns).OrderBy(turn => turn.AcquiredAt).ToList();
        var measured = all.FindAll(turn => turn.AcquiredAt >= startAt && turn.AcquiredAt < endAt);
        var counts = measured.CountBy(turn => turn.Caller).Select(pair => pair.Value).ToList();
        var waits = all.Where(turn => turn.AcquiredAt >= startAt)
            .Select(turn => Stopwatch.GetElapsedTime(turn.RequestedAt, turn.AcquiredAt));
        return new Sample
        {
            [Turns] = measured.Count / time.TotalSeconds,
            [Imbalance] = counts.Count < Callers ? double.PositiveInfinity : (double)counts.Max() / counts.Min(),
            [LongestWait] = waits.Max().TotalMilliseconds,
            [Overlaps] = Enumerable.Range(1, all.Count - 1).Count(i => all[i].AcquiredAt < all[i - 1].ReleasedAt),
        };
    }
}
