// The receive loop runs on a dedicated thread, so that a busy thread pool cannot make peers appear unreachable. Each iteration
// reads datagrams, dispatches them to their links, runs the inline actors that received messages, and sends the resulting output.
// Invalid datagrams are counted and dropped.
using System.Net;
using Firecloud.Common.Dispatching;
using Firecloud.Common.Timing;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>
/// Reads datagrams from the socket and dispatches them to sessions, the handshake listener or the text handler.
/// </summary>
/// <param name="node">The local node.</param>
/// <param name="socket">The socket to read from.</param>
/// <param name="faults">The fault injector that tests use.</param>
internal sealed class DatagramReceiver(UdpNode node, UdpSocket socket, LinkFaults faults)
{
    private readonly HandshakeListener _handshakeListener = new(node);
    private readonly InlineWorkQueue _inlineQueue = new() { Workers = node.Workers };
    private long _datagrams;
    private long _bytes;
    private volatile bool _isProcessing;
    private long _datagramsAtLastCheck;
    private bool _hadPendingAtLastCheck;

    public long Datagrams => Interlocked.Read(ref _datagrams);

    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Gets the number of received datagrams that belong to an unknown session.</summary>
    public long UnknownSessions => _handshakeListener.UnknownSessions;

    /// <summary>Gets whether any datagrams are unread or are still being processed. This property is thread-safe.</summary>
    public bool HasPending => _isProcessing || socket.HasPending;

    /// <summary>
    /// Returns true if the receive thread is stalled: datagrams were already waiting at the previous call, and the thread has
    /// made no progress since. Only the timer thread calls this method.
    /// </summary>
    public bool CheckStalled()
    {
        var datagrams = Datagrams;
        var isUnchanged = datagrams == _datagramsAtLastCheck;
        // The socket is polled only if the thread has made no progress, which saves a system call under load.
        var hasPending = isUnchanged && HasPending;
        var isStalled = hasPending && _hadPendingAtLastCheck;
        _datagramsAtLastCheck = datagrams;
        _hadPendingAtLastCheck = hasPending;
        return isStalled;
    }

    /// <summary>Starts the receive thread, which runs until the socket is closed.</summary>
    public void Start() => new Thread(ReceiveLoop) { IsBackground = true, Name = "firecloud-udp-receive" }.Start();

    private void ReceiveLoop()
    {
        _inlineQueue.BindToCurrentThread();
        if (node.Network.Sender.SupportsBatching)
            ReceiveBatches();
        else
            ReceiveOneByOne();
    }

    private void ReceiveOneByOne()
    {
        var buffer = GC.AllocateUninitializedArray<byte>(65_536, pinned: true);
        var from = new SocketAddress(node.LocalEndPoint.AddressFamily);
        while (!socket.IsClosed)
        {
            var length = socket.Receive(buffer, from);
            if (length < 0)
                PauseAfterError();
            else
            {
                ProcessSafely(buffer.AsSpan(0, length), from, waitUs: 0);
                _inlineQueue.Run();
            }
        }
    }

    private void ReceiveBatches()
    {
        var batch = new ReceiveBatch(node.Settings.DatagramsPerCall);
        var from = new SocketAddress(node.LocalEndPoint.AddressFamily);
        while (!socket.IsClosed)
        {
            var count = socket.Receive(batch);
            if (count < 0)
                PauseAfterError();
            _isProcessing = true;
            var isBatchOwner = node.Network.Sender.BeginBatch();
            var now = TimeProvider.System.GetUtcNow();
            for (var i = 0; i < count && !socket.IsClosed; i++)
                ProcessSafely(batch.GetDatagram(i, from), from, batch.TakeWaitUs(i, now));
            _isProcessing = false;
            // Flush relayed datagrams now, so that they do not wait for the local actors.
            node.Network.Sender.EndBatch(isOutermost: false);
            _inlineQueue.Run();
            node.Network.Sender.EndBatch(isBatchOwner);
        }
    }

    // Sleep briefly after a socket error, so that a persistent error does not consume a whole CPU core.
    private void PauseAfterError()
    {
        if (!socket.IsClosed)
#pragma warning disable RS0030 // The receiver has a dedicated thread.
            Thread.Sleep(1);
#pragma warning restore RS0030
    }

    private void ProcessSafely(Span<byte> datagram, SocketAddress from, long waitUs)
    {
        try
        {
            OnDatagram(datagram, from, waitUs);
        }
        catch (Exception e)
        {
            node.Events.OnInternalError(e, "receive");
        }
    }

    private void OnDatagram(Span<byte> datagram, SocketAddress from, long waitUs)
    {
        _datagrams++; // No atomic increment is needed because only the receive thread writes this counter.
        _bytes += datagram.Length;
        if (faults.IsActive && faults.ShouldDropIncoming(PeerKey.From(from)))
            return;
        if (datagram.IsEmpty)
            return; // Peers send empty datagrams to test whether the port is open. No response is needed.
        if (TextDatagrams.IsText(datagram))
        {
            node.TextDatagrams.OnDatagram(datagram, from);
            return;
        }
        if (!node.Network.RouteIncoming(datagram, ref from, out var via))
            return;
        if (!DatagramHeader.TryParse(datagram, out var header))
        {
            node.Rejections.Count(DatagramError.Malformed, from, MonotonicClock.NowUs);
        }
        else if (header.Kind != DatagramKind.Data)
            _handshakeListener.OnDatagram(header, datagram, from, via);
        else if (node.Links.FindByToken(header.Token) is { } link)
            OnData(link, header, datagram, from, via, waitUs);
        else
            _handshakeListener.RejectUnknownSession(header, datagram.Length, from, via);
    }

    private void OnData(PeerLink link, in DatagramHeader header, Span<byte> datagram, SocketAddress from, int via, long waitUs)
    {
        try
        {
            var key = PeerKey.From(from);
            var error = link.OnData(header, datagram, MonotonicClock.NowUs, waitUs, key, via, out var hasDataToSend);
            if (hasDataToSend)
                link.SendPending(); // The send is deferred to the end of this receive loop iteration.
            if (error != DatagramError.None)
                node.Rejections.Count(error, from, MonotonicClock.NowUs);
            else if (key != link.Key && node.Network.FindMember(link.Key) < 0)
            {
                // A NAT has given the client a new source address, so responses no longer reach it. The Reset makes the client
                // start a handshake from that address.
                _handshakeListener.RejectUnknownSession(header, datagram.Length, from, via);
            }
        }
        catch (Exception e)
        {
            link.Fail(e);
        }
    }
}
