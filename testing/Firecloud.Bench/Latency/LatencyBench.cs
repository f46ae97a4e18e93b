using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Network;
using static Firecloud.Bench.Metrics.LoadMetrics;

namespace Firecloud.Bench.Latency;

/// <summary>Measures put latency over delayed network links, and the latency of the first calls after startup.</summary>
internal static class LatencyBench
{
    public static readonly Suite Suite = new(
        "latency",
        "Compare the put latency with etcd over delayed links (requires root), and count timeouts after a launch.",
        new Plan(Rounds: 5, Seconds: 2, WarmSeconds: 30),
        _ => CreateRows()
    )
    {
        PausesIdleStores = true,
    };

    private const string RoundTrip = "measured round trip, ms";

    private static readonly Contender FirecloudStore = DelayedContenders.CreateFirecloud(
        "Firecloud, RESP",
        DelayedStore.InitialProfile
    );
    private static readonly Contender EtcdStore = DelayedContenders.CreateEtcd("etcd", DelayedStore.InitialProfile);

    private static Row[] CreateRows()
    {
        var slow = DeploymentProfile.Local with { Name = "20 ms between nodes", RoundTrip = TimeSpan.FromMilliseconds(20) };
        var fast = DeploymentProfile.Local with { Name = "1 ms between nodes", RoundTrip = TimeSpan.FromMilliseconds(1) };
        var closed = Puts with { Clients = 16 };
        // Send at a fixed rate, because closed-loop clients can fall into lockstep with a store's batches, which hides the wait
        // for the previous batch. 64 connections can sustain this rate even at a latency of 100 ms.
        var paced = Puts with { Rate = 500 };
        var (slowPuts, fastPuts) = (CreateMetric(FirecloudStore, closed, slow), CreateMetric(FirecloudStore, closed, fast));
        var legacy = Metric.Create<LaunchedServers>("legacy client, first 5 s", Contenders.Launched, (servers, _) =>
            Task.Run(() =>
                new Sample { [Sample.Failures] = LegacyClientLoad.Run(servers.Addresses, TimeSpan.FromSeconds(5)).Failed }
            )
        );
        return
        [
            new("20ms", slowPuts[P50], slowPuts[RoundTrip]) { Max = 1.3 },
            Compare("20ms", closed, slow, max: 1),
            Compare("20ms", paced, slow),
            Compare("20ms", closed, slow, atFollower: true),
            new("1ms", fastPuts[P50], fastPuts[RoundTrip]),
            Compare("1ms", closed, fast),
            Compare("1ms", paced, fast),
            Compare("zones", closed, DeploymentProfile.Zones),
            Compare("zones", paced, DeploymentProfile.Zones),
            Compare("zones", closed, DeploymentProfile.Zones, atFollower: true),
            Compare("regions", closed, DeploymentProfile.Regions),
            Compare("regions", paced, DeploymentProfile.Regions),
            new("legacy", legacy[Sample.Failures]) { Max = 0 },
        ];
    }

    private static Row Compare(
        string id,
        Workload workload,
        DeploymentProfile profile,
        bool atFollower = false,
        double? max = null
    )
    {
        Metric At(Contender contender) => CreateMetric(contender, workload, profile, atFollower);
        return Row.Ratio(id, At(FirecloudStore), At(EtcdStore), P50, max: max);
    }

    private static Metric CreateMetric(Contender contender, Workload workload, DeploymentProfile profile, bool atFollower = false)
    {
        var node = atFollower ? "non-owner or follower" : "owner or leader";
        var title = $"{workload.Title}, {node}, {profile.Name}";
        var metric = Metric.Create<DelayedStore>(title, contender, async (store, time) =>
        {
            store.Network.SetProfile(profile);
            store.ConnectsToFollower = atFollower;
            var sample = await MeasureAsync(store, workload, time);
            store.ConnectsToFollower = false;
            sample[RoundTrip] = Spread.FromValues(await store.Network.MeasureRoundTripAsync(0, 1)).Median;
            return sample;
        });
        return metric with { Stage = DelayedStore.GetStage(profile) };
    }
}
