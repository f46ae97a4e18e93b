using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Network;

namespace Firecloud.Bench.Latency;

/// <summary>Creates the stores that run in a deployment profile.</summary>
internal static class DelayedContenders
{
    public static Contender CreateFirecloud(
        string title,
        DeploymentProfile profile,
        string hostVariable = FirecloudNodes.HostVariable
    ) =>
        new(title, async _ => await DelayedFirecloud.StartAsync(FirecloudNodes.GetHostDll(hostVariable), "", profile))
        {
            UnsupportedReason = DelayedNetwork.UnsupportedReason,
        };

    public static Contender CreateEtcd(string title, DeploymentProfile profile) =>
        new(title, async stores => await DelayedEtcd.StartAsync(stores.CreateDirectory(), profile))
        {
            Peer = ExternalProgram.Etcd,
            UnsupportedReason = DelayedNetwork.UnsupportedReason,
            WarmsUpQuickly = true,
        };
}
