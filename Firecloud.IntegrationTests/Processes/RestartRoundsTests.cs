using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Processes that are killed with SIGKILL and started again, one after the other, while clients go on.</summary>
public sealed class RestartRoundsTests(ITestOutputHelper output)
{
    [Fact]
    public async Task Every_node_is_killed_and_started_again_under_load()
    {
        await using var cluster = await ProcessCluster.StartAsync();
        var seed = Random.Shared.Next();
        output.WriteLine($"seed {seed}");
        var load = new CheckedLoad(cluster.Addresses, keys: 2000, seed);
        var result = await load.RunAsync(async () =>
        {
            for (var kill = 0; kill < 4; kill++)
            {
                await cluster.Node(kill).KillAsync();
                var before = load.Operations;
                await WaitAsync(() => load.Operations > before + 200, "no operation is done without the killed node");
                await cluster.RestartAsync(kill);
                foreach (var each in cluster.Up.ToArray())
                    await cluster.UntilAsync(each, s => s.Members.All(m => m is { Reachable: true, Voting: true }));
            }
        });
        output.WriteLine($"{result}");
        Assert.Equal(0, result.Refused);
        // What was under way at a killed node and whose key was written several times since has no trace left (rule 5).
        Assert.True(result.Unknown <= 4, $"{result}");
        foreach (var each in cluster.Up.ToArray())
        {
            await cluster.UntilAsync(each, s => s.Members.All(m => m.DifferingShards == 0) && s.Counters["divergent"] == 0);
        }
    }

    private static async Task WaitAsync(Func<bool> condition, string what)
    {
        var end = DateTime.UtcNow.AddSeconds(20);
        while (!condition())
        {
            Assert.True(DateTime.UtcNow < end, what);
            await Task.Delay(20);
        }
    }
}
