using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.ComponentModel;
using System.Net;
using System.Runtime.InteropServices;
using Firecloud.Bench.Load;

namespace Firecloud.Bench.Stores.Resp;

/// <summary>
/// A single-threaded epoll(7) event loop for all connections, like that of redis-benchmark. The loop minimizes client CPU usage
/// because the servers share the same cores. This class requires Linux.
/// </summary>
internal sealed class RespLoop : IDisposable
{
    private const int EpollCtlAdd = 1;
    private const int EpollCtlMod = 3;
    private const int PollTimeoutMs = 100;
    private const int MaxEvents = 512;
    private const uint EpollIn = 0x001;
    private const uint EpollOut = 0x004;

    // struct epoll_event is packed only on x86-64.
    private static readonly int EventSize = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 12 : 16;

    private readonly int _epoll = Create(0);
    private readonly ConcurrentDictionary<int, RespConnection> _connections = [];
    private readonly Thread _thread;
    private volatile bool _stopped;

    public RespLoop()
    {
        if (_epoll < 0)
            throw new Win32Exception();
        _thread = new Thread(Run) { IsBackground = true, Name = "resp" };
        _thread.Start();
    }

    /// <summary>
    /// Opens connections that are distributed over the given ports of one host, by default the loopback address. Each write
    /// waits for <paramref name="replicas"/> replicas of a Redis server.
    /// </summary>
    public IReadOnlyList<IConnection> Connect(
        int connections,
        int[] ports,
        Dataset data,
        IPAddress? host = null,
        User? user = null,
        int replicas = 0
    )
    {
        return [.. Enumerable.Range(0, connections).Select(i => Open(ports[i % ports.Length]))];

        RespConnection Open(int port)
        {
            var socket = RespConnection.Connect(port, host);
            if (user is null || RespConnection.TryLogIn(socket, user))
                return new RespConnection(this, socket, data, replicas);
            socket.Dispose();
            throw new IOException($"Port {port} has refused the login of {user.Name}.");
        }
    }

    /// <summary>Gets a value indicating whether the current thread is the event loop thread.</summary>
    public bool IsCurrent => Environment.CurrentManagedThreadId == _thread.ManagedThreadId;

    public void Register(RespConnection connection)
    {
        _connections[connection.Handle] = connection;
        Set(EpollCtlAdd, connection, EpollIn);
    }

    public void Unregister(RespConnection connection) => _connections.TryRemove(connection.Handle, out _);

    /// <summary>Enables or disables the notification that a connection's socket is writable.</summary>
    public void SetWriteInterest(RespConnection connection, bool enabled) =>
        Set(EpollCtlMod, connection, enabled ? EpollIn | EpollOut : EpollIn);

    public void Dispose()
    {
        if (_stopped)
            return;
        _stopped = true;
        _thread.Join();
        _ = Close(_epoll);
    }

    private void Run()
    {
        var events = new byte[MaxEvents * EventSize];
        while (!_stopped)
        {
            var count = Wait(_epoll, events, MaxEvents, PollTimeoutMs);
            for (var i = 0; i < count; i++)
            {
                var epollEvent = events.AsSpan(i * EventSize, EventSize);
                var handle = BinaryPrimitives.ReadInt32LittleEndian(epollEvent[(EventSize - 8)..]);
                if (_connections.TryGetValue(handle, out var connection))
                    connection.OnEvents(BinaryPrimitives.ReadUInt32LittleEndian(epollEvent));
            }
        }
    }

    private void Set(int operation, RespConnection connection, uint events)
    {
        Span<byte> bytes = stackalloc byte[16];
        var epollEvent = bytes[..EventSize];
        BinaryPrimitives.WriteUInt32LittleEndian(epollEvent, events);
        BinaryPrimitives.WriteInt64LittleEndian(epollEvent[(EventSize - 8)..], connection.Handle);
        if (Control(_epoll, operation, connection.Handle, ref MemoryMarshal.GetReference(bytes)) < 0)
            throw new Win32Exception();
    }

    // DllImport is used because LibraryImport requires unsafe code, which this project does not enable.
    [DllImport("libc", EntryPoint = "epoll_create1", SetLastError = true)]
    private static extern int Create(int flags);

    [DllImport("libc", EntryPoint = "epoll_ctl", SetLastError = true)]
    private static extern int Control(int epoll, int operation, int handle, ref byte epollEvent);

    [DllImport("libc", EntryPoint = "epoll_wait", SetLastError = true)]
    private static extern int Wait(int epoll, [Out] byte[] events, int count, int timeoutMs);

    [DllImport("libc", EntryPoint = "close")]
    private static extern int Close(int handle);
}
