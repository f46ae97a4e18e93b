using System.Text;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

[Trait("Category", "Extended")]
public sealed class LockCommandTests
{
    [Fact]
    public async Task Lock_runs_a_command_exclusively_and_kills_it_when_the_lock_is_lost()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        var completed = await RunAsync(cluster, "lock", "job", "--", "sh", "-c", "echo $FIRECLOUD_LOCK_TOKEN; exit 7");
        Assert.True(completed.ExitCode == 7, $"{completed}");
        Assert.Matches("^\\w{58}\\s+$", completed.Output);

        // The sleep outlasts the test's timeout and keeps the holder's output open, so the test fails unless sleep is killed.
        var holder = RunAsync(cluster, "lock", "job", "--lease", "3", "--", "sh", "-c", "echo begun > /dev/stderr; sleep 600");
        var key = Encoding.UTF8.GetString(LockNames.ToKey("job"u8));
        await Polling.UntilAsync(async () => holder.IsCompleted || (await cluster.GetAsync(0, key)).Value is not null);
        var contender = await RunAsync(cluster, "lock", "job", "--wait", "0", "--", "true");
        Assert.Equal((1, "held: The lock is held by another client.\n"), (contender.ExitCode, contender.Errors));

        await cluster.CrashAsync(0);
        var holderResult = await holder.WaitAsync(Polling.Timeout);
        Assert.True(holderResult.ExitCode == 4, $"{holderResult}");
        Assert.Contains("lost: The lock was lost, and sh was killed.", holderResult.Errors, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Holder_command_prints_the_lock_holder_and_unlock_command_breaks_the_lock()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var redis = await cluster.ConnectAsync();
        Assert.Equal(0, (await RunAsync(cluster, "put", "job", "data", "--ttl", "900")).ExitCode);
        Assert.Matches(@"\b[6-9]\d\d$", await redis.ExecuteAsync("TTL", "job"));
        await redis.ExecuteAsync("FIRECLOUD.LOCK", "job", "me", "600000");
        await redis.ExecuteAsync("FIRECLOUD.LOCK", "other", "me", "600000");
        (string Command, int ExitCode, string Output)[] steps =
        [
            ("locks", 0, "job\tme\n"),
            ("holder", 0, "me\n"),
            ("unlock", 0, "me\n"),
            ("holder", 1, "(absent)\n"),
            ("unlock", 1, "(absent)\n"),
        ];
        foreach (var step in steps)
        {
            var result = await RunAsync(cluster, step.Command, "job");
            Assert.Equal(step, (step.Command, result.ExitCode, result.Output));
        }
        Assert.Equal("\"data\"", await redis.ExecuteAsync("GET", "job"));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Locks_and_unlock_commands_use_the_selected_database()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var redis = await cluster.ConnectAsync();
        await redis.ExecuteAsync("FIRECLOUD.LOCK", "job", "zero", "600000");
        await redis.ExecuteAsync("SELECT", "3");
        await redis.ExecuteAsync("FIRECLOUD.LOCK", "job", "three", "600000");

        Assert.Equal("job\tzero\n", (await RunAsync(cluster, "locks")).Output);
        Assert.Equal("job\tthree\n", (await RunAsync(cluster, "locks", "--database", "3")).Output);
        Assert.Equal("three\n", (await RunAsync(cluster, "unlock", "job", "--database", "3")).Output);
    }

    private static Task<ProcessResult> RunAsync(InProcessCluster cluster, params string[] arguments)
    {
        var info = Command.Host(arguments);
        info.Environment["FIRECLOUD_NODES"] = cluster.GetEndpoint(0);
        return Command.RunAsync(info);
    }
}
