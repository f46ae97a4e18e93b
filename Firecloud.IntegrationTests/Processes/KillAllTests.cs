using System.Globalization;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Kills all four processes simultaneously under load, and checks that every completed write survives.</summary>
[Collection(nameof(SharedDiskCluster))]
public sealed class KillAllTests(SharedDiskCluster shared, ITestOutputHelper output)
{
    private const int LogBlockBytes = 32 << 10;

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
                await Poll.UntilOperationsAsync(load, 500 + random.Next(1000));
                await cluster.KillAllAsync();
                if (round % 2 == 0)
                    AppendTornLogRecords(cluster, random);
                await shared.HealthyAsync();
                await Poll.UntilOperationsAsync(load, 500);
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

    // Simulates a power failure by appending a partial, unacknowledged record to the write-ahead log of each node.
    private static void AppendTornLogRecords(ProcessCluster cluster, Random random)
    {
        for (var node = 0; node < 4; node++)
        {
            var log = Directory.GetFiles(cluster.GetDataDirectory(node), "*.log").Max(StringComparer.Ordinal)!;
            using var file = File.Open(log, FileMode.Open, FileAccess.ReadWrite);
            // A RocksDB log record consists of a checksum (4 bytes), a length (2 bytes), a type (1 byte) and the payload.
            var header = new byte[7];
            if (file.ReadAtLeast(header, header.Length, throwOnEndOfStream: false) < header.Length)
                continue;
            var record = new byte[header.Length + header[4] + (header[5] << 8)];
            file.Seek(0, SeekOrigin.Begin);
            file.ReadExactly(record);
            // RocksDB writes its log in blocks, and a record never crosses a block boundary.
            if (file.Length % LogBlockBytes + record.Length > LogBlockBytes)
                continue;
            file.Seek(0, SeekOrigin.End);
            file.Write(record.AsSpan(0, random.Next(record.Length)));
        }
    }
}
