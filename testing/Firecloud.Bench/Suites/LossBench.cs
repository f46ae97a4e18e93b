using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport.Management;

namespace Firecloud.Bench.Suites;

/// <summary>Drops datagrams between four in-memory nodes that run in this process.</summary>
internal static class LossBench
{
    public static readonly Suite Suite = new(
        "loss",
        "Compare the put throughput with and without 5% packet loss in each direction.",
        new Plan(Rounds: 3, Seconds: 4, WarmSeconds: 20),
        _ => ((int[])[1, 64]).Select(clients => Row.Ratio("loss", CreateMetric(clients, 5), CreateMetric(clients, 0)))
    );

    private static readonly Contender Nodes = new("Firecloud in memory, .NET client", async _ => new LossyCluster(
        await InProcessCluster.StartAsync(settings: "akka.loglevel = OFF\nakka.stdout-loglevel = OFF")
    ));

    private static Metric CreateMetric(int clients, int lossPercent)
    {
        var workload = new Workload { Clients = clients };
        return Metric.Create<LossyCluster>($"{workload.Title}, {lossPercent}% loss", Nodes, async (cluster, time) =>
        {
            await cluster.SetPacketLossAsync(lossPercent / 100.0);
            return await LoadMetrics.MeasureAsync(cluster.Library, workload, time);
        });
    }

    private sealed class LossyCluster(InProcessCluster cluster) : IAsyncDisposable
    {
        public FirecloudLibrary Library { get; } =
            new(
                FirecloudNodes.GetHostDll(FirecloudNodes.HostVariable),
                [.. cluster.RunningNodes.Select(cluster.GetEndpoint)],
                []
            );

        public async Task SetPacketLossAsync(double share)
        {
            foreach (var node in cluster.RunningNodes)
            {
                foreach (var peer in cluster.RunningNodes.Where(peer => peer != node))
                    await cluster.SetLinkFaultAsync(node, peer, share == 0 ? null : new LinkFault { DropIn = share });
            }
        }

        public async ValueTask DisposeAsync()
        {
            await Library.DisposeAsync();
            await cluster.DisposeAsync();
        }
    }
}
