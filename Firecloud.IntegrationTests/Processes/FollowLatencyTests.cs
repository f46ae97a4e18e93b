using System.Diagnostics;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

[Collection("Exclusive"), Trait("Category", "Latency")]
public sealed class FollowLatencyTests(ITestOutputHelper output) : FollowTestBase(output)
{
    [ConditionalTheory(Needs.Redis), Trait("Category", "Soak")]
    [InlineData(100_000)]
    [InlineData(1_000_000)]
    public async Task Switch_is_safe_within_two_seconds_of_the_last_write(int keys)
    {
        const int Step = 10_000;
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions { Votes = [1], OnDisk = true });
        Nodes = cluster.Addresses;
        for (var done = 0; done < keys; done += Step)
            await Redis.ExecuteAsync("EVAL", Fill, "0", $"{done + 1}", $"{done + Step}");
        using var stop = new CancellationTokenSource();
        var load = WriteAsync(i => [.. Enumerable.Range(10 * i, 10).Select(CreateWrite)], stop.Token);
        await StartFollowerAsync();
        await UntilCopiedMoreAsync();
        await UntilCopiedMoreAsync();

        await stop.CancelAsync();
        await load;
        var clock = Stopwatch.StartNew();
        await SwitchAsync();

        Output.WriteLine($"The switch of {keys} keys took {clock.ElapsedMilliseconds} ms.");
        LatencyAssert.Below(clock.Elapsed, 2000, "The switch");

        string[] CreateWrite(int i) => ["SET", $"k:{i * 7919L % keys}", $"{i}"];
    }
}
