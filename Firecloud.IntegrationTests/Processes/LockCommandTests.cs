using System.Diagnostics;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

public sealed class LockCommandTests
{
    [Fact]
    public async Task A_command_runs_alone_and_is_killed_before_anybody_else_can_have_the_lock()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        var held = await RunAsync(cluster, "lock", "job", "--", "sh", "-c", "echo $FIRECLOUD_LOCK_TOKEN; exit 7");
        Assert.True(held.ExitCode == 7, $"{held}");
        Assert.Matches("^\\w{58}\\s+$", held.Output);

        var lost = RunAsync(cluster, "lock", "job", "--lease", "3", "--", "sh", "-c", "echo begun > /dev/stderr; sleep 60");
        while (!lost.IsCompleted && (await cluster.GetAsync(0, "job")).Value is null)
            await Task.Delay(20);
        var late = await RunAsync(cluster, "lock", "job", "--wait", "0", "--", "true");
        Assert.Equal((1, "held: The lock is held by another client.\n"), (late.ExitCode, late.Errors));

        var clock = Stopwatch.StartNew();
        await cluster.CrashAsync(0);
        var ended = await lost;
        Assert.InRange(clock.Elapsed, TimeSpan.Zero, TimeSpan.FromSeconds(15));
        Assert.True(ended.ExitCode == 4, $"{ended}");
        Assert.Contains("lost: The lock was lost, and sh was killed.", ended.Errors, StringComparison.Ordinal);
    }

    private static Task<Finished> RunAsync(InProcessCluster cluster, params string[] arguments)
    {
        var info = Command.Host(arguments);
        info.Environment["FIRECLOUD_NODES"] = cluster.NameOf(0);
        return Command.RunAsync(info);
    }
}
