// A client of the kv739 text datagram protocol (docs/reference/kv739.md).
//
// A call sends the same request from the same socket to one server after another, until a server responds with OK. All servers
// identify a request by the client address and the request ID, so the call is applied at most once regardless of which servers
// receive it.
using System.Collections.Concurrent;
using System.Diagnostics;

namespace Firecloud.Native;

/// <summary>The client that a call to kv739_init creates. This class is thread-safe.</summary>
internal sealed class TextClient : IDisposable
{
    /// <summary>The maximum number of servers in the server list.</summary>
    public const int MaxServers = 64;

    // The maximum number of pooled sockets. Concurrent calls beyond this number each open and close their own socket.
    private const int MaxIdleChannels = 256;

    // Request IDs are consecutive, so they are unique within the process. The first ID is random, so that a new process that gets
    // the same port does not repeat the IDs of its predecessor.
    private static ulong _lastId = RandomId();

    private readonly ServerEndpoint[] _servers;
    private readonly ConcurrentStack<Channel> _idleChannels = new();
    private volatile bool _disposed;
    private volatile int _preferred;

    private TextClient(ServerEndpoint[] servers) => _servers = servers;

    /// <summary>
    /// Gets or sets the total time for which a call retries, in milliseconds. The default is 5 s, which is longer than a node's
    /// own request timeout of 3 s.
    /// </summary>
    public int TimeoutMs { get; set; } = 5000;

    /// <summary>Creates a client from a list of server names.</summary>
    /// <param name="names">Between 1 and 64 server names of the form host:port, without duplicate addresses.</param>
    /// <returns>The client, or null if the list is invalid or a host cannot be resolved.</returns>
    public static TextClient? TryCreate(IReadOnlyList<byte[]> names)
    {
        if (names.Count is 0 or > MaxServers)
            return null;
        var servers = new ServerEndpoint[names.Count];
        for (var i = 0; i < servers.Length; i++)
        {
            if (ServerEndpoint.TryCreate(names[i]) is not { } server)
                return null;
            if (servers[..i].Any(s => s.EndPoint.Equals(server.EndPoint)))
                return null;
            servers[i] = server;
        }
        return new TextClient(servers);
    }

    /// <summary>
    /// Returns the retry delay after an attempt. The first three delays are 8, 13 and 50 ms, as in the original kv739 client.
    /// After that, the delay doubles from 100 ms up to 400 ms.
    /// </summary>
    /// <param name="attempt">The zero-based number of the attempt.</param>
    /// <returns>The time in milliseconds to wait for a response before trying the next server.</returns>
    public static int GetRetryDelayMs(int attempt) =>
        attempt switch
        {
            0 => 8,
            1 => 13,
            2 => 50,
            3 => 100,
            4 => 200,
            _ => 400,
        };

    /// <summary>Marks a server as unreachable or as reachable again.</summary>
    /// <param name="name">The server name exactly as it appears in the server list. Unknown names are ignored.</param>
    /// <param name="failed">True to mark the server as unreachable; false to mark it as reachable.</param>
    public void SetServerFailed(ReadOnlySpan<byte> name, bool failed)
    {
        foreach (var server in _servers)
        {
            if (server.IsNamed(name))
                server.Failed = failed;
        }
    }

    /// <summary>Reads the value of a key.</summary>
    /// <param name="key">The key to read, which must satisfy <see cref="TextCodec.IsValidKey"/>.</param>
    /// <param name="value">
    /// A buffer of 2,048 bytes that receives the value. The buffer is unchanged if the key has no value.
    /// </param>
    /// <returns>The length of the value in bytes, 0 if the key has no value, or -1 if the call failed.</returns>
    public int Get(ReadOnlySpan<byte> key, Span<byte> value)
    {
        if (!TextCodec.IsValidKey(key) || !IsAnyServerReachable())
            return -1;
        var channel = RentChannel();
        var id = Interlocked.Increment(ref _lastId);
        return ExecuteAndReturnChannel(channel, TextCodec.WriteGet(channel.Request, key, id), id, value);
    }

