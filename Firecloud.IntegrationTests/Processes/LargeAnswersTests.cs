using System.Diagnostics;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>What is asked for at one moment is more than a node's memory holds.</summary>
public sealed class LargeAnswersTests(ITestOutputHelper output)
{
    private const int ValueLength = 1 << 20;
    private const long LeastHeap = 160 << 20;

    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(5);

    // A node limits its requests in flight to an eighth of its heap, which is 20 MiB here. This short form exceeds that limit, but
    // only the soak run exceeds the heap itself.
    [Fact]
    public async Task Concurrent_large_requests_complete_when_they_exceed_the_memory_budget()
    {
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true, heapLimit: LeastHeap);
        await ReadAsync(cluster, count: 24);
        await WriteAsync(cluster, count: 24);
    }

    [Fact]
    [Trait("Category", "Soak")]
    public async Task One_large_value_is_read_many_times_at_once()
    {
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true, heapLimit: LeastHeap);
        await ReadAsync(cluster, count: 200);
    }

    [Fact]
    [Trait("Category", "Soak")]
    public async Task Many_large_values_are_written_at_once()
    {
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true, heapLimit: LeastHeap);
        await WriteAsync(cluster, count: 120);
    }

    private async Task ReadAsync(ProcessCluster cluster, int count)
    {
        var value = Value(0);
        Assert.True((await cluster.Client.PutAsync("key", value, timeout: Patience)).IsDone);
        var clock = Stopwatch.StartNew();
        var answers = await Task.WhenAll(
            Enumerable.Range(0, count).Select(_ => cluster.Client.GetAsync("key", timeout: Patience).AsTask())
        );
        Say(cluster, "read", clock, answers.Count(a => a.IsDone), count);
        Assert.True(cluster.Up.Count() == 4, Logs(cluster));
        Assert.All(answers, a => Assert.True(a.IsDone && a.Result!.Value.Span.SequenceEqual(value), $"{a}\n{Logs(cluster)}"));
    }

    private async Task WriteAsync(ProcessCluster cluster, int count)
    {
        var clock = Stopwatch.StartNew();
        var answers = await Task.WhenAll(
            Enumerable.Range(0, count).Select(i => cluster.Client.PutAsync($"key {i}", Value(i), timeout: Patience).AsTask())
        );
        Say(cluster, "written", clock, answers.Count(a => a.IsDone), answers.Length);
        Assert.True(cluster.Up.Count() == 4, Logs(cluster));
        Assert.All(answers, a => Assert.True(a.IsDone, $"{a}\n{Logs(cluster)}"));
    }

    private void Say(ProcessCluster cluster, string what, Stopwatch clock, int done, int count) =>
        output.WriteLine(
            $"{done} of {count} MiB {what} in {clock.Elapsed.TotalSeconds:0.0} s; up: {string.Join(' ', cluster.Up)}; "
                + $"peaks: {string.Join(' ', cluster.Up.Select(i => $"{Peak(cluster.Node(i).Id)}"))}"
        );

    private static string Peak(int process) =>
        File.ReadLines($"/proc/{process}/status")
            .First(l => l.StartsWith("VmHWM", StringComparison.Ordinal))
            .Split(':')[1]
            .Trim();

    private static string Logs(ProcessCluster cluster) =>
        string.Join('\n', Enumerable.Range(0, 4).Select(i => $"---- node {i}\n{cluster.Node(i).Log}"));

    private static byte[] Value(int i)
    {
        var value = new byte[ValueLength];
        new Random(i).NextBytes(value);
        return value;
    }
}
