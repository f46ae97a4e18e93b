using System.Diagnostics;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Xunit;

namespace Firecloud.Tests.Client;

[Trait("Category", "Extended")]
public sealed class IdleClientTests
{
    [Fact]
    public async Task Idle_client_sends_few_datagrams_and_still_detects_a_crash_and_fails_over()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1, 1, 1]);
        await using var client = FirecloudClient.Create($"{cluster.GetEndpoint(0)},operationTimeout=30s,quorumGrace=30s");
        await client.PutAsync("k", "v");
        var system = await client.Operations.Connection.SystemTask;
        await Polling.UntilAsync(() => client.Nodes.Membership.Unreachable.Count == 0, "all nodes are reachable");
        await Polling.UntilAsync(() => PeerDirectory.For(system).IsIdle, "the client is idle");

        // A busy client sends 30 keep-alives per second to three nodes.
        await Polling.UntilAsync(async () => await MeasureDatagramsPerSecondAsync() < 20);
        await cluster.CrashAsync(0);

        await Polling.UntilAsync(() => client.Nodes.Membership.Unreachable.Count > 0, "the client has detected the crash");
        Assert.Equal("v", (await client.GetAsync("k"))?.Text);

        async Task<double> MeasureDatagramsPerSecondAsync()
        {
            var before = await UdpTransport.GetStatisticsAsync(system);
            var clock = Stopwatch.StartNew();
            await Task.Delay(500);
            var after = await UdpTransport.GetStatisticsAsync(system);
            return (after!.DatagramsOut - before!.DatagramsOut) / clock.Elapsed.TotalSeconds;
        }
    }
}
