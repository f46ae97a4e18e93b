// The datagrams that a thread sends between BeginBatch and EndBatch are transmitted with as few system calls as the platform
// allows. No datagram is held beyond the end of its batch. Outside a batch, each datagram is sent immediately.
//
// This class is thread-safe without locks, because each thread has its own batch.
using System.Net;
using Firecloud.Common.Primitives;
using Firecloud.Common.Timing;

namespace Firecloud.Transport.Sockets;

/// <summary>Sends datagrams individually or in batches, and applies any injected faults.</summary>
/// <param name="socket">The socket to send from.</param>
/// <param name="faults">The fault injector that tests use.</param>
/// <param name="alarm">The alarm that wakes the timer thread when a delayed datagram is due.</param>
/// <param name="datagramsPerCall">The maximum number of datagrams per system call. A value of 1 disables batching.</param>
internal sealed class DatagramSender(UdpSocket socket, LinkFaults faults, Alarm alarm, int datagramsPerCall)
{
    [ThreadStatic]
    private static SendBatch? _threadBatch;

    [ThreadStatic]
    private static byte[]? _threadBuffer;

    private long _datagrams;
    private long _bytes;

    /// <summary>Gets the calling thread's scratch buffer, which holds one datagram between building and sending.</summary>
    public static byte[] ThreadBuffer => _threadBuffer ??= GC.AllocateUninitializedArray<byte>(65_536, pinned: true);

    public long Datagrams => Interlocked.Read(ref _datagrams);

    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Gets whether several datagrams can be sent with one system call.</summary>
    public bool SupportsBatching => datagramsPerCall > 1 && socket.SupportsBatching;

    /// <summary>Sends a datagram, or adds it to the calling thread's current batch.</summary>
    /// <param name="datagram">The datagram, which is copied if it is batched or delayed.</param>
    /// <param name="to">The destination address.</param>
    /// <param name="key">The same destination as a lookup key, which selects the faults to inject.</param>
    public void Send(ReadOnlySpan<byte> datagram, SocketAddress to, PeerKey key)
    {
        Interlocked.Increment(ref _datagrams);
        Interlocked.Add(ref _bytes, datagram.Length);
        if (!faults.IsActive)
        {
            SendOrBatch(datagram, to);
            return;
        }
        for (var copies = faults.ApplyToOutgoing(key, datagram, to, MonotonicClock.NowUs); copies > 0; copies--)
            SendOrBatch(datagram, to);
        alarm.Set(faults.NextDueUs);
    }

    /// <summary>Starts batching the datagrams that the calling thread sends.</summary>
    /// <returns>
    /// The value to pass to <see cref="EndBatch"/>. The result is false if a batch is already active or batching is disabled.
    /// </returns>
    public bool BeginBatch()
    {
        if (!SupportsBatching)
            return false;
        var batch = _threadBatch ??= new SendBatch();
        if (batch.Owner is not null)
            return false;
        batch.Owner = this;
        return true;
    }

    /// <summary>Sends all datagrams batched so far. Batching stops only if this call ends the outermost batch.</summary>
    /// <param name="isOutermost">The value that <see cref="BeginBatch"/> returned.</param>
    public void EndBatch(bool isOutermost)
    {
        if (_threadBatch is not { } batch || batch.Owner != this)
            return;
        if (batch.Count > 0)
            socket.Send(batch);
        if (isOutermost)
            batch.Owner = null;
    }

    // Sends the datagram immediately, or adds it to the batch if a batch is active.
    private void SendOrBatch(ReadOnlySpan<byte> datagram, SocketAddress to)
    {
        if (_threadBatch is not { } batch || batch.Owner != this)
        {
            socket.Send(datagram, to);
            return;
        }
        if (!batch.TryAdd(datagram, to))
        {
            socket.Send(batch);
            Invariant.That(batch.TryAdd(datagram, to));
        }
        if (batch.Count >= datagramsPerCall)
            socket.Send(batch);
    }
}
