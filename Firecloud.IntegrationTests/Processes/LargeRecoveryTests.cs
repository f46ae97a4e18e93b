using System.Diagnostics;
using System.Globalization;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Checks that a node can recover more data than fits in its heap. See the recovery section of docs/internals/protocol.md.
/// </summary>
public sealed class LargeRecoveryTests(ITestOutputHelper output)
{
    private const int ValueLength = 64 << 10;
    private const long MinHeapBytes = 160 << 20;

    // The amount of data to recover, which must exceed a node's minimum heap size. Recovering that much data is slow, so the
    // test runs only with the soak tests.
    private static readonly int DataSizeMiB = int.Parse(
        Environment.GetEnvironmentVariable("FIRECLOUD_RECOVERY_MIB") ?? "200",
        CultureInfo.InvariantCulture
    );

    [Fact]
    [Trait("Category", "Soak")]
    public async Task Node_with_the_minimum_heap_recovers_a_data_set_larger_than_its_heap()
    {
        const int Node = 3;
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true);
        var client = cluster.Client.WithTimeout(TimeSpan.FromSeconds(30));
        var count = DataSizeMiB * ((1 << 20) / ValueLength);
        var clock = Stopwatch.StartNew();
        await Parallel.ForAsync(0, count, new ParallelOptions { MaxDegreeOfParallelism = 16 }, async (i, stop) =>
            await client.PutAsync($"key {i}", CreateValue(i), cancellationToken: stop)
        );
        output.WriteLine($"{DataSizeMiB} MiB written in {clock.Elapsed.TotalSeconds:0.0} s");
        await cluster.Node(Node).KillAsync();
        Directory.Delete(cluster.GetDataDirectory(Node), recursive: true);

        clock.Restart();
        cluster.Start(Node, heapLimit: MinHeapBytes);
        await cluster.UntilAsync(
            Node,
            s => s.State == "voting" && s.Counters["keys"] == count,
            TimeSpan.FromSeconds(30 + DataSizeMiB)
        );
        output.WriteLine($"recovered in {clock.Elapsed.TotalSeconds:0.0} s");

        // With the master down, every quorum must include the recovered node.
        await cluster.Node(0).KillAsync();
        for (var i = 0; i < count; i += 97)
        {
            var entry = await client.GetAsync($"key {i}");
            Assert.True(entry is not null && entry.Value.Span.SequenceEqual(CreateValue(i)), $"key {i}");
        }
    }

    private static byte[] CreateValue(int i)
    {
        var value = new byte[ValueLength];
        new Random(i).NextBytes(value);
        return value;
    }
}
