using Firecloud.Lab;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>
/// Runs two fault-injection scenarios at half length. Together they cover relaying, a partition, a kill and a restart.
/// </summary>
[Collection("Exclusive")]
public sealed class ShortLabTests(ITestOutputHelper output) : LabTests(output, timeScale: 0.5);

/// <summary>Runs four fault-injection scenarios at full length.</summary>
[Collection("Exclusive"), Trait("Category", "Soak")]
public sealed class FullLabTests(ITestOutputHelper output) : LabTests(output, timeScale: 1)
{
    [LabFact]
    public Task Master_killed() => RunAsync("kill-master", served: "abc", mayBeUnknown: 1);

    [LabFact]
    public Task Two_and_two() => RunAsync("split", served: "Ma");
}

/// <summary>Runs node processes in separate network namespaces through fault scenarios and checks their availability.</summary>
public abstract class LabTests(ITestOutputHelper output, double timeScale)
{
    // If the test machine pauses for this long or longer, errors and availability gaps cannot be attributed to the nodes.
    private const double QuietMs = 100;

    [LabFact]
    public Task Chain_with_the_master_at_its_end() => RunAsync("chain-end", served: "Mabc");

    [LabFact]
    public async Task Watchers_miss_nothing_under_a_cut_a_kill_and_a_moved_master() =>
        Assert.True((await PlayAsync("watch")).Watched > 0);

    [LabFact]
    public async Task What_a_run_that_was_killed_left_is_removed_by_the_next_one()
    {
        // Simulate a killed run, which leaves its directory, network devices and processes behind but releases its lock.
        var slot = await LabSlot.TakeAsync();
        Directory.CreateDirectory(slot.Folder);
        await RunIpAsync("netns", "add", slot.Namespace(0));
        await RunIpAsync("link", "add", slot.Bridge, "type", "bridge");
        await RunIpAsync("link", "add", slot.Link(0), "type", "veth", "peer", "name", "eth0", "netns", slot.Namespace(0));
        await using var sleeper = ServerProcess.Start(Command.Program("ip", "netns", "exec", slot.Namespace(0), "sleep", "1000"));
        slot.Release();
        await LabSlot.CleanAllAsync();
        Assert.False(Directory.Exists(slot.Folder));
        Assert.False(Directory.Exists($"/sys/class/net/{slot.Bridge}"));
        Assert.DoesNotContain(
            slot.Namespace(0),
            (await Command.RunAsync(Command.Program("ip", "netns", "list"))).Output.Split('\n', ' ')
        );
        await sleeper.KillAsync(); // Returns immediately if the cleanup has already killed the process.
    }

    private static async Task RunIpAsync(params string[] arguments) =>
        Assert.Equal(0, (await Command.RunAsync(Command.Program("ip", arguments))).ExitCode);

    // mayBeUnknown is the number of unknown outcomes allowed per client. Such outcomes come from writes that were in flight when
    // their shard owner was killed. A later write to the key may evict the first attempt's deduplication entry before the retry
    // checks for it, and the outcome is then correctly unknown. See the deduplication watermark rule in docs/protocol.md.
    protected async Task RunAsync(string name, string served, int mayBeUnknown = 0)
    {
        var result = await PlayAsync(name);
        Assert.Equal(served, result.AlwaysServed);
        Assert.All(result.Clients, c => Assert.True(c.Done > 0, $"Client {c.Client} completed no operation."));
        if (result.StallMs >= QuietMs)
            return;
        Assert.All(result.Clients, c =>
            Assert.Equal("", ClientResult.Line(c.Unexpected.Where(e => !IsUnknown(e.Key)).ToDictionary()))
        );
        Assert.All(result.Clients, c =>
            Assert.InRange(c.Unexpected.Where(e => IsUnknown(e.Key)).Sum(e => e.Value), 0, mayBeUnknown)
        );
    }

    private static bool IsUnknown(string error) => error.Equals("unknown", StringComparison.OrdinalIgnoreCase);

    private async Task<ScenarioResult> PlayAsync(string name)
    {
        var seed = Random.Shared.Next();
        output.WriteLine($"seed {seed}");
        var scenario = ScenarioFile.All().Single(s => s.Name == name);
        var result = await new ScenarioRunner("firecloud", 4, folder: null) { Patience = TimeSpan.FromSeconds(15) }.RunAsync(
            scenario.Lasting((long)(scenario.EndMs * timeScale)),
            seed,
            CancellationToken.None
        );
        output.WriteLine(LabTables.Of([result]));
        foreach (var missed in result.Missed)
            output.WriteLine($"missed: {missed}");
        Assert.Empty(result.Failures);
        return result;
    }
}
