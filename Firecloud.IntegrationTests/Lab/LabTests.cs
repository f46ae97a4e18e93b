using Firecloud.Lab.Faults;
using Firecloud.Lab.Report;
using Firecloud.Lab.Runs;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>
/// Runs two fault-injection scenarios at half their normal duration. Together they cover message relaying, a partition, a process
/// kill and a restart.
/// </summary>
[Collection("Exclusive")]
[Trait("Category", "Extended")]
public sealed class ShortLabTests(ITestOutputHelper output) : LabTests(output, timeScale: 0.5);

/// <summary>Runs several fault-injection scenarios for their full duration.</summary>
[Collection("Exclusive"), Trait("Category", "Soak")]
public sealed class FullLabTests(ITestOutputHelper output) : LabTests(output, timeScale: 1)
{
    [ConditionalFact(Needs.NetworkNamespaces)]
    public Task Remaining_nodes_keep_serving_when_the_master_is_killed() =>
        AssertAvailabilityAsync("kill-master", served: "abc", mayBeUnknown: 1);

    [ConditionalFact(Needs.NetworkNamespaces)]
    public Task Partition_with_the_master_keeps_serving_when_the_cluster_splits_in_half() =>
        AssertAvailabilityAsync("split", served: "Ma");
}

/// <summary>
/// Runs fault scenarios against node processes in separate network namespaces, and checks the availability of the nodes.
/// </summary>
public abstract class LabTests(ITestOutputHelper output, double timeScale)
{
    // If the test machine pauses for this long or longer, errors and availability gaps cannot be attributed to the nodes.
    private const double MaxMachinePauseMs = 100;

    [ConditionalFact(Needs.NetworkNamespaces)]
    public Task All_nodes_keep_serving_in_a_chain_topology_with_the_master_at_one_end() =>
        AssertAvailabilityAsync("chain-end", served: "Mabc");

    [ConditionalFact(Needs.NetworkNamespaces)]
    public async Task Watchers_receive_every_change_during_a_sequence_of_faults() =>
        Assert.True((await RunScenarioAsync("watch")).WatchEvents > 0);

    [ConditionalTheory(Needs.NetworkNamespaces)]
    [InlineData("late-after-pause"), InlineData("late-after-partition")]
    public async Task Abandoned_write_does_not_take_effect_when_the_master_returns(string scenario) =>
        Assert.True((await RunScenarioAsync(scenario)).AbandonedWrites > 0);

    [ConditionalFact(Needs.NetworkNamespaces)]
    public async Task Cleanup_removes_the_processes_and_network_devices_left_by_a_killed_test_run()
    {
        // Simulate a test run that was killed. Its lock is released, but its directory, network devices and processes remain.
        var slot = await LabSlot.AcquireAsync();
        Directory.CreateDirectory(slot.WorkDirectory);
        await RunIpAsync("netns", "add", slot.Namespace(0));
        await RunIpAsync("link", "add", slot.Bridge, "type", "bridge");
        await RunIpAsync("link", "add", slot.Link(0), "type", "veth", "peer", "name", "eth0", "netns", slot.Namespace(0));
        await using var sleeper = ServerProcess.Start(Command.Program("ip", "netns", "exec", slot.Namespace(0), "sleep", "1000"));
        slot.Release();
        await LabSlot.CleanAllAsync();
        Assert.False(Directory.Exists(slot.WorkDirectory));
        Assert.False(Directory.Exists($"/sys/class/net/{slot.Bridge}"));
        Assert.DoesNotContain(
            slot.Namespace(0),
            (await Command.RunAsync(Command.Program("ip", "netns", "list"))).Output.Split('\n', ' ')
        );
        await sleeper.KillAsync(); // Returns immediately if the cleanup has already killed the process.
    }

    private static async Task RunIpAsync(params string[] arguments) =>
        Assert.Equal(0, (await Command.RunAsync(Command.Program("ip", arguments))).ExitCode);

    // mayBeUnknown is the number of unknown outcomes allowed per client. An unknown outcome can occur when the shard owner is
    // killed during a write. If later writes to the key evict that write's deduplication entry, the retry cannot determine
    // whether the first attempt was applied. See at-most-once execution in docs/internals/protocol.md.
    protected async Task AssertAvailabilityAsync(string name, string served, int mayBeUnknown = 0)
    {
        var result = await RunScenarioAsync(name);
        Assert.Equal(served, result.AlwaysServed);
        Assert.All(result.Clients, c => Assert.True(c.Done > 0, $"Client {c.Client} completed no operation."));
        if (result.StallMs >= MaxMachinePauseMs)
            return;
        Assert.All(result.Clients, c =>
            Assert.Equal("", ClientResult.FormatErrors(c.Unexpected.Where(e => !IsUnknown(e.Key)).ToDictionary()))
        );
        Assert.All(result.Clients, c =>
            Assert.InRange(c.Unexpected.Where(e => IsUnknown(e.Key)).Sum(e => e.Value), 0, mayBeUnknown)
        );
    }

    private static bool IsUnknown(string error) => error.Equals("unknown", StringComparison.OrdinalIgnoreCase);

    private async Task<ScenarioResult> RunScenarioAsync(string name)
    {
        var seed = Random.Shared.Next();
        output.WriteLine($"seed {seed}");
        var scenario = ScenarioFile.LoadAll().Single(s => s.Name == name);
        var result = await new ScenarioRunner("firecloud", 4, outputDirectory: null)
        {
            OperationTimeout = TimeSpan.FromSeconds(15),
        }.RunAsync(scenario.WithDuration((long)(scenario.EndMs * timeScale)), seed, CancellationToken.None);
        output.WriteLine(LabTables.FormatRun([result]));
        foreach (var missed in result.MissedTargets)
            output.WriteLine($"missed: {missed}");
        foreach (var failure in result.Failures)
            output.WriteLine($"failed: {failure}");
        Assert.Empty(result.Failures);
        return result;
    }
}
