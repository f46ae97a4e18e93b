using System.Net;
using System.Net.Sockets;
using System.Text;
using Firecloud.Bench.Load;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Bench.Stores.Resp;

/// <summary>
/// A TCP connection that uses the Redis protocol. Calls that start while replies are being processed are sent together in one
/// system call.
/// </summary>
internal sealed class RespConnection : IConnection
{
    private readonly RespLoop _loop;
    private readonly Socket _socket;
    private readonly RespCommands _commands;
    private readonly int _replicas;
    private readonly int _valueBytes;
    private readonly Lock _lock = new();
    private readonly Queue<Call> _inFlight = [];
    private readonly List<(Call Call, bool Done)> _completed = [];
    private byte[] _receiveBuffer = new byte[16 << 10];
    private int _receivedBytes;
    private int _sent;
    private bool _waitsForWritable;
    private int _repliesLeft;
    private bool _callSucceeded = true;
    private bool _broken;

    /// <summary>Takes ownership of a connected socket, for example one that has logged in.</summary>
    public RespConnection(RespLoop loop, Socket socket, Dataset data, int replicas)
    {
        (_loop, _replicas, _valueBytes, _commands) = (loop, replicas, data.Bytes, new RespCommands(data, replicas));
        _repliesLeft = 0;
        _socket = socket;
        _socket.Blocking = false;
        _loop.Register(this);
    }

    public int Handle => (int)_socket.Handle;

    /// <summary>Opens a blocking socket to a port of the given host, or of the loopback address if the host is null.</summary>
    public static Socket Connect(int port, IPAddress? host = null)
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        socket.Connect(new IPEndPoint(host ?? IPAddress.Loopback, port));
        return socket;
    }

    /// <summary>Logs in on a blocking socket, and returns true if the server has accepted the user.</summary>
    public static bool TryLogIn(Socket socket, User user)
    {
        socket.ReceiveTimeout = 10_000;
        socket.Send(RespClient.EncodeCommand(user.AuthCommand));
        Span<byte> reply = stackalloc byte[256];
        return reply[..socket.Receive(reply)].SequenceEqual("+OK\r\n"u8);
    }

    public void Send(Call call)
    {
        bool broken;
        lock (_lock)
        {
            broken = _broken;
            if (!broken)
            {
                _commands.Write(call);
                _inFlight.Enqueue(call);
                if (!_loop.IsCurrent)
                    Flush();
            }
        }
        if (broken)
            call.Complete(succeeded: false);
    }

    /// <summary>Handles the epoll events of this connection. This method runs on the event loop thread.</summary>
    public void OnEvents(uint events)
    {
        const uint errors = 0x018;
        lock (_lock)
        {
            if ((events & ~4u) != 0 && (!Receive() || (events & errors) != 0))
                FailConnection();
        }
        foreach (var (call, done) in _completed)
            call.Complete(done);
        _completed.Clear();
        lock (_lock)
            Flush();
    }

    public ValueTask DisposeAsync()
    {
        _loop.Unregister(this);
        _socket.Dispose();
        return ValueTask.CompletedTask;
    }

    private bool Receive()
    {
        var count = _socket.Receive(_receiveBuffer.AsSpan(_receivedBytes), SocketFlags.None, out var error);
        if (error == SocketError.WouldBlock)
            return true;
        if (error != SocketError.Success || count == 0)
            return false;
        _receivedBytes += count;
        var offset = 0;
        while (RespReplies.TryRead(_receiveBuffer.AsSpan(offset, _receivedBytes - offset), out var reply))
        {
            offset += reply.Length;
            if (_inFlight.Count == 0)
                return false;
            if (reply.Type == '-')
                _inFlight.Peek().FailureReason = Encoding
                    .UTF8.GetString(_receiveBuffer, offset - reply.Length, reply.Length)
                    .Trim();
            ProcessReply(reply);
        }
        if (offset > 0)
            _receiveBuffer.AsSpan(offset, _receivedBytes - offset).CopyTo(_receiveBuffer);
        _receivedBytes -= offset;
        if (_receivedBytes == _receiveBuffer.Length)
            Array.Resize(ref _receiveBuffer, 2 * _receiveBuffer.Length);
        return true;
    }

    // Matches a reply to the oldest in-flight call. A write followed by WAIT receives two replies, and the second is the number
    // of replicas that acknowledged the write.
    private void ProcessReply(in ReplyHeader reply)
    {
        var call = _inFlight.Peek();
        if (_repliesLeft == 0)
        {
            (_repliesLeft, _callSucceeded) = (call.Kind == Kind.Get || _replicas == 0 ? 1 : 2, true);
            _callSucceeded &= call.Kind == Kind.Get ? reply.Type == '$' && reply.Number == _valueBytes : reply.Type == '+';
        }
        else
        {
            _callSucceeded &= reply.Type == ':' && reply.Number >= _replicas;
        }
        if (--_repliesLeft > 0)
            return;
        _inFlight.Dequeue();
        _completed.Add((call, _callSucceeded));
    }

    private void Flush()
    {
        while (!_broken && _sent < _commands.Count)
        {
            _sent += _socket.Send(_commands.Bytes[_sent..], SocketFlags.None, out var error);
            if (error == SocketError.WouldBlock)
            {
                SetWriteInterest(true);
                return;
            }
            if (error != SocketError.Success)
                return; // The next read reports the same socket error and fails the pending calls.
        }
        _commands.Clear();
        _sent = 0;
        SetWriteInterest(false);
    }

    private void SetWriteInterest(bool enabled)
    {
        if (enabled == _waitsForWritable || _broken)
            return;
        _waitsForWritable = enabled;
        _loop.SetWriteInterest(this, enabled);
    }

    private void FailConnection()
    {
        _broken = true;
        _loop.Unregister(this);
        while (_inFlight.TryDequeue(out var call))
            _completed.Add((call, false));
    }
}
