using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Doctor;

/// <summary>
/// Checks that <c>doctor --config</c> reports the problems that prevent a node from starting, and that the command modifies
/// nothing.
/// </summary>
[Trait("Category", "Extended")]
public sealed class StartupChecksTests : IDisposable
{
    private readonly WorkDirectory _work = new();

    public void Dispose() => _work.Dispose();

    [Fact]
    public async Task Doctor_reports_every_problem_that_prevents_startup()
    {
        using var occupied = new TcpListener(IPAddress.Loopback, 0);
        occupied.Start();
        var data = _work.CreateSubdirectory("data");
        await File.WriteAllTextAsync(Path.Combine(data, "notes.txt"), "");
        var run = await DoctorAsync(
            data,
            $"""
            firecloud.http.listen = "{occupied.LocalEndpoint}"
            firecloud.resp.listen = "192.0.2.1:6379"
            firecloud.security.tls.certificate = "{_work.Path}/missing.pem"
            firecloud.security.tls.key = "{_work.Path}/missing.key"
            akka.actor.default-dispatcher.type = "No.Such.Dispatcher"
            """
        );
        Assert.True(run.ExitCode == 1, $"{run}");
        Assert.All(
            [
                $"Cannot listen on TCP address {occupied.LocalEndpoint} (firecloud.http.listen)",
                "Cannot listen on TCP address 192.0.2.1:6379 (firecloud.resp.listen)",
                $"Cannot load firecloud.security.tls.certificate = {_work.Path}/missing.pem",
                "contains notes.txt but no store",
                "No.Such.Dispatcher",
            ],
            problem => Assert.Contains(problem, run.Output, StringComparison.Ordinal)
        );
    }

    [Fact]
    public async Task Doctor_reports_a_port_conflict_and_does_not_create_the_data_directory()
    {
        var port = FreePorts.Tcp(1)[0];
        var run = await DoctorAsync(
            Path.Combine(_work.Path, "parent", "data"),
            $"firecloud.http.listen = \"127.0.0.1:{port}\"\nfirecloud.resp.listen = \"127.0.0.1:{port}\""
        );
        Assert.False(Directory.Exists(Path.Combine(_work.Path, "parent")));
        Assert.Contains(
            $"Cannot listen on TCP address 127.0.0.1:{port} (firecloud.resp.listen)",
            run.Output,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task Doctor_checks_an_existing_store_without_changing_it()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], onDisk: true);
        var data = cluster.GetDataDirectory(0);
        Assert.Contains($"{data} is in use", (await DoctorAsync(data, "")).Output, StringComparison.Ordinal);
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var running = await DoctorAsync(data, $"firecloud.resp.listen = \"{listener.LocalEndpoint}\"", cluster.GetEndpoint(0));
        Assert.True(running.ExitCode == 0, $"{running}");
        Assert.StartsWith("The node is running", running.Output, StringComparison.Ordinal);
        Assert.Equal(Firecloud.Protocol.Model.ResultKind.Done, (await cluster.PutAsync(0, "key", "value")).Kind);
        await cluster.CrashAsync(0);

        var before = Snapshot();
        var runs = await Task.WhenAll(DoctorAsync(data, "firecloud.shards = 7"), DoctorAsync(data, ""));
        Assert.Contains("shards, but 7 are configured", runs[0].Output, StringComparison.Ordinal);
        // The doctor command may report a slow disk or a small kernel buffer on the test machine, so exit code 1 is allowed. The
        // test asserts only that no startup check failed.
        Assert.True(runs[1] is { ExitCode: 0 or 1, Errors: "" }, $"{runs[1]}");
        Assert.DoesNotContain("before you start the node", runs[1].Output, StringComparison.Ordinal);
        Assert.Equal(before, Snapshot());

        List<(string, DateTime, string)> Snapshot() =>
            [
                .. Directory
                    .GetFiles(data)
                    .Order(StringComparer.Ordinal)
                    .Select(f => (f, File.GetLastWriteTimeUtc(f), Convert.ToHexString(SHA256.HashData(File.ReadAllBytes(f))))),
            ];
    }

    private async Task<ProcessResult> DoctorAsync(string data, string settings, string? address = null)
    {
        address ??= $"127.0.0.1:{FreePorts.Udp(1)[0]}";
        var file = Path.Combine(_work.CreateUniqueSubdirectory("config"), "node.conf");
        await File.WriteAllTextAsync(
            file,
            $$"""
            firecloud { node = 0, members = ["{{address}}"], votes = [1], storage.data-dir = "{{data}}" }
            {{settings}}
            """
        );
        return await Command.RunAsync(Command.Host("doctor", "--config", file));
    }
}
