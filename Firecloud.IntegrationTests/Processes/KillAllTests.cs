using System.Globalization;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Kills all four processes simultaneously under load, and checks that every completed write survives.</summary>
[Collection(nameof(SharedDiskCluster))]
[Trait("Category", "Extended")]
public sealed class KillAllTests(SharedDiskCluster shared, ITestOutputHelper output)
{
    [Fact]
    public Task Cluster_loses_no_writes_when_all_nodes_are_killed_under_load() => RunAsync(rounds: 1, clients: 4);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Cluster_loses_no_writes_when_all_nodes_are_repeatedly_killed_under_load() =>
        RunAsync(
            int.Parse(Environment.GetEnvironmentVariable("FIRECLOUD_KILL_ROUNDS") ?? "3", CultureInfo.InvariantCulture),
            clients: 16
        );

    private async Task RunAsync(int rounds, int clients)
    {
        var seed = Random.Shared.Next();
        output.WriteLine($"seed {seed}");
        var random = new Random(seed);
        var cluster = await shared.HealthyAsync();
        var load = new CheckedLoad(cluster.Addresses, keys: 500, seed, clients, prefix: shared.NewKeyPrefix());
        var result = await load.RunAsync(async () =>
        {
            for (var round = 0; round < rounds; round++)
            {
                await Polling.UntilOperationsAsync(load, 500 + random.Next(1000));
                await cluster.KillAllAsync();
                await shared.HealthyAsync();
                await Polling.UntilOperationsAsync(load, 500);
            }
        });
        output.WriteLine($"{rounds} times killed: {result}");
        for (var node = 0; node < 4; node++)
        {
            await cluster.UntilAsync(node, s => s.Members.All(m => m.DifferingShards == 0) && s.Counters["divergent"] == 0);
            // Every restart must have loaded the store from disk. No node may have lost its state or renamed its data directory
            // as damaged.
            Assert.DoesNotContain("lost its state", cluster.Node(node).Log, StringComparison.Ordinal);
            Assert.Empty(
                Directory.GetDirectories(
                    Path.GetDirectoryName(cluster.GetDataDirectory(node))!,
                    $"{Path.GetFileName(cluster.GetDataDirectory(node))}.damaged-*"
                )
            );
        }
    }
}
