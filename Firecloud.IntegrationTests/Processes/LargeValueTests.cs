using System.Diagnostics;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Sends concurrent requests whose total data exceeds a node's heap.</summary>
/// <remarks>
/// The data must be larger than a node's minimum heap. Tests of that size are too slow for the default test run.
/// </remarks>
[Trait("Category", "Soak")]
public sealed class LargeValueTests(ITestOutputHelper output)
{
    private const int ValueLength = 1 << 20;
    private const long MinHeapBytes = 160 << 20;
    private const int Count = 200;

    private static readonly TimeSpan OperationTimeout = TimeSpan.FromMinutes(5);

    [Fact]
    public async Task Nodes_with_the_minimum_heap_serve_many_concurrent_reads_of_a_large_value()
    {
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true, heapLimit: MinHeapBytes);
        var client = cluster.Client.WithTimeout(OperationTimeout);
        await client.PutAsync("key", CreateValue(0));
        var clock = Stopwatch.StartNew();
        var results = await Task.WhenAll(Enumerable.Range(0, Count).Select(_ => client.GetAsync("key").AsResult()));
        PrintSummary(cluster, "read", clock, results.Count(a => a.IsDone), Count);
        Assert.True(cluster.RunningNodes.Count() == 4, Logs(cluster));
        Assert.All(results, a =>
            Assert.True(a.IsDone && a.GetValueOrThrow()!.Value.Span.SequenceEqual(CreateValue(0)), $"{a}\n{Logs(cluster)}")
        );
    }

    [Fact]
    public async Task Nodes_with_the_minimum_heap_serve_many_concurrent_writes_of_large_values()
    {
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true, heapLimit: MinHeapBytes);
        var client = cluster.Client.WithTimeout(OperationTimeout);
        var clock = Stopwatch.StartNew();
        var results = await Task.WhenAll(
            Enumerable.Range(0, 120).Select(i => client.PutAsync($"key {i}", CreateValue(i)).AsResult())
        );
        PrintSummary(cluster, "written", clock, results.Count(a => a.IsDone), results.Length);
        Assert.True(cluster.RunningNodes.Count() == 4, Logs(cluster));
        Assert.All(results, a => Assert.True(a.IsDone, $"{a}\n{Logs(cluster)}"));
    }

    private void PrintSummary(ProcessCluster cluster, string action, Stopwatch clock, int done, int count) =>
        output.WriteLine(
            $"{done} of {count} MiB {action} in {clock.Elapsed.TotalSeconds:0.0} s; running nodes: {string.Join(' ', cluster.RunningNodes)}; "
                + $"peak memory: {string.Join(' ', cluster.RunningNodes.Select(i => $"{cluster.Node(i).PeakResidentBytes >> 20} MiB"))}"
        );

    private static string Logs(ProcessCluster cluster) =>
        string.Join('\n', Enumerable.Range(0, 4).Select(i => $"---- node {i}\n{cluster.Node(i).Log}"));

    private static byte[] CreateValue(int i)
    {
        var value = new byte[ValueLength];
        new Random(i).NextBytes(value);
        return value;
    }
}
