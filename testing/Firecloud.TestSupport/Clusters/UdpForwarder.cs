using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;

namespace Firecloud.TestSupport.Clusters;

/// <summary>
/// Forwards a UDP port on 127.0.0.1 to another endpoint, like a published container port. Each client gets its own upstream
/// socket, so the target sees a translated source address.
/// </summary>
internal sealed class UdpForwarder : IDisposable
{
    private readonly UdpClient _listener = new(new IPEndPoint(IPAddress.Loopback, 0));
    private readonly ConcurrentDictionary<IPEndPoint, UdpClient> _upstreams = new();
    private volatile IPEndPoint _target;

    /// <param name="target">The IP address and port to forward to.</param>
    public UdpForwarder(string target)
    {
        _target = IPEndPoint.Parse(target);
        Endpoint = $"{_listener.Client.LocalEndPoint}";
        _ = PumpAsync(_listener, d => _upstreams.GetOrAdd(d.RemoteEndPoint, OpenUpstream).Send(d.Buffer, _target));
    }

    /// <summary>Gets the address that clients connect to, as host:port.</summary>
    public string Endpoint { get; }

    /// <summary>Forwards to another IP address and port from now on.</summary>
    public void Redirect(string target)
    {
        _target = IPEndPoint.Parse(target);
        DropMappings();
    }

    /// <summary>Discards all mappings, as a restarted NAT does. The target then sees new source addresses.</summary>
    public void DropMappings()
    {
        foreach (var client in _upstreams.Keys)
        {
            if (_upstreams.TryRemove(client, out var upstream))
                upstream.Dispose();
        }
    }

    public void Dispose()
    {
        _listener.Dispose();
        DropMappings();
    }

    private static async Task PumpAsync(UdpClient socket, Action<UdpReceiveResult> forward)
    {
        var handle = socket.Client.SafeHandle;
        socket.Client.ReceiveBufferSize = 4 << 20;
        while (!handle.IsClosed)
        {
            try
            {
                forward(await socket.ReceiveAsync().ConfigureAwait(false));
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException)
            {
                // The datagram is lost, as it would be on a real network.
            }
        }
    }

    private UdpClient OpenUpstream(IPEndPoint client)
    {
        var upstream = new UdpClient(new IPEndPoint(_target.Address, 0));
        _ = PumpAsync(upstream, datagram => _listener.Send(datagram.Buffer, client));
        return upstream;
    }
}
