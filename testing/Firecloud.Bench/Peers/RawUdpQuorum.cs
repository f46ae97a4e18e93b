using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Firecloud.Bench.Load;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Peers;

/// <summary>
/// A baseline that measures only the network cost of a replicated write. The client sends a datagram to one of four nodes. That
/// node forwards the datagram to the other three and replies after two of them respond. There is no serialization, retransmission
/// or storage. Each node is a thread in this process.
/// </summary>
/// <remarks>
/// A datagram contains the message kind (1 byte) and the call ID (8 bytes). Requests also contain the value. A full socket buffer
/// drops datagrams, which can make a call time out.
/// </remarks>
internal sealed class RawUdpQuorum : IBenchmarkStore
{
    private const int Nodes = 4;
    private const int RequiredResponses = 2;
    private const int HeaderBytes = 9;
    private const int SocketBufferBytes = 8 << 20;
    private const int TimeoutMs = 500;

    private enum MessageKind : byte
    {
        Request,
        Replicate,
        ReplicateAck,
        Reply,
        Stop,
    }

    private readonly Socket[] _nodes = [.. Enumerable.Range(0, Nodes).Select(_ => OpenSocket())];
    private readonly Socket _client = OpenSocket();
    private readonly SocketAddress[] _addresses;
    private readonly SocketAddress _clientAddress;
    private readonly ConcurrentDictionary<long, (Call Call, long StartedMs)> _inFlight = [];
    private readonly Timer _timeoutTimer;
    private readonly List<Thread> _threads = [];
    private long _lastId;

    public RawUdpQuorum()
    {
        _addresses = [.. _nodes.Select(n => ((IPEndPoint)n.LocalEndPoint!).Serialize())];
        _clientAddress = ((IPEndPoint)_client.LocalEndPoint!).Serialize();
        for (var i = 0; i < Nodes; i++)
        {
            var self = i;
            _threads.Add(new Thread(() => Serve(self)) { IsBackground = true });
        }
        _threads.Add(new Thread(ReceiveReplies) { IsBackground = true });
        foreach (var thread in _threads)
            thread.Start();
        _timeoutTimer = new Timer(_ => FailTimedOutCalls(), null, TimeoutMs, TimeoutMs);
    }

    public IReadOnlyList<ServerProcess> Servers => [];

    public Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data) =>
        Task.FromResult<IReadOnlyList<IConnection>>([
            .. Enumerable.Range(0, connections).Select(i => new Connection(this, i % Nodes, data)),
        ]);

    public ValueTask DisposeAsync()
    {
        _timeoutTimer.Dispose();
        foreach (var address in _addresses.Append(_clientAddress))
            SendDatagram(_client, [(byte)MessageKind.Stop, 0, 0, 0, 0, 0, 0, 0, 0], address);
        foreach (var thread in _threads)
            thread.Join();
        foreach (var socket in _nodes.Append(_client))
            socket.Dispose();
        return ValueTask.CompletedTask;
    }

    private void Serve(int self)
    {
        var (socket, bytes, from) = (_nodes[self], new byte[65536], new SocketAddress(AddressFamily.InterNetwork));
        var responses = new Dictionary<long, int>();
        while (true)
        {
            var count = socket.ReceiveFrom(bytes, SocketFlags.None, from);
            var id = BinaryPrimitives.ReadInt64LittleEndian(bytes.AsSpan(1));
            switch ((MessageKind)bytes[0])
            {
                case MessageKind.Request:
                    responses[id] = 0;
                    bytes[0] = (byte)MessageKind.Replicate;
                    for (var i = 1; i < Nodes; i++)
                        SendDatagram(socket, bytes.AsSpan(0, count), _addresses[(self + i) % Nodes]);
                    break;
                case MessageKind.Replicate:
                    bytes[0] = (byte)MessageKind.ReplicateAck;
                    SendDatagram(socket, bytes.AsSpan(0, HeaderBytes), from);
                    break;
                case MessageKind.ReplicateAck:
                    var sum = responses.GetValueOrDefault(id) + 1;
                    if (sum < Nodes - 1)
                        responses[id] = sum;
                    else
                        responses.Remove(id);
                    if (sum != RequiredResponses)
                        break;
                    bytes[0] = (byte)MessageKind.Reply;
                    SendDatagram(socket, bytes.AsSpan(0, HeaderBytes), _clientAddress);
                    break;
                default:
                    return;
            }
        }
    }

    private void ReceiveReplies()
    {
        var (bytes, from) = (new byte[HeaderBytes], new SocketAddress(AddressFamily.InterNetwork));
        while (true)
        {
            _client.ReceiveFrom(bytes, SocketFlags.None, from);
            if ((MessageKind)bytes[0] == MessageKind.Stop)
                return;
            if (_inFlight.TryRemove(BinaryPrimitives.ReadInt64LittleEndian(bytes.AsSpan(1)), out var responded))
                responded.Call.Complete(succeeded: true);
        }
    }

    private void FailTimedOutCalls()
    {
        foreach (var (id, (_, startedMs)) in _inFlight)
        {
            if (Environment.TickCount64 - startedMs > TimeoutMs && _inFlight.TryRemove(id, out var lost))
                lost.Call.Complete(succeeded: false);
        }
    }

    private static void SendDatagram(Socket socket, ReadOnlySpan<byte> bytes, SocketAddress to) =>
        socket.SendTo(bytes, SocketFlags.None, to);

    private static Socket OpenSocket()
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp)
        {
            ReceiveBufferSize = SocketBufferBytes,
            SendBufferSize = SocketBufferBytes,
        };
        socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        return socket;
    }

    private sealed class Connection(RawUdpQuorum quorum, int node, Dataset data) : IConnection
    {
        public void Send(Call call)
        {
            Span<byte> bytes = stackalloc byte[HeaderBytes + 8192];
            var id = Interlocked.Increment(ref quorum._lastId);
            quorum._inFlight[id] = (call, Environment.TickCount64);
            bytes[0] = (byte)MessageKind.Request;
            BinaryPrimitives.WriteInt64LittleEndian(bytes[1..], id);
            data.Value(call.Key).CopyTo(bytes[HeaderBytes..]);
            SendDatagram(quorum._client, bytes[..(HeaderBytes + data.Bytes)], quorum._addresses[node]);
        }

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }
}
