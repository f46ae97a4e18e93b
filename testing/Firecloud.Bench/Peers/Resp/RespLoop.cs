using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.ComponentModel;
using System.Runtime.InteropServices;
using Firecloud.Bench.Load;

namespace Firecloud.Bench.Peers.Resp;

/// <summary>
/// A single-threaded epoll(7) event loop for all connections, like that of redis-benchmark. The loop minimizes client CPU usage
/// because the servers share the same cores. This class requires Linux.
/// </summary>
internal sealed class RespLoop : IDisposable
{
    private const int Add = 1;
    private const int Change = 3;
    private const int WakeMs = 100;
    private const int MostEvents = 512;
    private const uint In = 0x001;
    private const uint Out = 0x004;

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

    /// <summary>Opens connections that are distributed over the given local ports.</summary>
    public IReadOnlyList<IConnection> Connect(int connections, int[] ports, RespDialect dialect, Dataset data) =>
        [.. Enumerable.Range(0, connections).Select(i => new RespConnection(this, ports[i % ports.Length], dialect, data))];

    /// <summary>Gets a value indicating whether the current thread is the event loop thread.</summary>
    public bool IsCurrent => Environment.CurrentManagedThreadId == _thread.ManagedThreadId;

    public void Register(RespConnection connection)
    {
        _connections[connection.Handle] = connection;
        Set(Add, connection, In);
    }

    public void Forget(RespConnection connection) => _connections.TryRemove(connection.Handle, out _);

    /// <summary>Enables or disables the notification that a connection's socket is writable.</summary>
    public void WantRoom(RespConnection connection, bool want) => Set(Change, connection, want ? In | Out : In);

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
        var events = new byte[MostEvents * EventSize];
        while (!_stopped)
        {
            var count = Wait(_epoll, events, MostEvents, WakeMs);
            for (var i = 0; i < count; i++)
            {
                var one = events.AsSpan(i * EventSize, EventSize);
                var handle = BinaryPrimitives.ReadInt32LittleEndian(one[(EventSize - 8)..]);
                if (_connections.TryGetValue(handle, out var connection))
                    connection.Ready(BinaryPrimitives.ReadUInt32LittleEndian(one));
            }
        }
    }

    private void Set(int what, RespConnection connection, uint events)
    {
        Span<byte> bytes = stackalloc byte[16];
        var one = bytes[..EventSize];
        BinaryPrimitives.WriteUInt32LittleEndian(one, events);
        BinaryPrimitives.WriteInt64LittleEndian(one[(EventSize - 8)..], connection.Handle);
        if (Control(_epoll, what, connection.Handle, ref MemoryMarshal.GetReference(bytes)) < 0)
            throw new Win32Exception();
    }

    // DllImport is used because LibraryImport requires unsafe code, which this project does not enable.
    [DllImport("libc", EntryPoint = "epoll_create1", SetLastError = true)]
    private static extern int Create(int flags);

    [DllImport("libc", EntryPoint = "epoll_ctl", SetLastError = true)]
    private static extern int Control(int epoll, int what, int handle, ref byte one);

    [DllImport("libc", EntryPoint = "epoll_wait", SetLastError = true)]
    private static extern int Wait(int epoll, [Out] byte[] events, int count, int timeoutMs);

    [DllImport("libc", EntryPoint = "close")]
    private static extern int Close(int handle);
}
