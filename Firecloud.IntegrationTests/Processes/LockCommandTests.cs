using System.Diagnostics;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

public sealed class LockCommandTests
{
    [Fact]
    public async Task Lock_runs_a_command_exclusively_and_kills_it_when_the_lock_is_lost()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        var completed = await RunAsync(cluster, "lock", "job", "--", "sh", "-c", "echo $FIRECLOUD_LOCK_TOKEN; exit 7");
        Assert.True(completed.ExitCode == 7, $"{completed}");
        Assert.Matches("^\\w{58}\\s+$", completed.Output);

        var holder = RunAsync(cluster, "lock", "job", "--lease", "3", "--", "sh", "-c", "echo begun > /dev/stderr; sleep 60");
        while (!holder.IsCompleted && (await cluster.GetAsync(0, "job")).Value is null)
            await Task.Delay(20);
        var contender = await RunAsync(cluster, "lock", "job", "--wait", "0", "--", "true");
        Assert.Equal((1, "held: The lock is held by another client.\n"), (contender.ExitCode, contender.Errors));

        var clock = Stopwatch.StartNew();
        await cluster.CrashAsync(0);
        var holderResult = await holder;
        Assert.InRange(clock.Elapsed, TimeSpan.Zero, TimeSpan.FromSeconds(15));
        Assert.True(holderResult.ExitCode == 4, $"{holderResult}");
        Assert.Contains("lost: The lock was lost, and sh was killed.", holderResult.Errors, StringComparison.Ordinal);
    }

    private static Task<ProcessResult> RunAsync(InProcessCluster cluster, params string[] arguments)
    {
        var info = Command.Host(arguments);
        info.Environment["FIRECLOUD_NODES"] = cluster.GetEndpoint(0);
        return Command.RunAsync(info);
    }
}
