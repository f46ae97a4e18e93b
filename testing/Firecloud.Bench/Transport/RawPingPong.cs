using System.Net;
using System.Net.Sockets;

namespace Firecloud.Bench.Transport;

/// <summary>
/// A baseline that echoes raw datagrams between two sockets, each with its own thread. There are no actors, serialization or
/// acknowledgements. After a receive timeout, the initiator sends a new datagram to replace a lost one.
/// </summary>
internal sealed class RawPingPong : IPingPong
{
    private const int SocketBufferBytes = 8 << 20;

    private readonly Socket _left = OpenSocket();
    private readonly Socket _right = OpenSocket();
    private readonly Thread[] _threads;
    private readonly int _size;
    private readonly int _inFlight;
    private long _messages;
    private volatile bool _stopped;

    public RawPingPong(int size, Load load)
    {
        (_size, _inFlight) = (size, Math.Min(load.Pairs * load.Depth, SocketBufferBytes / 4 / (size + 1024)));
        _left.Connect(_right.LocalEndPoint!);
        _right.Connect(_left.LocalEndPoint!);
        _threads = [new Thread(() => Bounce(_left, isInitiator: true)), new Thread(() => Bounce(_right, isInitiator: false))];
        foreach (var thread in _threads)
            thread.Start();
    }

    public string Name => "plain UDP";

    public long Messages => Interlocked.Read(ref _messages);

    public ValueTask DisposeAsync()
    {
        _stopped = true;
        foreach (var thread in _threads)
            thread.Join();
        _left.Dispose();
        _right.Dispose();
        return ValueTask.CompletedTask;
    }

    private static Socket OpenSocket()
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp)
        {
            ReceiveTimeout = 100,
            ReceiveBufferSize = SocketBufferBytes,
            SendBufferSize = SocketBufferBytes,
        };
        socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        return socket;
    }

    private void Bounce(Socket socket, bool isInitiator)
    {
        var buffer = new byte[_size];
        for (var i = 0; isInitiator && i < _inFlight; i++)
            socket.Send(buffer);
        while (!_stopped)
        {
            try
            {
                socket.Receive(buffer);
                Interlocked.Increment(ref _messages);
                socket.Send(buffer);
            }
            catch (SocketException)
            {
                if (isInitiator && !_stopped)
                    socket.Send(buffer);
            }
        }
    }
}
