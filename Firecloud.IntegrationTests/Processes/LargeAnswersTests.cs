using System.Diagnostics;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Sends concurrent requests whose total data exceeds a node's heap.</summary>
/// <remarks>
/// The data must exceed the minimum heap size of a node, so these tests cannot be made small enough for the default test run.
/// </remarks>
[Trait("Category", "Soak")]
public sealed class LargeAnswersTests(ITestOutputHelper output)
{
    private const int ValueLength = 1 << 20;
    private const long LeastHeap = 160 << 20;
    private const int Count = 200;

    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(5);

    [Fact]
    public async Task One_large_value_is_read_many_times_at_once()
    {
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true, heapLimit: LeastHeap);
        Assert.True((await cluster.Client.PutAsync("key", Value(0), timeout: Patience)).IsDone);
        var clock = Stopwatch.StartNew();
        var answers = await Task.WhenAll(
            Enumerable.Range(0, Count).Select(_ => cluster.Client.GetAsync("key", timeout: Patience).AsTask())
        );
        Say(cluster, "read", clock, answers.Count(a => a.IsDone), Count);
        Assert.True(cluster.Up.Count() == 4, Logs(cluster));
        Assert.All(answers, a => Assert.True(a.IsDone && a.Result!.Value.Span.SequenceEqual(Value(0)), $"{a}\n{Logs(cluster)}"));
    }

    [Fact]
    public async Task Many_large_values_are_written_at_once()
    {
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true, heapLimit: LeastHeap);
        var clock = Stopwatch.StartNew();
        var answers = await Task.WhenAll(
            Enumerable.Range(0, 120).Select(i => cluster.Client.PutAsync($"key {i}", Value(i), timeout: Patience).AsTask())
        );
        Say(cluster, "written", clock, answers.Count(a => a.IsDone), answers.Length);
        Assert.True(cluster.Up.Count() == 4, Logs(cluster));
        Assert.All(answers, a => Assert.True(a.IsDone, $"{a}\n{Logs(cluster)}"));
    }

    private void Say(ProcessCluster cluster, string what, Stopwatch clock, int done, int count) =>
        output.WriteLine(
            $"{done} of {count} MiB {what} in {clock.Elapsed.TotalSeconds:0.0} s; running nodes: {string.Join(' ', cluster.Up)}; "
                + $"peak memory: {string.Join(' ', cluster.Up.Select(i => $"{Peak(cluster.Node(i).Id)}"))}"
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
