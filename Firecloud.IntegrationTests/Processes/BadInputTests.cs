using System.Net;
using System.Net.Sockets;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Checks that invalid settings and arguments are rejected. Each error message must state the invalid value and how to correct
/// it.
/// </summary>
public sealed class BadInputTests
{
    private const string Members = """members = ["a:1", "b:2", "c:3", "d:4"]""";

    [Theory]
    [InlineData(
        $"node = 0, {Members}, storge.kind = memory",
        "firecloud.storge.kind is not a Firecloud setting",
        "firecloud.storage.kind"
    )]
    [InlineData(
        $"node = 0, {Members}, votes = [0, 0, 0, 0]",
        "firecloud.votes = [0, 0, 0, 0]",
        "Give at least one member a vote"
    )]
    [InlineData($"node = 0, {Members}, votes = [2, 1, 1]", "firecloud.votes = [2, 1, 1]", "4 members but 3 vote counts")]
    [InlineData($"node = 0, {Members}, votes = [101, 1, 1, 1]", "A member has 101 votes", "must be between 0 and 100")]
    [InlineData(
        """node = 0, members = ["a:1", "b:2", "a:1", "d:4"]""",
        "firecloud.members = \"a:1\"",
        "Each member must have a unique address"
    )]
    [InlineData("""node = 0, members = ["a:1", "b", "c:3", "d:4"]""", "'b' is not a valid address", "Use the form host:port")]
    [InlineData("""node = 0, members = ["a:1", "b:65536", "c:3", "d:4"]""", "'b:65536' has an invalid port", "1 to 65535")]
    [InlineData($"node = 4, {Members}", "firecloud.node = 4", "the allowed range is 0 to 3")]
    [InlineData($"{Members}", "firecloud.node = -1: not set", "0 to 3")]
    [InlineData(
        $"node = 0, {Members}, limits.value = 9 MiB",
        "firecloud.limits.value = 9437184 B",
        "The allowed range is 1 B to 8388608 B"
    )]
    [InlineData($"node = 0, {Members}, request-timeout = soon", "firecloud.request-timeout = soon", "10 ms to 600000 ms")]
    public async Task Node_exits_with_code_2_and_explains_an_invalid_setting(string settings, string value, string remedy)
    {
        var file = Path.GetTempFileName();
        try
        {
            await File.WriteAllTextAsync(file, $"firecloud {{ {settings} }}");
            AssertFailure(2, value, remedy, await Command.RunAsync(Command.Host("--config", file)));
        }
        finally
        {
            File.Delete(file);
        }
    }

    [Theory]
    [InlineData("FIRECLOUD__LIMITS__VALUE", "4", "firecloud.limits.value = 4: the unit is missing")]
    [InlineData("FIRECLOUD_DATA_DIR", "/data", "Rename it to FIRECLOUD__STORAGE__DATA_DIR")]
    public async Task Config_exits_with_code_2_if_a_node_would_refuse_the_settings(string name, string value, string error)
    {
        var run = await Command.RunAsync(Command.Host("config", "0", "127.0.0.1:1").WithEnvironment([new(name, value)]));
        Assert.Equal(2, run.ExitCode);
        Assert.Contains(error, run.Errors, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("", "Specify the node configuration", "--help")]
    [InlineData("--config nowhere.conf", "nowhere.conf does not exist", "Specify the path of a HOCON file")]
    [InlineData("serve --config nowhere.conf", "nowhere.conf does not exist", "Specify the path of a HOCON file")]
    [InlineData("2 a:1 b:2", "INDEX 2 is out of range", "less than the number of addresses (2)")]
    [InlineData("0 a:1 b", "'b' is not a valid address", "Use the form host:port")]
    [InlineData("frobnicate key", "Unknown command 'frobnicate'", "--help")]
    [InlineData("get key --node nonsense", "'nonsense' is not a valid address", "Use the form host:port")]
    [InlineData("get key --timeout 5", "--timeout 5", "Specify 10ms to 10m")]
    [InlineData("cas key value", "Specify exactly one of", "--absent")]
    public async Task Command_exits_with_code_2_and_explains_an_invalid_argument(string arguments, string value, string remedy)
    {
        var split = arguments.Split(' ', StringSplitOptions.RemoveEmptyEntries);
        AssertFailure(2, value, remedy, await Command.RunAsync(Command.Host(split)));
    }

    [Fact]
    public async Task Node_exits_with_code_5_when_its_UDP_port_is_in_use()
    {
        using var occupied = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var address = occupied.Client.LocalEndPoint!.ToString()!;
        AssertFailure(
            5,
            $"UDP address {address} is already in use",
            "configure another port",
            await Command.RunAsync(Command.Host("0", address))
        );
    }

    [Fact]
    public async Task Node_exits_with_code_5_when_the_heap_limit_is_too_low()
    {
        var info = Command.Host("0", "127.0.0.1:1");
        // 144 MiB, the heap limit that .NET sets in a 192 MiB container.
        info.Environment["DOTNET_GCHeapHardLimit"] = "0x9000000";
        AssertFailure(5, "the heap is limited to 144 MiB", "A node requires 256 MiB", await Command.RunAsync(info));
    }

    [Fact]
    public async Task Node_exits_with_code_5_when_the_Redis_listen_address_is_not_local()
    {
        var file = Path.GetTempFileName();
        try
        {
            var port = FreePorts.Udp(1)[0];
            await File.WriteAllTextAsync(
                file,
                $"firecloud {{ node = 0, members = [\"127.0.0.1:{port}\"], votes = [1], storage.kind = memory, resp.listen = \"192.0.2.1:7379\" }}"
            );
            AssertFailure(
                5,
                "Cannot listen on TCP 192.0.2.1:7379",
                "firecloud.resp.listen",
                await Command.RunAsync(Command.Host("--config", file))
            );
        }
        finally
        {
            File.Delete(file);
        }
    }

    [Fact]
    public async Task Client_command_exits_with_code_3_when_no_node_responds()
    {
        var run = await Command.RunAsync(Command.Host("--node", "127.0.0.1:1", "--timeout", "0.3s", "get", "key"));
        AssertFailure(3, "None of the nodes 127.0.0.1:1 responded within 300 ms", "Check that the nodes are running", run);
    }

    private static void AssertFailure(int exitCode, string value, string remedy, ProcessResult finished)
    {
        Assert.True(finished.ExitCode == exitCode, $"{finished}");
        Assert.Contains(value, finished.Errors, StringComparison.Ordinal);
        Assert.Contains(remedy, finished.Errors, StringComparison.Ordinal);
    }
}
