// UpgradeTests.cs - a cluster goes from an older version to this one, node by node, under load; and an older program does no harm
// to what this one has written. scripts/upgrade.sh builds the older version.
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

public sealed class UpgradeTests(ITestOutputHelper output)
{
    [OlderVersionFact]
    public async Task A_cluster_is_upgraded_node_by_node_under_load_and_an_older_program_refuses_its_folders()
    {
        var older = OlderVersionFactAttribute.Dll!;
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true, dll: older);
        var seed = Random.Shared.Next();
        output.WriteLine($"seed {seed}, from {older}");
        var load = new CheckedLoad(cluster.Addresses, keys: 500, seed);
        var result = await load.RunAsync(async () =>
        {
            await GoOnAsync(load);
            for (var node = 0; node < 4; node++)
            {
                await StopAsync(cluster, node);
                cluster.Start(node);
                await WholeAsync(cluster);
                await GoOnAsync(load);
            }
            await StopAsync(cluster, 3);
            cluster.Start(3, older);
            var refusal = await EndAsync(cluster.Node(3));
            output.WriteLine(refusal);
            Assert.Contains("Use a newer program", refusal, StringComparison.Ordinal);
            // The way back that there is: the older program begins empty, and recovers from the newer ones.
            Directory.Move(cluster.FolderOf(3), cluster.FolderOf(3) + ".kept");
            cluster.Start(3, older);
            await WholeAsync(cluster);
            await GoOnAsync(load);
            await StopAsync(cluster, 3);
            cluster.Start(3);
            await WholeAsync(cluster);
            await GoOnAsync(load);
        });
        output.WriteLine($"{result}");
        Assert.Equal(0, result.Refused);
        for (var node = 0; node < 4; node++)
        {
            await cluster.UntilAsync(node, s =>
                s.Members.All(m => m.DifferingShards == 0) && s.Counters["divergent"] == 0 && s.Counters["badFrames"] == 0
            );
            Assert.DoesNotContain("lost its memory", cluster.Node(node).Log, StringComparison.Ordinal);
            Assert.Empty((await cluster.StatusAsync(node)).Store!.SetAside);
        }
    }

    private static async Task StopAsync(ProcessCluster cluster, int node)
    {
        await cluster.Node(node).TerminateAsync();
        await cluster.Node(node).DisposeAsync();
    }

    private static async Task WholeAsync(ProcessCluster cluster)
    {
        for (var node = 0; node < 4; node++)
            await cluster.UntilAsync(node, s => s.Members.All(m => m is { Reachable: true, Voting: true }));
    }

    private static async Task GoOnAsync(CheckedLoad load)
    {
        var (before, end) = (load.Operations, DateTime.UtcNow.AddSeconds(60));
        while (load.Operations < before + 200)
        {
            Assert.True(DateTime.UtcNow < end, "no operation is done any more");
            await Task.Delay(20);
        }
    }

    private static async Task<string> EndAsync(ServerProcess node)
    {
        var end = DateTime.UtcNow.AddSeconds(60);
        while (node.IsRunning)
        {
            Assert.True(DateTime.UtcNow < end, $"An older program has opened the folder of a newer one:\n{node.Log}");
            await Task.Delay(20);
        }
        await node.KillAsync(); // all of its output is read then
        return node.Log;
    }
}

/// <summary>A test that needs a build of an older version: where there is none it is skipped, and says how to get one.</summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class OlderVersionFactAttribute : FactAttribute
{
    public OlderVersionFactAttribute() =>
        Skip = Dll is null
            ? "FIRECLOUD_OLDER names no folder with a build of an older version; scripts/upgrade.sh makes one and runs this test."
            : null;

    /// <summary>The older Firecloud.Host.dll; null where there is none.</summary>
    public static string? Dll { get; } = Find();

    private static string? Find()
    {
        var dll = Path.Combine(Environment.GetEnvironmentVariable("FIRECLOUD_OLDER") ?? "", "Firecloud.Host.dll");
        return Path.IsPathRooted(dll) && File.Exists(dll) ? dll : null;
    }
}
