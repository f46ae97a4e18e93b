using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Tests a node whose advertised address does not belong to its machine.</summary>
public sealed class BindAddressTests
{
    private readonly Dictionary<string, string> _settings = new()
    {
        ["FIRECLOUD__NODE"] = "0",
        ["FIRECLOUD__MEMBERS"] = $"192.0.2.1:{FreePorts.Udp(1)[0]}",
        ["FIRECLOUD__VOTES"] = "1",
        ["FIRECLOUD__STORAGE__KIND"] = "memory",
        ["FIRECLOUD__SECURITY__ALLOW_INSECURE"] = "on",
    };

    [Fact]
    public async Task Failed_start_ends_with_its_cause()
    {
        // Both streams share one pipe, as in a terminal, because two pipes would be read in any order.
        var command = Command.Program("sh", "-c", "exec dotnet \"$0\" serve 2>&1", Command.HostDll);
        await using var node = ServerProcess.Start(command.WithEnvironment(_settings));

        await node.WaitForExitAsync();

        Assert.Matches("failed to start: Cannot bind UDP address 192.0.2.1.*bind-hostname", node.Log.Split('\n')[^1]);
        Assert.DoesNotContain("disposed", node.Log, StringComparison.OrdinalIgnoreCase);
    }

    [Theory]
    [InlineData("127.0.0.1", "0")]
    [InlineData("*", "1")]
    public async Task Node_listens_on_its_bind_address_with_or_without_IPv6(string host, string disablesIpv6)
    {
        var port = FreePorts.Tcp(1)[0];
        _settings["AKKA__REMOTE__FIRECLOUD_UDP__BIND_HOSTNAME"] = "127.0.0.1";
        _settings["FIRECLOUD__RESP__LISTEN"] = $"{host}:{port}";
        _settings["DOTNET_SYSTEM_NET_DISABLEIPV6"] = disablesIpv6;

        await using var node = ServerProcess.Start(Command.Host("serve").WithEnvironment(_settings));

        await Polling.UntilAsync(() => !node.IsRunning || node.Log.Contains("Listening for Redis", StringComparison.Ordinal));
        await using var redis = await RespTestClient.ConnectAsync(port);
        Assert.Equal("+OK", await redis.ExecuteAsync("SET", "key", "value"));
        Assert.DoesNotContain("[::]", node.Log, StringComparison.Ordinal);
    }
}
