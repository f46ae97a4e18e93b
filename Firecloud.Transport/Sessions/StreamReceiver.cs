// Reassembles the receiving side of a stream. Segments may arrive out of order or duplicated, and each complete message is
// delivered exactly once. In-order bytes are copied directly into their message. Out-of-order bytes wait in a ring buffer that is
// bounded by the receive window. The fragments in the stream form a second stream, which holds the background messages.
//
// A segment beyond the window or a message above the size limit is a protocol violation, for which the caller ends the session.
// Memory for a message is allocated only after its length is validated. For a client's large message, memory grows as the data
// arrives, so that a length prefix alone cannot force a large allocation.
using System.Buffers;
using System.Runtime.InteropServices;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

/// <param name="windowBytes">The receive window: the number of bytes that may arrive ahead of the first missing byte.</param>
/// <param name="maxMessageBytes">The maximum size of a message in bytes.</param>
/// <param name="slab">The allocator for message buffers.</param>
/// <param name="account">
/// The account that is charged for large messages and out-of-order data, or null if the memory is not accounted for.
/// </param>
internal sealed class StreamReceiver(int windowBytes, int maxMessageBytes, ReceiveSlab slab, IByteAccount? account = null)
{
    private const int InitialRingBytes = 16 * 1024;

    /// <summary>
    /// The maximum number of out-of-order ranges, which prevents a peer from wasting memory and CPU time with many tiny ranges.
    /// For comparison, 50 % loss with 1 MiB of small datagrams in flight creates about 3,000 ranges.
    /// </summary>
    public const int MaxGaps = 8_192;

    /// <summary>
    /// The maximum number of messages that one segment of a client may complete. The segment that fills a gap completes all
    /// messages in the window, and an empty message takes only one byte of it. A real message has about 100 bytes or more.
    /// </summary>
    public const int MaxClientMessagesPerSegment = 32 << 10;

    // The stream ranges that arrived out of order. Their bytes wait in the ring buffer, indexed by stream offset modulo the
    // buffer size.
    private readonly RangeSet _outOfOrder = new();
    private readonly byte[] _prefix = new byte[8];
    private byte[]? _ring;
    private int _ringSize;
    private int _prefixLength;
    private Memory<byte> _message;
    private int _length; // The total length of the current message. The buffer may be shorter until the data arrives.

    // The number of bytes received for the current message, or -1 while its length prefix is being read.
    private int _filled = -1;
    private long _reservedBytes;
    private StreamReceiver? _background;
    private int _missingFragmentBytes;

    /// <summary>Gets the next expected stream offset. All earlier bytes have been processed.</summary>
    public long NextOffset { get; private set; }

    /// <summary>Gets the offset of the message that has arrived in part, or null. Any thread may read this hint.</summary>
    public long? IncomingOffset => _filled is >= 0 and var filled ? NextOffset - filled : null;

    private bool AcceptsFragments { get; init; } = true;

    private StreamReceiver Background =>
        _background ??= new StreamReceiver(windowBytes, maxMessageBytes, slab, account) { AcceptsFragments = false };

    /// <summary>Processes a segment of the stream.</summary>
    /// <param name="offset">The stream offset of the segment's first byte.</param>
    /// <param name="data">The bytes of the segment.</param>
    /// <param name="completed">The list that receives the completed messages in order.</param>
    /// <returns>False if the segment violates the receive window, the message size limit or the memory budget.</returns>
    public bool TryReceive(long offset, ReadOnlySpan<byte> data, List<ReadOnlyMemory<byte>> completed)
    {
        var end = offset + data.Length;
        if (end <= NextOffset)
            return true;
        if (end > NextOffset + windowBytes)
            return false;
        if (offset > NextOffset)
            return TryBufferOutOfOrder(offset, data);
        if (!TryParse(data[(int)(NextOffset - offset)..], completed))
            return false;
        _outOfOrder.Remove(0, NextOffset);
        while (_outOfOrder.Count > 0 && _outOfOrder[0].Start == NextOffset)
        {
            var range = _outOfOrder[0];
            _outOfOrder.RemoveAt(0);
            if (!TryParseRing(range, completed))
                return false;
        }
        if (_outOfOrder.Count == 0)
            ReleaseRing();
        return true;
    }

    /// <summary>Releases all buffers and reserved memory. The receiver must not be used afterwards.</summary>
    public void Release()
    {
        ReleaseRing();
        ReleaseReservation();
        _message = default;
        _background?.Release();
    }

    private void ReleaseRing()
    {
        if (_ring is not null)
            ArrayPool<byte>.Shared.Return(_ring);
        account?.Release(_ringSize);
        _ring = null;
        _ringSize = 0;
    }

    private bool TryBufferOutOfOrder(long offset, ReadOnlySpan<byte> data)
    {
        if (_outOfOrder.Count >= MaxGaps || !TryEnsureRing((int)(offset + data.Length - NextOffset)))
            return false;
        _outOfOrder.Add(offset, offset + data.Length);
        CopyToRing(_ring!, _ringSize, offset, data);
        return true;
    }

    private bool TryEnsureRing(int needed)
    {
        if (needed <= _ringSize)
            return true;
        var size = InitialRingBytes;
        while (size < needed)
            size *= 2;
        if (account?.TryReserve(size) == false)
            return false;
        var ring = ArrayPool<byte>.Shared.Rent(size);
        for (var i = 0; i < _outOfOrder.Count; i++)
        {
            var start = _outOfOrder[i].Start;
            var end = _outOfOrder[i].End;
            while (start < end)
            {
                var from = (int)(start % _ringSize);
                var count = (int)Math.Min(end - start, _ringSize - from);
                CopyToRing(ring, size, start, _ring.AsSpan(from, count));
                start += count;
            }
        }
        ReleaseRing();
        _ring = ring;
        _ringSize = size;
        return true;
    }

