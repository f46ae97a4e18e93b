using System.Net;
using System.Net.Sockets;
using Firecloud.Native;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Native;

public sealed class ChannelTests
{
    [Theory]
    [InlineData(true), InlineData(false)]
    public void Channel_is_replaced_only_when_requests_without_a_response_could_fill_its_send_buffer(bool responds)
    {
        using var socket = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var server = ServerEndpoint.TryCreate(Make.Bytes($"{socket.Client.LocalEndPoint}"))!;
        using var channel = new Channel([server]);
        for (var i = 0; i < 24; i++)
        {
            Assert.False(channel.IsBroken);
            channel.Send(1, server);
            if (!responds)
                continue;
            IPEndPoint? client = null;
            socket.Send(socket.Receive(ref client), client);
            Assert.True(channel.TryReceive(Polling.Timeout, out _));
        }
        Assert.Equal(!responds, channel.IsBroken);
    }
}
