using Akka.Configuration;
using Firecloud.Host.Commands.Node;
using Firecloud.Host.Settings;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Commands;

public sealed class LocalClusterTests
{
    [Fact]
    public void Local_cluster_has_the_default_addresses_of_the_scripts()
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

    [Theory]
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
