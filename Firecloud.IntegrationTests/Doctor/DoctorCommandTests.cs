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
            Assert.Contains($"UDP {taken.Client.LocalEndPoint} can't be used", found.Output, StringComparison.Ordinal);
            Assert.Contains("ss -lunp", found.Output, StringComparison.Ordinal);
            Assert.Contains("/proc/none can't be written", found.Output, StringComparison.Ordinal);
        }
        finally
        {
            File.Delete(file);
        }
    }

    [LabFact]
    public async Task What_is_wrong_with_a_machine_is_found_before_the_start()
    {
        // As another user than the folder's, where the kernel gives less and networks carry less than is wanted.
        const string Foreign = """
            chown nobody "$1/data" && touch "$1/data/CURRENT" && ip link set lo mtu 1000
            exec setpriv --reuid nobody --regid nogroup --clear-groups dotnet "$0" doctor --config "$1/node.conf"
            """;
        var found = await OnMachineAsync(Foreign);
        Contains("The network to 127.0.0.2:8808 takes packets of 1000 bytes");
        Contains("The kernel grants a receive buffer of");
        Contains("/data/CURRENT belongs to another user");
        Contains("chown -R nobody");

        // On a small disk whose syncs take 50 ms each.
        const string Slow = """
            mount -t tmpfs -o size=64m tmpfs "$1/data"
            strace -f -qqq -o /dev/null -e trace=fsync -e inject=fsync:delay_exit=50000 dotnet "$0" doctor --config "$1/node.conf"
            """;
        found = await OnMachineAsync(Slow);
        Contains("has 64 MiB left");
        Assert.Matches("takes [5-9][0-9] ms to sync a write", found);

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
            (1, "127.0.0.1:1  It does not answer.\n  Start it; look at the last lines of its log.\n"),
            (found.ExitCode, found.Output)
        );
    }
}
