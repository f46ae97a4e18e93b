using System.Globalization;
using System.Text.RegularExpressions;
using Firecloud.Lab.PowerLoss;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Storage;

/// <summary>Simulates a simultaneous power loss on all nodes. See "Power loss" in docs/internals/testing.md.</summary>
[Trait("Category", "Extended")]
public sealed class PowerLossTests(ITestOutputHelper output)
{
    private static readonly string[] CrashPoints = Enum.GetNames<CrashPoint>();

    private static readonly string[] Damage =
    [
        "LostWrite",
        "LostCreateFile",
        "LostCreateDirectory",
        "LostRename",
        "LostDelete",
        "TornAppend",
        "TornLogOverwrite",
        "ReorderedSectors",
    ];

    [ConditionalFact(Needs.Gcc)]
    public async Task Cluster_loses_nothing_in_a_power_loss_at_each_crash_point() =>
        AssertPassed(await RunAsync(CrashPoints.Length, seed: 1), [.. CrashPoints, "TornLogOverwrite"], minCount: 1);

    [ConditionalFact(Needs.Gcc), Trait("Category", "Soak")]
    public async Task Cluster_loses_nothing_in_300_power_losses()
    {
        var seed = Environment.GetEnvironmentVariable("FIRECLOUD_POWER_LOSS_SEED");
        var run = await RunAsync(300, seed is null ? Random.Shared.Next() : int.Parse(seed, CultureInfo.InvariantCulture));
        AssertPassed(run, CrashPoints, minCount: 10);
        AssertPassed(run, Damage, minCount: 1);
        AssertPassed(run, ["AcknowledgedWrite"], minCount: 3000);
    }

    [ConditionalTheory(Needs.Gcc), Trait("Category", "Soak")]
    [InlineData("*.log"), InlineData("*.sst"), InlineData("*.blob"), InlineData("*/MANIFEST-*"), InlineData("*/synced.new")]
    [InlineData("*/store"), InlineData("*/node-?"), InlineData("*.partial"), InlineData("*/backups")]
    public async Task Simulation_detects_a_mutant_that_omits_one_kind_of_sync(string ignoredSyncs)
    {
        var run = await RunAsync(300, seed: 1, ignoredSyncs);
        Assert.True(run.ExitCode == PowerLossProgram.ExitViolation, run.ToString());
    }

    private static void AssertPassed(ProcessResult run, string[] events, int minCount)
    {
        Assert.True(run.ExitCode == 0, run.ToString());
        foreach (var name in events)
        {
            var match = Regex.Match(run.Output, $@"^{name} = (\d+)$", RegexOptions.Multiline);
            var count = match.Success ? int.Parse(match.Groups[1].Value, CultureInfo.InvariantCulture) : 0;
            Assert.True(count >= minCount, $"{name} occurred {count} times instead of at least {minCount}.");
        }
    }

    private async Task<ProcessResult> RunAsync(int losses, int seed, string ignoredSyncs = "")
    {
        output.WriteLine($"seed {seed}");
        using var directory = new WorkDirectory();
        var library = Path.Combine(directory.Path, "interposer.so");
        var source = Path.Combine(Command.Root, "testing/Firecloud.Lab/PowerLoss/interposer.c");
        var build = await Command.RunAsync(Command.Program("gcc", "-shared", "-fPIC", "-pthread", "-o", library, source));
        Assert.True(build.ExitCode == 0, build.ToString());
        var lab = Command.Dotnet(typeof(PowerLossProgram).Assembly.Location, "power-loss", $"{losses}", $"{seed}", ignoredSyncs);
        lab.Environment["LD_PRELOAD"] = library;
        // These settings reduce the CPU time that the .NET runtime itself uses.
        lab.Environment["DOTNET_TieredPGO"] = "0";
        lab.Environment["DOTNET_EnableWriteXorExecute"] = "0";
        lab.Environment["DOTNET_ThreadPool_UnfairSemaphoreSpinLimit"] = "0";
        var run = await Command.RunAsync(lab, maxDuration: TimeSpan.FromSeconds(180 + 5 * losses));
        output.WriteLine(run.ToString());
        return run;
    }
}