    private static void CopyToRing(byte[] ring, int size, long offset, ReadOnlySpan<byte> data)
    {
        var position = (int)(offset % size);
        var first = Math.Min(data.Length, size - position);
        data[..first].CopyTo(ring.AsSpan(position));
        data[first..].CopyTo(ring);
    }

    private bool TryParseRing(Span64 range, List<ReadOnlyMemory<byte>> completed)
    {
        for (var start = range.Start; start < range.End; )
        {
            var position = (int)(start % _ringSize);
            var count = (int)Math.Min(range.End - start, _ringSize - position);
            if (!TryParse(_ring.AsSpan(position, count), completed))
                return false;
            start += count;
        }
        return true;
    }

    private bool TryParse(ReadOnlySpan<byte> data, List<ReadOnlyMemory<byte>> completed)
    {
        NextOffset += data.Length;
        while (!data.IsEmpty)
        {
            if (_missingFragmentBytes > 0)
            {
                var fragment = data[..Math.Min(data.Length, _missingFragmentBytes)];
                if (!Background.TryParse(fragment, completed))
                    return false;
                data = data[fragment.Length..];
                _missingFragmentBytes -= fragment.Length;
                continue;
            }
            if (_filled < 0 && !TryReadLength(ref data))
                return false;
            if (_filled < 0)
                // No message body follows yet, because the length prefix is incomplete or marks a fragment.
                continue;
            var count = Math.Min(data.Length, _length - _filled);
            if (_filled + count > _message.Length && !TryGrow(_filled + count))
                return false;
            data[..count].CopyTo(_message.Span[_filled..]);
            data = data[count..];
            _filled += count;
            if (_filled < _length)
                return true;
            if (account is not null && completed.Count >= MaxClientMessagesPerSegment)
                return false;
            completed.Add(_message[.._length]);
            ReleaseReservation();
            _message = default;
            _filled = -1;
        }
        return true;
    }

    // The buffer doubles in size, so that each byte is copied once on average.
    private bool TryGrow(int needed)
    {
        var size = Math.Min(_length, Math.Max(needed, Math.Max(2 * _message.Length, ReceiveSlab.Size)));
        if (account?.TryReserve(size) == false)
            return false;
        var larger = slab.Allocate(size);
        _message.Span[.._filled].CopyTo(larger.Span);
        ReleaseReservation();
        _message = larger;
        _reservedBytes = size;
        return true;
    }

    private void ReleaseReservation()
    {
        if (_reservedBytes > 0)
            account?.Release(_reservedBytes);
        _reservedBytes = 0;
    }

    private bool TryReadLength(ref ReadOnlySpan<byte> data)
    {
        _prefix[_prefixLength++] = data[0];
        data = data[1..];
        if (_prefixLength < 1 << (_prefix[0] >> 6))
            return true;
        var prefix = (ReadOnlySpan<byte>)_prefix;
        Varint.TryRead(ref prefix, out var length);
        _prefixLength = 0;
        var isFragment = AcceptsFragments && (length & StreamSender.FragmentFlag) != 0;
        if (isFragment)
            length -= StreamSender.FragmentFlag;
        if (length > maxMessageBytes)
            return false;
        if (isFragment)
        {
            _missingFragmentBytes = (int)length;
            return true;
        }
        _length = (int)length;
        _filled = 0;
        var growsOnDemand = account is not null && ReceiveSlab.IsLarge(_length);
        _message = growsOnDemand ? default : slab.Allocate(_length);
        return !growsOnDemand || account!.TryAdmitMessage(_length);
    }
}

/// <summary>
/// Allocates the buffers for received messages. Small messages are slices of a shared array that the garbage collector frees.
/// Medium messages use pooled arrays, which the recipient may return with <c>Frame.Release</c>. Each session has one
/// instance, which the link lock protects.
/// </summary>
internal sealed class ReceiveSlab
{
    /// <summary>The size of each shared array in bytes. The value is below 85,000 to avoid the large object heap.</summary>
    public const int Size = 64 * 1024;

    // The maximum size, in bytes, of a message that shares an array with other messages.
    private const int MaxSharedBytes = 256;

    private Memory<byte> _free;

    /// <summary>
    /// Returns the pooled array that backs a complete message, or null if the message is not pooled. The array may be returned to
    /// the pool once the message is no longer used.
    /// </summary>
    public static byte[]? GetPooledArray(ReadOnlyMemory<byte> message) =>
        IsPooled(message.Length) && MemoryMarshal.TryGetArray(message, out var segment) ? segment.Array : null;

    /// <summary>
    /// Returns true if a message of the given length is large enough to be charged to the sending client's memory budget.
    /// </summary>
    public static bool IsLarge(int length) => length > Size / 4;

    public Memory<byte> Allocate(int length)
    {
        if (IsPooled(length))
            return ArrayPool<byte>.Shared.Rent(length).AsMemory(0, length);
        if (length > Size)
            return GC.AllocateUninitializedArray<byte>(length);
        if (length > _free.Length)
            _free = GC.AllocateUninitializedArray<byte>(Size);
        var buffer = _free[..length];
        _free = _free[length..];
        return buffer;
    }

    private static bool IsPooled(int length) => length is > MaxSharedBytes and <= Size;
}
