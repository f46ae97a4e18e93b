using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Network;
using static Firecloud.Bench.Metrics.LoadMetrics;

namespace Firecloud.Bench.Latency;

/// <summary>Runs the current build beside the build of another commit, on links with delay or random packet loss.</summary>
internal static class NetworksBench
{
    public static readonly Suite Suite = new(
        "networks",
        "Compare the puts with those of another commit over delayed and lossy links (requires root).",
        new Plan(Rounds: 3, Seconds: 3, WarmSeconds: 30),
        _ => CreateRows()
    );

    private const double MinRatio = 0.9;

    private static readonly Contender Current = DelayedContenders.CreateFirecloud("Firecloud", DelayedStore.InitialProfile);
    private static readonly Contender Baseline = DelayedContenders.CreateFirecloud(
        "Baseline",
        DelayedStore.InitialProfile,
        FirecloudNodes.BaselineHostVariable
    );

    private static Row[] CreateRows()
    {
        // The large values get new keys, because an overwrite would travel as a delta.
        Workload[] workloads = [Puts, Puts with { Clients = 16, Bytes = 100_000, InsertsNewKeys = true }];
        var oneClient = Puts with { Clients = 1 };
        var lossyMaster = CreateMetric(Current, oneClient, DeploymentProfile.Local, lossPercent: 20, isOnlyMasterLossy: true);
        var baselineMaster = CreateMetric(Baseline, oneClient, DeploymentProfile.Local, lossPercent: 20, isOnlyMasterLossy: true);
        return
        [
            .. workloads.Select(workload => Compare("regions", workload, DeploymentProfile.Regions)),
            .. workloads.Select(workload => Compare("zones", workload, DeploymentProfile.Zones)),
            .. workloads.Select(workload => Compare("loss", workload, DeploymentProfile.Local, lossPercent: 1)),
            .. workloads.Select(workload => Compare("loss", workload, DeploymentProfile.Local, lossPercent: 5)),
            Row.Ratio("lossy-master", lossyMaster, baselineMaster),
            new("lossy-master", lossyMaster[P50]) { Max = 100 },
        ];
    }

    private static Row Compare(string id, Workload workload, DeploymentProfile profile, int lossPercent = 0) =>
        Row.Ratio(
            id,
            CreateMetric(Current, workload, profile, lossPercent),
            CreateMetric(Baseline, workload, profile, lossPercent),
            min: MinRatio
        );

    private static Metric CreateMetric(
        Contender contender,
        Workload workload,
        DeploymentProfile profile,
        int lossPercent,
        bool isOnlyMasterLossy = false
    )
    {
        var title = $"{workload.Title}, {profile.Name}, {lossPercent}% loss{(isOnlyMasterLossy ? " at the master" : "")}";
        var metric = Metric.Create<DelayedStore>(title, contender, async (store, time) =>
        {
            store.Network.SetProfile(profile);
            store.Network.SetLoss((from, to) => isOnlyMasterLossy && from != 0 && to != 0 ? 0 : lossPercent / 100.0);
            var sample = await MeasureAsync(store, workload, time);
            store.Network.SetLoss((_, _) => 0);
            return sample;
        });
        return metric with { Stage = DelayedStore.GetStage(profile) };
    }
}
