using System.Net;
using System.Net.Sockets;
using System.Text;

namespace Firecloud.TestSupport.Clients;

/// <summary>
/// A client for the text datagram protocol. It retransmits a request every second until a response arrives, as the protocol
/// requires.
/// </summary>
internal sealed class TextProtocolClient : IDisposable
{
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(1);

    private readonly UdpClient _socket = new(new IPEndPoint(IPAddress.Loopback, 0));

    public EndPoint Address => _socket.Client.LocalEndPoint!;

    /// <summary>Sends a request to a local node and waits for the matching response.</summary>
    /// <param name="port">The node's UDP port.</param>
    /// <param name="request">
    /// The request text, which must end with a request ID in brackets. Responses with a different ID are ignored.
    /// </param>
    /// <returns>The text of the response.</returns>
    /// <exception cref="OperationCanceledException">No response arrived within 30 seconds.</exception>
    public async Task<string> RequestAsync(int port, string request)
    {
        var id = request[request.LastIndexOf('[')..];
        using var timeout = new CancellationTokenSource(RequestTimeout);
        while (true)
        {
            await _socket.SendAsync(Encoding.UTF8.GetBytes(request), new IPEndPoint(IPAddress.Loopback, port), timeout.Token);
            using var retry = CancellationTokenSource.CreateLinkedTokenSource(timeout.Token);
            retry.CancelAfter(RetryInterval);
            try
            {
                while (true)
                {
                    var response = Encoding.UTF8.GetString((await _socket.ReceiveAsync(retry.Token)).Buffer);
                    if (response.Contains(id, StringComparison.Ordinal))
                        return response;
                }
            }
            catch (OperationCanceledException) when (!timeout.IsCancellationRequested)
            {
                // No response arrived within the retry interval, so the loop sends the request again.
            }
        }
    }

    public void Dispose() => _socket.Dispose();
}
