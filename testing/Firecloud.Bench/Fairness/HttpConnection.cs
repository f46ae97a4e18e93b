using System.Net;
using System.Net.Sockets;
using System.Text;
using Firecloud.Bench.Load;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Network;

namespace Firecloud.Bench.Fairness;

/// <summary>A connection for one HTTP request, with direct control over the source address and the bytes sent.</summary>
internal sealed class HttpConnection : IDisposable
{
    private readonly Socket _socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp)
    {
        NoDelay = true,
        LingerState = new LingerOption(true, 0), // Closing sends a reset, so that closed connections do not use up the ports.
    };

    private HttpConnection() { }

    /// <summary>Connects to a local port from the address 127.0.0.<paramref name="source"/>.</summary>
    public static async Task<HttpConnection> OpenAsync(int port, int source, CancellationToken cancellationToken)
    {
        var connection = new HttpConnection();
        try
        {
            connection._socket.Bind(new IPEndPoint(new IPAddress([127, 0, 0, (byte)source]), 0));
            await connection._socket.ConnectAsync(IPAddress.Loopback, port, cancellationToken);
            return connection;
        }
        catch
        {
            connection.Dispose();
            throw;
        }
    }

    /// <summary>Sends the request line and the headers.</summary>
    /// <param name="request">The method and the path, for example "GET /livez".</param>
    /// <param name="user">The user, or null to send no credentials.</param>
    /// <param name="bodyBytes">The announced length of the body.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    public Task SendHeadersAsync(string request, User? user, int bodyBytes, CancellationToken cancellationToken)
    {
        var authorization = user is null ? "" : $"Authorization: {user.Authorization}\r\n";
        var text =
            $"{request} HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Firecloud: 1\r\n"
            + $"{authorization}Content-Length: {bodyBytes}\r\n\r\n";
        return SendAsync(Encoding.ASCII.GetBytes(text), cancellationToken);
    }

    public async Task SendAsync(byte[] bytes, CancellationToken cancellationToken) =>
        await _socket.SendAsync(bytes, cancellationToken);

    /// <summary>Waits for the status line. Returns OK for a success, or else an outcome such as HTTP-503.</summary>
    public async Task<string> ReadOutcomeAsync(CancellationToken cancellationToken)
    {
        var start = new byte["HTTP/1.1 200".Length];
        await using var stream = new NetworkStream(_socket, ownsSocket: false);
        await stream.ReadExactlyAsync(start, cancellationToken);
        return Encoding.ASCII.GetString(start[^3..]) switch
        {
            ['2', ..] => OutcomeCounts.Ok,
            "504" => OutcomeCounts.Unknown,
            var status => $"HTTP-{status}",
        };
    }

    /// <inheritdoc cref="SocketFaults.DropIncomingPackets"/>
    public void Vanish() => SocketFaults.DropIncomingPackets(_socket);

    public void Dispose() => _socket.Dispose();
}
