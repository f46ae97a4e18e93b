// Tests that a closed UDP port is distinguished from an open port that does not respond.
using System.Net;
using System.Net.Sockets;
using Firecloud.Transport.Sockets;
using Xunit;

namespace Firecloud.Tests.Transport.Sockets;

public class ClosedPortTests
{
    [Fact]
    public async Task Only_a_closed_port_is_refused()
    {
        using var socket = new Socket(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp);
        socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        var address = socket.LocalEndPoint!.Serialize();
        Assert.False(await ClosedPort.IsRefusedAsync(address));
        Assert.Equal(0, socket.Receive(new byte[10])); // The port check sends an empty datagram.
        socket.Close();
        Assert.True(await ClosedPort.IsRefusedAsync(address));
    }
}
