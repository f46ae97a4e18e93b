using System.Net;
using System.Net.Sockets;
using Firecloud.TestSupport.Network;

namespace Firecloud.Lab.Bottleneck;

/// <summary>A TCP connection that sends from one member's host to another as fast as it can.</summary>
internal sealed class TcpCompetitor(Socket sender, Socket receiver) : IDisposable
{
    private const int BufferBytes = 1 << 16;

    private long _receivedBytes;

    public long ReceivedBytes => Interlocked.Read(ref _receivedBytes);

    public static async Task<TcpCompetitor> StartAsync(LabSlot slot, int from, int to)
    {
        using var listener = await slot.InNamespaceAsync(to, Open);
        listener.Bind(new IPEndPoint(IPAddress.Parse(slot.Address(to)), 0));
        listener.Listen();
        var sender = await slot.InNamespaceAsync(from, Open);
        // Closing the socket must discard its buffer, which would keep a slow link busy for seconds.
        sender.LingerState = new LingerOption(enable: true, seconds: 0);
        await sender.ConnectAsync(listener.LocalEndPoint!);
        var competitor = new TcpCompetitor(sender, await listener.AcceptAsync());
        // Both loops end with an exception when the sockets are closed.
        _ = Task.Run(competitor.SendAsync);
        _ = Task.Run(competitor.ReceiveAsync);
        return competitor;

        static Socket Open() => new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
    }

    public void Dispose()
    {
        sender.Dispose();
        receiver.Dispose();
    }

    private async Task SendAsync()
    {
        var buffer = new byte[BufferBytes];
        while (true)
            await sender.SendAsync(buffer.AsMemory());
    }

    private async Task ReceiveAsync()
    {
        var buffer = new byte[BufferBytes];
        while (await receiver.ReceiveAsync(buffer.AsMemory()) is > 0 and var count)
            Interlocked.Add(ref _receivedBytes, count);
    }
}
