using Firecloud.Client;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport;
using Firecloud.Transport.Sealing;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Cluster;

/// <summary>Tests the secret rotation procedure of docs/operations/security.md in a running cluster under load.</summary>
public sealed class SecretRotationTests(ITestOutputHelper output)
{
    private const string OldSecret = TestSecrets.Old;
    private const string NewSecret = TestSecrets.New;

    [Fact, Trait("Category", "Extended")]
    public async Task Cluster_keeps_serving_while_its_secret_is_rotated_node_by_node()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Secrets(OldSecret));
        var (oldClients, newClients) = (KeyRing.DeriveClientSecret(OldSecret), KeyRing.DeriveClientSecret(NewSecret));
        await RestartUnderLoadAsync(cluster, oldClients, Secrets(NewSecret, OldSecret));
        await RestartUnderLoadAsync(cluster, newClients, Secrets(NewSecret));
        string[] nodes = [.. cluster.Ports.Select(p => $"127.0.0.1:{p}")];
        await using (var client = await ConnectAsync(nodes, newClients))
            await client.PutAsync("k", "v");
        foreach (var secret in new[] { oldClients, OldSecret })
        {
            await Assert.ThrowsAsync<FirecloudRefusedException>(() => ConnectAsync(nodes, secret, 1_000));
        }
        foreach (var node in cluster.RunningNodes)
            Assert.True(
                (await UdpTransport.GetStatisticsAsync(cluster.System(node)))!.WrongKey > 0,
                $"Node {node} rejected no datagram with the old secret."
            );
    }

    private static async Task RestartAllAsync(InProcessCluster cluster, string settings, CheckedLoad load)
    {
        for (var node = 0; node < cluster.Count; node++)
        {
            await load.BurstAsync(operations: 100, halfway: () => cluster.CrashAsync(node));
            cluster.StartNode(node, settings);
            foreach (var liveNode in cluster.RunningNodes)
                await cluster.UntilAsync(liveNode, Settling.AllVote);
        }
    }

    private async Task RestartUnderLoadAsync(InProcessCluster cluster, string secret, string settings)
    {
        var seed = Random.Shared.Next();
        output.WriteLine($"seed {seed}");
        var load = new CheckedLoad(
            [.. cluster.Ports.Select(p => $"127.0.0.1:{p}")],
            keys: 40,
            seed,
            secret: secret,
            prefix: $"{seed} "
        );
        var result = await load.RunAsync(() => RestartAllAsync(cluster, settings, load));
        output.WriteLine($"{result}");
        Assert.True(result.Done > 100, $"{result}");
        Assert.Equal(0, result.Refused);
    }

    private static Task<FirecloudClient> ConnectAsync(string[] nodes, string secret, int timeoutMs = 10_000) =>
        FirecloudClient.ConnectAsync(
            nodes,
            new FirecloudClientOptions { Secret = secret, ConnectTimeout = TimeSpan.FromMilliseconds(timeoutMs) }
        );

    private static string Secrets(params string[] secrets) =>
        $"\nfirecloud.security.derived-client-secret = on\nfirecloud.security.secrets = [{string.Join(", ", secrets.Select(s => $"\"{s}\""))}]\n";
}
