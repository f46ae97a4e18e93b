using System.Net.Sockets;
using System.Text;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Tests running a node as a systemd service.</summary>
public sealed class SystemdServiceTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-service-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public async Task Node_sends_ready_and_watchdog_notifications_to_systemd()
    {
        using var systemd = new Socket(AddressFamily.Unix, SocketType.Dgram, ProtocolType.Unspecified);
        systemd.Bind(new UnixDomainSocketEndPoint(Path.Combine(_directory, "notify")));
        var info = Command.Host("0", $"127.0.0.1:{FreePorts.Udp(1)[0]}", "--memory");
        info.Environment["NOTIFY_SOCKET"] = Path.Combine(_directory, "notify");
        info.Environment["WATCHDOG_USEC"] = "300000";
        await using var node = ServerProcess.Start(info);
        var buffer = new byte[100];
        foreach (var expected in new[] { "READY=1", "WATCHDOG=1", "WATCHDOG=1" })
        {
            var length = await systemd.ReceiveAsync(buffer).WaitAsync(TimeSpan.FromSeconds(30));
            Assert.Equal(expected, Encoding.ASCII.GetString(buffer, 0, length));
        }
    }

    [ConditionalFact(Needs.Systemd)]
    public async Task Unit_files_pass_systemd_analyze_verify()
    {
        foreach (var unit in Directory.GetFiles(Path.Combine(Command.Root, "deploy"), "firecloud*"))
        {
            var text = await File.ReadAllTextAsync(unit);
            await File.WriteAllTextAsync(
                Path.Combine(_directory, Path.GetFileName(unit)),
                text.Replace("/opt/firecloud/firecloud", "/bin/true", StringComparison.Ordinal)
                    .Replace("/bin/kill", "/bin/true", StringComparison.Ordinal)
            );
        }
        var run = await Command.RunAsync(
            Command.Program("systemd-analyze", ["verify", "--man=no", .. Directory.GetFiles(_directory)])
        );
        Assert.True(run is { ExitCode: 0, Errors: "" }, $"{run}");
    }

    [ConditionalFact(Needs.Systemd)]
    public async Task Service_runs_as_its_own_user_in_a_sandbox()
    {
        var file = Path.Combine(Command.Root, "deploy", "firecloud.service");
        Assert.Contains("User=firecloud", await File.ReadAllLinesAsync(file));
        // The exposure level ranges from 0 to 100, and the command fails above the threshold.
        var run = await Command.RunAsync(Command.Program("systemd-analyze", "security", "--offline=yes", "--threshold=20", file));
        Assert.True(run.ExitCode == 0, $"{run}");
    }
}
