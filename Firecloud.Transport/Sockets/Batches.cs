// Batches of datagrams that are sent or received with a single system call.
using System.Net;

namespace Firecloud.Transport.Sockets;

/// <summary>A per-thread batch of outgoing datagrams. The owning thread must flush the batch before it blocks.</summary>
internal sealed class SendBatch
{
    /// <summary>The maximum number of datagrams per system call.</summary>
    public const int MaxDatagrams = 64;

    // The size of the batch buffer in bytes, which is enough for four datagrams of the maximum UDP size.
    private const int BufferBytes = 256 * 1024;

    private readonly DatagramTable _table = new(MaxDatagrams, BufferBytes);
    private int _usedBytes;

    /// <summary>Gets or sets the sender that is currently filling the batch, or null if the batch is not in use.</summary>
    public DatagramSender? Owner { get; set; }

    public int Count { get; private set; }

    public DatagramTable Table => _table;

    /// <summary>Copies a datagram into the batch.</summary>
    /// <returns>False if the batch is full and must be sent first.</returns>
    public bool TryAdd(ReadOnlySpan<byte> datagram, SocketAddress to)
    {
        if (Count == MaxDatagrams || datagram.Length > BufferBytes - _usedBytes)
            return false;
        datagram.CopyTo(_table.AssignBuffer(Count, _usedBytes, datagram.Length));
        _table.SetDestination(Count, to);
        _usedBytes += datagram.Length;
        Count++;
        return true;
    }

    public void Clear()
    {
        Count = 0;
        _usedBytes = 0;
    }
}

/// <summary>A batch of datagrams that are received with one system call.</summary>
internal sealed class ReceiveBatch
{
    /// <summary>The buffer size per datagram in bytes, which fits any UDP datagram.</summary>
    private const int SlotBytes = 65_536;

    // A longer or negative wait means that the wall clock has been set.
    private const long MaxWaitUs = 1_000_000;

    private readonly DatagramTable _table;

    /// <param name="maxDatagrams">
    /// The maximum number of datagrams per system call, from 1 to <see cref="SendBatch.MaxDatagrams"/>.
    /// </param>
    public ReceiveBatch(int maxDatagrams)
    {
        MaxDatagrams = maxDatagrams;
        _table = new DatagramTable(maxDatagrams, maxDatagrams * SlotBytes);
        for (var i = 0; i < maxDatagrams; i++)
        {
            _table.AssignBuffer(i, i * SlotBytes, SlotBytes);
            _table.RequestArrivalTime(i);
        }
    }

    public int MaxDatagrams { get; }

    public DatagramTable Table => _table;

    /// <summary>
    /// Returns how long a datagram has waited in the socket, in microseconds, or 0 if that is unknown. Call this method once for
    /// each received datagram.
    /// </summary>
    /// <param name="index">The index of the datagram in the batch.</param>
    /// <param name="now">The current time of the system's wall clock.</param>
    public long TakeWaitUs(int index, DateTimeOffset now)
    {
        var waitUs = ((now - DateTimeOffset.UnixEpoch).Ticks / TimeSpan.TicksPerMicrosecond) - _table.GetArrivalTime(index);
        _table.RequestArrivalTime(index);
        return waitUs is > 0 and < MaxWaitUs ? waitUs : 0;
    }

    /// <summary>Returns a datagram from the most recent receive call.</summary>
    /// <param name="index">The index of the datagram in the batch.</param>
    /// <param name="from">The buffer that receives the source address.</param>
    /// <returns>The bytes of the datagram, which remain valid until the next receive call.</returns>
    public Span<byte> GetDatagram(int index, SocketAddress from)
    {
        _table.CopySource(index, from);
        return _table.AssignBuffer(index, index * SlotBytes, SlotBytes)[.._table.GetLength(index)];
    }
}
