// The receive loop runs on a dedicated thread, so that a busy thread pool cannot make peers appear unreachable. Each iteration
// reads datagrams, dispatches them to their links, runs the inline actors that received messages, and sends the resulting output.
// Invalid datagrams are counted and dropped.
using System.Net;
using System.Net.Sockets;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Handshakes;
using Firecloud.Transport.Lanes;
using Firecloud.Transport.Links;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Sockets;

/// <summary>
/// Reads datagrams from the socket and dispatches them to sessions, the handshake listener or the text handler.
/// </summary>
/// <param name="node">The local node.</param>
/// <param name="socket">The socket to read from.</param>
/// <param name="faults">The fault injector that tests use.</param>
internal sealed class DatagramReceiver(UdpNode node, UdpSocket socket, LinkFaults faults)
{
    private readonly Doorkeeper _door = new(node);
    private readonly ReceiveLane _lane = new();
    private long _datagrams;
    private long _bytes;
    private volatile bool _isTaking;

    public long Datagrams => Interlocked.Read(ref _datagrams);

    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Gets the number of received datagrams that belong to an unknown session.</summary>
    public long UnknownSessions => _door.UnknownSessions;

    /// <summary>Gets whether any datagrams are unread or are still being processed. This property is thread-safe.</summary>
    public bool HasWaiting => _isTaking || socket.HasWaiting;

    /// <summary>Starts the receive thread, which runs until the socket is closed.</summary>
    public void Start() => new Thread(Loop) { IsBackground = true, Name = "firecloud-udp-receive" }.Start();

    private void Loop()
    {
        _lane.Enter();
        if (node.Network.Sender.TakesMany)
            ReceiveMany();
        else
            ReceiveOneByOne();
    }

    private void ReceiveOneByOne()
    {
        var buffer = GC.AllocateUninitializedArray<byte>(65_536, pinned: true);
        var from = new SocketAddress(AddressFamily.InterNetwork);
        while (!socket.IsClosed)
        {
            var length = socket.Receive(buffer, from);
            if (length < 0)
                PauseAfterError();
            else
            {
                Take(buffer.AsSpan(0, length), from);
                _lane.Run();
            }
        }
    }

    private void ReceiveMany()
    {
        var batch = new ReceiveBatch(node.Settings.DatagramsPerCall);
        var from = new SocketAddress(AddressFamily.InterNetwork);
        while (!socket.IsClosed)
        {
            var count = socket.Receive(batch);
            if (count < 0)
                PauseAfterError();
            _isTaking = true;
            var pass = node.Network.Sender.BeginPass();
            for (var i = 0; i < count && !socket.IsClosed; i++)
                Take(batch.Take(i, from), from);
            _isTaking = false;
            // Flush relayed datagrams now, so that they do not wait for the local actors.
            node.Network.Sender.EndPass(begun: false);
            _lane.Run();
            node.Network.Sender.EndPass(pass);
        }
    }

    // Sleep briefly after a socket error, so that a persistent error does not consume a whole CPU core.
    private void PauseAfterError()
    {
        if (!socket.IsClosed)
            Thread.Sleep(1);
    }

    private void Take(Span<byte> datagram, SocketAddress from)
    {
        try
        {
            OnDatagram(datagram, from);
        }
        catch (Exception e)
        {
            node.News.OnInternalError(e, "receive");
        }
    }

    private void OnDatagram(Span<byte> datagram, SocketAddress from)
    {
        _datagrams++; // No atomic increment is needed because only the receive thread writes this counter.
        _bytes += datagram.Length;
        if (faults.Any && faults.DropsIncoming(PeerKey.Of(from)))
            return;
        if (datagram.IsEmpty)
            return; // An empty datagram is a peer's check for a closed port and needs no response.
        if (TextDatagrams.IsText(datagram))
        {
            node.Texts.Take(datagram, from);
            return;
        }
        if (!node.Network.Take(datagram, ref from, out var via))
            return;
        if (!DatagramHeader.TryParse(datagram, out var header))
        {
            node.Refusals.Count(DatagramError.Malformed, from, MonotonicClock.NowUs);
        }
        else if (header.Kind != DatagramKind.Data)
            _door.Take(header, datagram, from, via);
        else if (node.Links.ByToken(header.Token) is { } link)
            OnData(link, header, datagram, from, via);
        else
            _door.Deny(header, datagram.Length, from, via);
    }

    private void OnData(PeerLink link, in DatagramHeader header, Span<byte> datagram, SocketAddress from, int via)
    {
        try
        {
            var error = link.OnData(header, datagram, MonotonicClock.NowUs, PeerKey.Of(from), via, out var wants);
            if (wants)
                link.SendWaiting(); // The send is deferred to the end of this receive loop iteration.
            if (error != DatagramError.None)
                node.Refusals.Count(error, from, MonotonicClock.NowUs);
        }
        catch (Exception e)
        {
            link.Fail(e);
        }
    }
}
