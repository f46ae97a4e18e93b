// DatagramReceiver.cs - the way in. Whatever comes is counted and handed to its link; what is no good is dropped.
//
// THREAD   one of its own, because a busy thread pool must not make peers look dead. It reads datagrams and hands them on, lets
//          the actors of its lane handle what came for them, and sends what all of that brought about.
using System.Net;
using System.Net.Sockets;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Handshakes;
using Firecloud.Transport.Lanes;
using Firecloud.Transport.Links;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Sockets;

/// <summary>Reads datagrams and finds out what they belong to.</summary>
/// <param name="node">Whose they are.</param>
/// <param name="socket">Where they come.</param>
/// <param name="faults">For tests.</param>
internal sealed class DatagramReceiver(UdpNode node, UdpSocket socket, LinkFaults faults)
{
    private readonly Doorkeeper _door = new(node);
    private readonly ReceiveLane _lane = new();
    private long _datagrams;
    private long _bytes;
    private volatile bool _isTaking;

    public long Datagrams => Interlocked.Read(ref _datagrams);

    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Datagrams of sessions that this node doesn't know.</summary>
    public long UnknownSessions => _door.UnknownSessions;

    /// <summary>Whether datagrams wait to be read, or were read and wait to be taken. Any thread.</summary>
    public bool HasWaiting => _isTaking || socket.HasWaiting;

    /// <summary>Begins to read, until the socket is closed.</summary>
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
            node.Network.Sender.EndPass(begun: false); // what this node only passes on does not wait for its actors
            _lane.Run();
            node.Network.Sender.EndPass(pass);
        }
    }

    // An error of the network layer: rare, but if it lasts it must not take a whole core.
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
        _datagrams++; // only this thread writes it
        _bytes += datagram.Length;
        if (faults.Any && faults.DropsIncoming(PeerKey.Of(from)))
            return;
        if (datagram.IsEmpty)
            return; // somebody asks whether the port is open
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
                link.SendWaiting(); // at the end of the pass
            if (error != DatagramError.None)
                node.Refusals.Count(error, from, MonotonicClock.NowUs);
        }
        catch (Exception e)
        {
            link.Fail(e);
        }
    }
}
