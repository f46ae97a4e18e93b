using System.Net;
using System.Net.Sockets;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Measures how long client commands take to exit after a signal.</summary>
[Collection("Exclusive"), Trait("Category", "Latency")]
public sealed class CliLatencyTests
{
    [Theory]
    [InlineData("status --timeout 60000", 143)]
    [InlineData("status --watch", 0)]
    [InlineData("restore file", 143)]
    public async Task Command_exits_on_SIGTERM_while_waiting_for_an_unresponsive_node(string arguments, int code)
    {
        using var unresponsiveNode = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        await using var command = ServerProcess.StartHost([
            .. arguments.Split(' '),
            "--node",
            $"{unresponsiveNode.Client.LocalEndPoint}",
        ]);
        await unresponsiveNode.ReceiveAsync().WaitAsync(Polling.Timeout);

        var (exitCode, elapsed) = await command.TerminateAsync();

        Assert.Equal(code, exitCode);
        // After 3 s, the CLI's cleanup timeout forces an exit, which would hide a command that ignores the signal.
        LatencyAssert.Below(elapsed, limitMs: 2900, "The exit");
    }
}
