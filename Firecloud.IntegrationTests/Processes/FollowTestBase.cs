using System.Diagnostics;
using System.Text.Json.Nodes;
using Firecloud.IntegrationTests.Resp;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Runs <c>import --follow</c> against a real redis-server.</summary>
public abstract class FollowTestBase(ITestOutputHelper output) : IAsyncLifetime
{
    private protected const string Fill = "for i = ARGV[1], ARGV[2] do redis.call('SET', 'k:' .. i, redis.sha1hex(i)) end";

    private protected string SwitchFile => Path.Combine(Work.Path, "switch");

    private protected RealRedis Server { get; private set; } = null!;

    private protected RespTestClient Redis { get; private set; } = null!;

    private protected ServerProcess? Follower { get; set; }

    private protected string[] Nodes { get; set; } = [];

    private protected ITestOutputHelper Output => output;

    private WorkDirectory Work { get; set; } = null!;

    public async Task InitializeAsync()
    {
        Work = new WorkDirectory();
        Server = await RealRedis.StartAsync();
        Redis = await RespTestClient.ConnectAsync(Server.Port);
    }

    public async Task DisposeAsync()
    {
        if (Follower is not null)
            await Follower.DisposeAsync();
        await Redis.DisposeAsync();
        await Server.DisposeAsync();
        Work.Dispose();
    }

    // Sends 100 pipelines per second, as a user whose connection the tests do not cut.
    private protected async Task WriteAsync(Func<int, string[][]> createCommands, CancellationToken stop)
    {
        await using var client = await RespTestClient.ConnectAsync(Server.Port);
        await client.PipelineAsync(["ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all"], ["AUTH", "app", "secret"]);
        using var timer = new PeriodicTimer(TimeSpan.FromMilliseconds(10));
        for (var i = 0; await timer.WaitForNextTickAsync(CancellationToken.None) && !stop.IsCancellationRequested; i++)
            Assert.All(await client.PipelineAsync(createCommands(i)), response => Assert.DoesNotMatch("^-", response));
    }

    private protected async Task SendAsync(params string[] commands)
    {
        var responses = await Redis.PipelineAsync(Array.ConvertAll(commands, command => command.Split(' ')));
        Assert.All(responses, response => Assert.DoesNotMatch("^-", response));
    }

    private protected Task StartFollowerAsync(params string[] options)
    {
        Follower = ServerProcess.Start(CreateImport(["--follow", "--switch-file", SwitchFile, .. options]));
        return UntilPrintedAsync("\"following\"");
    }

    private protected Task UntilPrintedAsync(string text) =>
        UntilFollowerAsync(() => Follower!.Log.Contains(text, StringComparison.Ordinal));

    // Waits until the follower has copied further changes and has caught up.
    private protected Task UntilCopiedMoreAsync()
    {
        var before = (long?)GetStatus()["changes"] ?? 0;
        return UntilFollowerAsync(() =>
            GetStatus() is var now && (long?)now["changes"] > before + 1000 && (long?)now["lagMs"] < 1000
        );

        JsonNode GetStatus() => JsonNode.Parse(Follower!.LogTail.Split('\n')[^1])!;
    }

    private protected Task UntilFollowerAsync(Func<bool> condition) =>
        Polling.UntilAsync(
            () =>
            {
                Assert.True(Follower!.IsRunning, Follower.LogTail);
                return condition();
            },
            () => Follower!.LogTail,
            Polling.LongTimeout.TotalSeconds
        );

    private protected async Task SwitchAsync()
    {
        await File.WriteAllTextAsync(SwitchFile, "");
        await Follower!.WaitForExitAsync();
        output.WriteLine(Follower.LogTail);
        Assert.Equal(0, (await Follower.Exited).ExitCode);
        Assert.Contains("\"safeToSwitch\":true", Follower.LogTail, StringComparison.Ordinal);
    }

    private protected async Task<string> RunAsync(int exitCode, params string[] options)
    {
        var result = await Command.RunAsync(CreateImport(options), "switch\n", Polling.LongTimeout);
        Assert.True(result.ExitCode == exitCode, $"{result}");
        return result.Output;
    }

    private ProcessStartInfo CreateImport(string[] options) =>
        Command
            .Host(["import", $"redis://127.0.0.1:{Server.Port}", "--json", .. Nodes.Select(node => $"--node={node}"), .. options])
            .WithEnvironment([new("XDG_DATA_HOME", Work.Path)]);
}
