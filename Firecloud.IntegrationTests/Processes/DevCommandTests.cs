using System.Diagnostics;
using System.Net;
using Firecloud.Common.Runtime;
using Firecloud.Common.Settings;
using Firecloud.Host.Settings;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Runs <c>firecloud dev</c> without the Linux-specific code paths. These tests must also pass on macOS and Windows.
/// </summary>
[Trait("Category", "Extended")]
public sealed class DevCommandTests
{
    // The offset keeps the ports below those that FreePorts allocates.
    private readonly LocalCluster _cluster = new LocalCluster(Random.Shared.Next(150)).FindAlternative()!;

    [Fact]
    public async Task Dev_serves_from_memory_reports_port_conflicts_and_stops_on_a_signal()
    {
        await using var dev = ServerProcess.Start(Dev());
        await WaitUntilReadyAsync(dev);
        Assert.Contains("discarded at exit", dev.Log, StringComparison.Ordinal);
        await RunAsync("put", "greeting", "hello");
        await using var redis = await RespTestClient.ConnectAsync(RespPort(3));
        Assert.Equal("\"hello\"", await redis.ExecuteAsync("EVAL", "return redis.call('GET', KEYS[1])", "1", "greeting"));

        var second = await Command.RunAsync(Dev());
        Assert.Equal(5, second.ExitCode);
        Assert.Matches($@"(?s)UDP {_cluster.Members[0]}.*TCP {_cluster.HttpAddresses[3]}.*--port-offset \d+", second.Errors);

        // Verify that the Linux-specific code is disabled: only that code opens timerfd descriptors.
        if (OperatingSystem.IsLinux())
        {
            var files = await Command.RunAsync(Command.Program("ls", "-l", $"/proc/{dev.Id}/fd"));
            Assert.DoesNotContain("timerfd", files.Output, StringComparison.Ordinal);
        }
        // Skip this step on Windows, which can send Ctrl-C only to all processes of a console, including the test runner.
        if (!OperatingSystem.IsWindows())
            Assert.Equal(0, (await dev.TerminateAsync()).ExitCode);
    }

    [Fact]
    public async Task Dev_command_serves_requests_with_a_single_node()
    {
        await using var dev = ServerProcess.Start(Dev("--nodes", "1"));
        await WaitUntilReadyAsync(dev);
        await RunAsync("put", "greeting", "hello");
        Assert.DoesNotContain(_cluster.Members[1], dev.Log, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Dev_keeps_its_data_across_a_kill_and_supports_encryption_and_backups()
    {
        using var pki = new TestPki();
        using var directory = new WorkDirectory();
        var (secret, backup) = (pki.Write("secret", Secrets.Generate()), Path.Combine(directory.Path, "dev.backup"));
        var settings = $"""
            {pki.GetSettings(pki.IssueServer())}
            firecloud.security.secrets = [{Hocon.Quote($"file:{secret}")}]
            firecloud.security.anonymous-access = write
            firecloud.advanced.storage.write-buffer = 4 MiB
            """;
        var config = pki.Write("dev.conf", settings.ReplaceLineEndings("\r\n"));
        var command = Dev("--config", config, "--data", Path.Combine(directory.Path, @"café data\new"));
        // Create a named pipe called librocksdb.so, which would block a node that loaded RocksDB from its working directory.
        command.WorkingDirectory = directory.Path;
        if (OperatingSystem.IsLinux())
            Assert.Equal(0, (await Command.RunAsync(Command.Program("mkfifo", $"{directory.Path}/librocksdb.so"))).ExitCode);
        var value = new string('v', 200_000);
        await using (var killed = ServerProcess.Start(command))
        {
            await WaitUntilReadyAsync(killed);
            await using var writer = await pki.ConnectAsync(RespPort(0));
            await writer.ExecuteAsync("SET", "large", value);
        }

        await using var dev = ServerProcess.Start(command);
        await WaitUntilReadyAsync(dev);
        await RunAsync("backup", backup, "--secret-file", secret);
        await using var redis = await pki.ConnectAsync(RespPort(2));
        Assert.Equal($"\"{value}\"", await redis.ExecuteAsync("GETDEL", "large"));
        await RunAsync("restore", backup, "--overwrite", "--secret-file", secret);
        Assert.Equal($"\"{value}\"", await redis.ExecuteAsync("GET", "large"));
        using var http = pki.CreateHttpClient();
        Assert.NotEmpty(await http.GetStringAsync(new Uri($"https://{_cluster.HttpAddresses[1]}/metrics")));
    }

    private static ProcessStartInfo Portable(string[] arguments) =>
        Command.Host(arguments).WithEnvironment([new(Platform.PortableVariable, "1")]);

    private static async Task WaitUntilReadyAsync(ServerProcess dev)
    {
        await Polling.UntilAsync(
            () => !dev.IsRunning || dev.Log.Contains("Ctrl-C", StringComparison.Ordinal),
            "The cluster did not start."
        );
        Assert.True(dev.IsRunning, dev.Log);
    }

    private ProcessStartInfo Dev(params string[] options) =>
        Portable(["dev", "--port-offset", $"{_cluster.PortOffset}", .. options]);

    private int RespPort(int node) => IPEndPoint.Parse(_cluster.RespAddresses[node]).Port;

    private async Task RunAsync(params string[] arguments)
    {
        var result = await Command.RunAsync(Portable([.. arguments, "--node", _cluster.Members[0]]));
        Assert.True(result.ExitCode == 0, $"{result}");
    }
}
