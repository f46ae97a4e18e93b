using System.Net;
using System.Net.Sockets;
using Firecloud.IntegrationTests.Lab;
using Xunit;

namespace Firecloud.IntegrationTests.Doctor;

public sealed class DoctorCommandTests
{
    [Fact]
    public async Task A_port_in_use_and_a_folder_that_can_t_be_written_are_found_before_the_start()
    {
        using var taken = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var file = Path.GetTempFileName();
        try
        {
            var settings =
                $"node = 0, members = [\"{taken.Client.LocalEndPoint}\"], votes = [1], storage.data-dir = \"/proc/none\"";
            await File.WriteAllTextAsync(file, $"firecloud {{ {settings} }}");
            var found = await Command.RunAsync(Command.Host("doctor", "--config", file));
            Assert.Equal(1, found.ExitCode);
            Assert.Contains($"Cannot bind to UDP address {taken.Client.LocalEndPoint}", found.Output, StringComparison.Ordinal);
            Assert.Contains("ss -lunp", found.Output, StringComparison.Ordinal);
            Assert.Contains("Cannot write to the data directory /proc/none", found.Output, StringComparison.Ordinal);
        }
        finally
        {
            File.Delete(file);
        }
    }

    [LabFact]
    public async Task What_is_wrong_with_a_machine_is_found_before_the_start()
    {
        // This script runs the doctor as a user that does not own the data files, with an MTU that is too small and a configured
        // receive buffer that exceeds the kernel's limit.
        const string Foreign = """
            chown nobody "$1/data" && touch "$1/data/CURRENT" && ip link set lo mtu 1000
            exec setpriv --reuid nobody --regid nogroup --clear-groups dotnet "$0" doctor --config "$1/node.conf"
            """;
        var found = await OnMachineAsync(Foreign);
        Contains("The path MTU to 127.0.0.2:8808 is 1000 bytes");
        Contains("The kernel limits the UDP receive buffer to");
        Assert.Matches(@"does not have write access to \S+/data/CURRENT", found);
        Contains("chown -R nobody");

        // This script runs the doctor on a 64 MiB disk on which each fsync takes 50 ms.
        const string Slow = """
            mount -t tmpfs -o size=64m tmpfs "$1/data"
            strace -f -qqq -o /dev/null -e trace=fsync -e inject=fsync:delay_exit=50000 dotnet "$0" doctor --config "$1/node.conf"
            """;
        found = await OnMachineAsync(Slow);
        Contains("has only 64 MiB of free space");
        Assert.Matches("takes [5-9][0-9] ms per fsync", found);

        void Contains(string words) => Assert.Contains(words, found, StringComparison.Ordinal);
    }

    private static async Task<string> OnMachineAsync(string script)
    {
        var folder = Directory.CreateTempSubdirectory("firecloud-doctor-").FullName;
        try
        {
            Directory.CreateDirectory(Path.Combine(folder, "data"));
            await File.WriteAllTextAsync(
                Path.Combine(folder, "node.conf"),
                $$"""
                akka.remote.firecloud-udp.receive-buffer = 1 GiB
                firecloud {
                  node = 0
                  members = ["127.0.0.1:8808", "127.0.0.2:8808"]
                  votes = [2, 1]
                  storage.data-dir = "{{folder}}/data"
                }
                """
            );
            const string Machine = "chmod 755 \"$1\"\nip link set lo up\n";
            var run = await Command.RunAsync(
                Command.Program("unshare", "--net", "--mount", "bash", "-ec", Machine + script, Command.HostDll, folder)
            );
            return run.Output + run.Errors;
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }
    }

    [Fact]
    public async Task A_node_that_is_down_is_found_and_the_others_are_well()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        var found = await Command.RunAsync(Command.Host("doctor", "--node", cluster.NameOf(1), "--node", "127.0.0.1:1"));
        Assert.Equal(
            (1, "127.0.0.1:1  The node is not responding.\n  Check the end of the node's log, and start the node if it is not running.\n"),
            (found.ExitCode, found.Output)
        );
    }
}