    /// <summary>Sets the value of a key and returns the previous value.</summary>
    /// <param name="key">The key to write, which must satisfy <see cref="TextCodec.IsValidKey"/>.</param>
    /// <param name="value">The new value, which must satisfy <see cref="TextCodec.IsValidValue"/>.</param>
    /// <param name="previousValue">
    /// A buffer of 2,048 bytes that receives the previous value, if there was one. The buffer may overlap the new value.
    /// </param>
    /// <returns>
    /// The length of the previous value in bytes, 0 if the key had no value, or -1 if the call failed. After a failure, the write
    /// may have been applied or may still be applied.
    /// </returns>
    public int Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Span<byte> previousValue)
    {
        if (!TextCodec.IsValidKey(key) || !TextCodec.IsValidValue(value) || !IsAnyServerReachable())
            return -1;
        var channel = RentChannel();
        var id = Interlocked.Increment(ref _lastId);
        return ExecuteAndReturnChannel(channel, TextCodec.WritePut(channel.Request, key, value, id), id, previousValue);
    }

    /// <summary>Closes the idle sockets. Calls in flight complete normally and then close their sockets.</summary>
    public void Dispose()
    {
        _disposed = true;
        while (_idleChannels.TryPop(out var channel))
            channel.Dispose();
    }

    private static ulong RandomId()
    {
        Span<byte> random = stackalloc byte[16];
        // A GUID is random enough, and avoids a dependency on a cryptography library.
        Guid.NewGuid().TryWriteBytes(random);
        return BitConverter.ToUInt64(random) ^ BitConverter.ToUInt64(random[8..]);
    }

    private bool IsAnyServerReachable() => Array.Exists(_servers, s => !s.Failed);

    private Channel RentChannel() => _idleChannels.TryPop(out var channel) ? channel : new Channel(_servers);

    private int ExecuteAndReturnChannel(Channel channel, int length, ulong id, Span<byte> value)
    {
        try
        {
            return Execute(channel, length, id, value);
        }
        finally
        {
            if (channel.IsBroken || _idleChannels.Count >= MaxIdleChannels)
                channel.Dispose();
            else
                _idleChannels.Push(channel);
            if (_disposed)
                Dispose();
        }
    }

    private int Execute(Channel channel, int length, ulong id, Span<byte> value)
    {
        var startedAt = Stopwatch.GetTimestamp();
        var failedMask = 0UL; // A bit mask of the servers that responded with FL (failure).
        var server = _preferred + _servers.Length - 1;
        for (var attempt = 0; TrySelectNextServer(ref server, failedMask); attempt++)
        {
            var remainingMs = TimeoutMs - Stopwatch.GetElapsedTime(startedAt).TotalMilliseconds;
            if (remainingMs <= 0)
                return -1;
            channel.Send(length, _servers[server]);
            var sentAt = Stopwatch.GetTimestamp();
            var wait = TimeSpan.FromMilliseconds(Math.Min(remainingMs, GetRetryDelayMs(attempt)));
            if (WaitForResponse(channel, id, sentAt, wait, ref failedMask, value) is { } bytes)
                return bytes;
        }
        return -1;
    }

    // Advances to the next server that is reachable and has not responded with FL (failure). One FL response does not fail the
    // call, because another server may be able to execute the request or may already be executing it.
    private bool TrySelectNextServer(ref int server, ulong failedMask)
    {
        for (var i = 1; i <= _servers.Length; i++)
        {
            var next = (server + i) % _servers.Length;
            if (_servers[next].Failed || (failedMask >> next & 1) != 0)
                continue;
            server = next;
            return true;
        }
        return false;
    }

    // Waits for a response and returns the result of the call. Returns null if the caller should try the next server, because the
    // wait timed out or a server responded with FL (failure).
    private int? WaitForResponse(Channel channel, ulong id, long sentAt, TimeSpan wait, ref ulong failedMask, Span<byte> value)
    {
        while (wait - Stopwatch.GetElapsedTime(sentAt) is var remaining && remaining > TimeSpan.Zero)
        {
            if (!channel.TryReceive(remaining, out var datagram))
                return null;
            var senderIndex = Array.FindIndex(_servers, s => s.Address.Equals(channel.RemoteAddress));
            if (senderIndex < 0 || _servers[senderIndex].Failed)
                continue;
            switch (TextCodec.ParseResponse(datagram, id, out var found))
            {
                case ResponseKind.Done:
                    _preferred = senderIndex;
                    // Fail if the value contains a NUL byte, which other APIs can write but a C string cannot represent.
                    if (found.Contains((byte)0))
                        return -1;
                    found.CopyTo(value);
                    return found.Length;
                case ResponseKind.Failed:
                    failedMask |= 1UL << senderIndex;
                    return null;
                default:
                    continue;
            }
        }
        return null;
    }
}
