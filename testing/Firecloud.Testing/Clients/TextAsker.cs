using System.Net;
using System.Net.Sockets;
using System.Text;

namespace Firecloud.Testing;

/// <summary>
/// A client of text datagrams. It sends a request again each second until it is answered, as every client has to.
/// </summary>
internal sealed class TextAsker : IDisposable
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan Again = TimeSpan.FromSeconds(1);

    private readonly UdpClient _socket = new(new IPEndPoint(IPAddress.Loopback, 0));

    public EndPoint Address => _socket.Client.LocalEndPoint!;

    /// <summary>Asks a node of this machine.</summary>
    /// <param name="port">The node's.</param>
    /// <param name="request">A request whose last word is its id in brackets. Answers of other ids are left over from earlier
    /// requests.</param>
    /// <returns>The answer.</returns>
    /// <exception cref="OperationCanceledException">None came within half a minute.</exception>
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
                // A datagram was lost, or the machine is busy.
            }
        }
    }

    public void Dispose() => _socket.Dispose();
}
