using System.Net;
using System.Net.Sockets;
using System.Text;

namespace Firecloud.Testing;

/// <summary>
/// A client for the text datagram protocol. It retransmits a request every second until a response arrives, as the protocol
/// requires.
/// </summary>
internal sealed class TextAsker : IDisposable
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan Again = TimeSpan.FromSeconds(1);

    private readonly UdpClient _socket = new(new IPEndPoint(IPAddress.Loopback, 0));

    public EndPoint Address => _socket.Client.LocalEndPoint!;

    /// <summary>Sends a request to a local node and waits for the matching response.</summary>
    /// <param name="port">The node's UDP port.</param>
    /// <param name="request">
    /// A request that ends with its ID in brackets. Responses with other IDs belong to earlier requests and are ignored.
    /// </param>
    /// <returns>The text of the response.</returns>
    /// <exception cref="OperationCanceledException">No response arrived within 30 seconds.</exception>
    public async Task<string> AskAsync(int port, string request)
    {
        var id = request[request.LastIndexOf('[')..];
        using var late = new CancellationTokenSource(Patience);
        while (true)
        {
            await _socket.SendAsync(Encoding.UTF8.GetBytes(request), new IPEndPoint(IPAddress.Loopback, port), late.Token);
            using var again = CancellationTokenSource.CreateLinkedTokenSource(late.Token);
            again.CancelAfter(Again);
            try
            {
                while (true)
                {
                    var answer = Encoding.UTF8.GetString((await _socket.ReceiveAsync(again.Token)).Buffer);
                    if (answer.Contains(id, StringComparison.Ordinal))
                        return answer;
                }
            }
            catch (OperationCanceledException) when (!late.IsCancellationRequested)
            {
                // Retransmit the request, because a datagram was lost or the machine is busy.
            }
        }
    }

    public void Dispose() => _socket.Dispose();
}
