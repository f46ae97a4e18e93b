using System.Net;
using System.Net.Sockets;
using Firecloud.Bench.Fairness;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>
/// Tests the abuse benchmark's simulated attackers, where a bug would weaken an attack without causing an error.
/// </summary>
public sealed class AbuseTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task HttpConnection_stops_acknowledging_data_when_it_simulates_a_dead_client(bool vanishes)
    {
        const int tcpUserTimeout = 18;
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(30));
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        using var client = await HttpConnection.OpenAsync(((IPEndPoint)listener.LocalEndpoint).Port, source: 2, timeout.Token);
        using var server = await listener.AcceptSocketAsync(timeout.Token);
        // The kernel fails the server's connection if its data is not acknowledged within 300 ms.
        server.SetRawSocketOption((int)SocketOptionLevel.Tcp, tcpUserTimeout, BitConverter.GetBytes(300));

        if (vanishes)
            client.Vanish();
        await server.SendAsync("HTTP/1.1 503"u8.ToArray(), timeout.Token);

        if (vanishes)
        {
            var error = await Assert.ThrowsAsync<SocketException>(() => server.ReceiveAsync(new byte[1], timeout.Token).AsTask());
            Assert.Equal(SocketError.TimedOut, error.SocketErrorCode);
        }
        else
        {
            Assert.Equal("HTTP-503", await client.ReadOutcomeAsync(timeout.Token));
        }
    }
}
