using System.Net;
using System.Net.Sockets;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Doctor;

public sealed class DoctorCommandTests
{
    [Fact, Trait("Category", "Extended")]
    public async Task Doctor_reports_a_port_in_use_and_an_unwritable_data_directory()
    {
        using var occupied = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var file = Path.GetTempFileName();
        try
        {
            var settings =
                $"node = 0, members = [\"{occupied.Client.LocalEndPoint}\"], votes = [1], storage.data-dir = \"/proc/none\"";
            await File.WriteAllTextAsync(file, $"firecloud {{ {settings} }}");
            var report = await Command.RunAsync(Command.Host("doctor", "--config", file));
            Assert.Equal(1, report.ExitCode);
            Assert.Contains(
                $"Cannot bind to UDP address {occupied.Client.LocalEndPoint}",
                report.Output,
                StringComparison.Ordinal
            );
            Assert.Contains("ss -lunp", report.Output, StringComparison.Ordinal);
            Assert.Contains("Cannot write to the data directory /proc/none", report.Output, StringComparison.Ordinal);
        }
        finally
        {
            File.Delete(file);
        }
    }

    [Fact]
    public async Task Doctor_recognizes_a_running_node_that_has_no_store_on_disk()
    {
        using var work = new WorkDirectory();
        await using var cluster = await InProcessCluster.StartAsync([1]);
        var file = Path.Combine(work.Path, "node.conf");
        await File.WriteAllTextAsync(
            file,
            $"firecloud {{ node = 0, members = [\"{cluster.GetEndpoint(0)}\"], votes = [1], storage.kind = memory }}"
        );
        var report = await Command.RunAsync(Command.Host("doctor", "--config", file));
        Assert.StartsWith("The node is running", report.Output, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Doctor_recognizes_the_HTTP_port_of_a_waiting_spare()
    {
        using var work = new WorkDirectory();
        var text = $$"""
            firecloud.join { address = "127.0.0.1:{{FreePorts.Udp(1)[0]}}", seeds = ["127.0.0.1:1"] }
            firecloud { storage.kind = memory, http.listen = "127.0.0.1:{{FreePorts.Tcp(1)[0]}}" }
            """;
        var (file, config) = (Path.Combine(work.Path, "node.conf"), ConfigurationFactory.ParseString(text));
        await File.WriteAllTextAsync(file, text);
        var settings = NodeSettings.From(config);
        using var reloader = new SettingsReloader(config, settings, NoLogger.Instance, TimeProvider.System);
        await using var probes = await SpareProbeServer.StartAsync(settings, reloader);
        var report = await Command.RunAsync(Command.Host("doctor", "--config", file));
        Assert.StartsWith("The node is running", report.Output, StringComparison.Ordinal);
    }

    [ConditionalFact(Needs.NetworkNamespaces, Needs.Unshare, Needs.Strace)]
    [Trait("Category", "Extended")]
    public async Task Doctor_reports_problems_with_the_machine_setup()
    {
        // This script runs the doctor command with three problems: the user does not own the data files, the MTU is too small,
        // and the configured receive buffer exceeds the kernel's limit.
        const string WrongUserScript = """
            chown nobody "$1/data" && touch "$1/data/CURRENT" && ip link set lo mtu 1000
            exec setpriv --reuid nobody --regid nogroup --clear-groups dotnet "$0" doctor --config "$1/node.conf"
            """;
        var report = await RunInNamespaceAsync(WrongUserScript);
        AssertReported("The path MTU to 127.0.0.2:8808 is 1000 bytes");
        AssertReported("The kernel limits the UDP receive buffer to");
        Assert.Matches(@"does not have write access to \S+/data/CURRENT", report);
        AssertReported("chown -R nobody");

        // This script runs the doctor command on a 64 MiB disk where each fsync takes 50 ms.
        const string SlowDiskScript = """
            mount -t tmpfs -o size=64m tmpfs "$1/data"
            strace -f -qqq -o /dev/null -e trace=fsync -e inject=fsync:delay_exit=50000 dotnet "$0" doctor --config "$1/node.conf"
            """;
        report = await RunInNamespaceAsync(SlowDiskScript);
        AssertReported("has only 64 MiB of free space");
        Assert.Matches("takes [5-9][0-9] ms per fsync", report);

        void AssertReported(string expected) => Assert.Contains(expected, report, StringComparison.Ordinal);
    }

    private static async Task<string> RunInNamespaceAsync(string script)
    {
        var directory = Directory.CreateTempSubdirectory("firecloud-doctor-").FullName;
        try
        {
            Directory.CreateDirectory(Path.Combine(directory, "data"));
            await File.WriteAllTextAsync(
                Path.Combine(directory, "node.conf"),
                $$"""
                akka.remote.firecloud-udp.advanced.receive-buffer = 1 GiB
                firecloud {
                  node = 0
                  members = ["127.0.0.1:8808", "127.0.0.2:8808"]
                  votes = [2, 1]
                  storage.data-dir = "{{directory}}/data"
                }
                """
            );
            const string SetupScript = "chmod 755 \"$1\"\nip link set lo up\n";
            var run = await Command.RunAsync(
                Command.Program("unshare", "--net", "--mount", "bash", "-ec", SetupScript + script, Command.HostDll, directory)
            );
            return run.Output + run.Errors;
        }
        finally
        {
            Directory.Delete(directory, recursive: true);
        }
    }

    [Fact]
    public async Task Doctor_reports_only_the_unresponsive_node_when_the_others_are_healthy()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        var report = await Command.RunAsync(Command.Host("doctor", "--node", cluster.GetEndpoint(1), "--node", "127.0.0.1:1"));
        Assert.Equal(
            (
                1,
                "127.0.0.1:1  The node is not responding, and no member has this address.\n"
                    + "  If the node was replaced or removed, remove it from --node and FIRECLOUD_NODES.\n"
                    + "Last backup: none.\n"
            ),
            (report.ExitCode, report.Output)
        );
    }
}
