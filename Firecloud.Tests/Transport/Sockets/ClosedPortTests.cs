// Tests that a closed UDP port is distinguished from an open port that does not respond.
using System.Net;
using System.Net.Sockets;
using Firecloud.Transport.Sockets;
using Xunit;

namespace Firecloud.Tests.Transport.Sockets;

public class ClosedPortTests
{
    [Fact]
    public async Task Port_check_reports_a_closed_port_but_not_an_open_port_that_does_not_respond()
    {
        using var socket = new Socket(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp);
        socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        var address = socket.LocalEndPoint!.Serialize();
        Assert.False(await ClosedPortDetector.IsPortClosedAsync(address));
        Assert.Equal(0, socket.Receive(new byte[10])); // The port check sends an empty datagram.
        socket.Close();
        Assert.True(await ClosedPortDetector.IsPortClosedAsync(address));
    }
}
