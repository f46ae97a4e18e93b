using System.Net;
using System.Net.Sockets;
using Akka.Configuration;
using Firecloud.Host.Commands.Node;
using Firecloud.Host.Settings;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Commands;

public sealed class LocalClusterTests
{
    [Fact]
    public void LocalCluster_uses_the_same_default_addresses_as_the_shell_scripts()
    {
        var (cluster, script) = (new LocalCluster(), File.ReadAllText(Path.Combine(Command.Root, "scripts", "config.sh")));
        Assert.Contains($"SERVERS:-{string.Join(' ', cluster.Members)}}}", script, StringComparison.Ordinal);
        Assert.Contains($"RESP_PORTS:-{GetPorts(cluster.RespAddresses)}}}", script, StringComparison.Ordinal);
        Assert.Contains($"HTTP_PORTS:-{GetPorts(cluster.HttpAddresses)}}}", script, StringComparison.Ordinal);

        static string GetPorts(string[] addresses) =>
            string.Join(' ', addresses).Replace("127.0.0.1:", "", StringComparison.Ordinal);
    }

    [Fact]
    public void Dev_command_disables_the_signal_handlers_of_Akka() =>
        Assert.All(DevCommand.BuildConfigs(new LocalCluster(), null, null), config =>
            Assert.False(config.GetBoolean("akka.coordinated-shutdown.run-by-clr-shutdown-hook", true))
        );

    [Fact]
    public void Dev_command_rejects_a_data_directory_created_with_a_different_node_count()
    {
        using var directory = new WorkDirectory();
        Directory.CreateDirectory(Path.Combine(directory.Path, "node-0"));
        Assert.Single(DevCommand.BuildConfigs(new LocalCluster(nodeCount: 1), directory.Path, null));
        Assert.Throws<ConfigurationException>(() => DevCommand.BuildConfigs(new LocalCluster(), directory.Path, null));
    }

    [Fact]
    public void Port_is_free_although_a_connection_of_the_stopped_cluster_is_still_closing()
    {
        // The socket never listens, because a child process of another test could briefly inherit a listener.
        using var previous = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        using var peer = new TcpListener(IPAddress.Loopback, 0);
        peer.Start();
        previous.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        previous.Connect(peer.LocalEndpoint);
        var address = $"{previous.LocalEndPoint}";
        previous.Close();

        Assert.True(LocalCluster.CanBind(address, SocketType.Stream));
        Assert.False(LocalCluster.CanBind($"{peer.LocalEndpoint}", SocketType.Stream));
    }

    [Theory]
    [InlineData("akka.remote.firecloud-udp.hostname", "192.0.2.1")]
    [InlineData("firecloud.resp.listen", "*:7379")]
    [InlineData("firecloud.storage.data-dir", "data")]
    public void Dev_command_rejects_a_file_that_sets_an_address_or_the_storage(string setting, string value)
    {
        using var directory = new WorkDirectory();
        var file = Path.Combine(directory.Path, "dev.conf");
        File.WriteAllText(file, $"{setting} = \"{value}\"");
        var error = Assert.Throws<ConfigurationException>(() => DevCommand.BuildConfigs(new LocalCluster(), null, file));
        Assert.Contains($"{setting} cannot be set", error.Message, StringComparison.Ordinal);
    }
}
