using System.Diagnostics;
using System.Globalization;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Checks that a node can recover more data than fits in its heap. See the recovery section of docs/protocol.md.
/// </summary>
public sealed class LargeRecoveryTests(ITestOutputHelper output)
{
    private const int ValueLength = 64 << 10;
    private const long LeastHeap = 160 << 20;

    // The data must exceed the minimum heap size of a node, so this test cannot be made small enough for the default test run.
    private static readonly int MiB = int.Parse(
        Environment.GetEnvironmentVariable("FIRECLOUD_RECOVERY_MIB") ?? "200",
        CultureInfo.InvariantCulture
    );

    [Fact]
    [Trait("Category", "Soak")]
    public async Task A_node_with_the_least_memory_recovers_from_a_cluster_larger_than_it()
    {
        const int Node = 3;
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true);
        var count = MiB * ((1 << 20) / ValueLength);
        var clock = Stopwatch.StartNew();
        await Parallel.ForAsync(0, count, new ParallelOptions { MaxDegreeOfParallelism = 16 }, async (i, stop) =>
            Assert.True(
                (
                    await cluster.Client.PutAsync(
                        $"key {i}",
                        Value(i),
                        timeout: TimeSpan.FromSeconds(30),
                        cancellationToken: stop
                    )
                ).IsDone,
                $"key {i}"
            )
        );
        output.WriteLine($"{MiB} MiB written in {clock.Elapsed.TotalSeconds:0.0} s");
        await cluster.Node(Node).KillAsync();
        Directory.Delete(cluster.FolderOf(Node), recursive: true);

        clock.Restart();
        cluster.Start(Node, heapLimit: LeastHeap);
        await cluster.UntilAsync(Node, s => s.State == "voting" && s.Counters["keys"] == count, TimeSpan.FromSeconds(30 + MiB));
        output.WriteLine($"recovered in {clock.Elapsed.TotalSeconds:0.0} s");

        // With the master down, every quorum must include the recovered node.
        await cluster.Node(0).KillAsync();
        for (var i = 0; i < count; i += 97)
        {
            var entry = (await cluster.Client.GetAsync($"key {i}", TimeSpan.FromSeconds(30))).Result;
            Assert.True(entry is not null && entry.Value.Span.SequenceEqual(Value(i)), $"key {i}");
        }
    }

    private static byte[] Value(int i)
    {
        var value = new byte[ValueLength];
        new Random(i).NextBytes(value);
        return value;
    }
}
