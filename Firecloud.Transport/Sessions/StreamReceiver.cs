// StreamReceiver.cs - the other direction: pieces of a stream in any order and number, whole messages out, each exactly once.
// Bytes in order go straight to the message they belong to; bytes out of order wait in a ring no larger than the window.
//
// LIMITS   a piece beyond the window or a message above the limit is a violation: the caller ends the session. The memory for
//          a message is only taken once its length was checked; of a client's message, as its bytes come: an announcement costs
//          it nothing.
using System.Buffers;
using System.Runtime.InteropServices;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Links;

namespace Firecloud.Transport.Sessions;

/// <param name="windowBytes">Bytes that may arrive ahead of a missing piece.</param>
/// <param name="maxMessageBytes">Bytes of the longest message.</param>
/// <param name="slab">Memory for messages.</param>
/// <param name="account">Pays for large messages and for pieces out of order; null where that is not counted.</param>
internal sealed class StreamReceiver(int windowBytes, int maxMessageBytes, ReceiveSlab slab, IByteAccount? account = null)
{
    private const int FirstRing = 16 * 1024;

    /// <summary>Pieces with gaps between them. A sender with 1 MiB on its way in small datagrams, of which every other one is
    /// lost, makes some 3,000; single bytes with gaps would take more memory than they bring, and more time each.</summary>
    public const int MaxGaps = 8_192;

    private readonly RangeSet _held = new(); // out of order, kept in _ring at offset modulo its size
    private readonly byte[] _prefix = new byte[8];
    private byte[]? _ring;
    private int _ringSize;
    private int _prefixLength;
    private Memory<byte> _message;
    private int _length; // of the whole message; _message may be shorter until its bytes come
    private int _filled = -1; // bytes of _message that are there; -1 while its length is read
    private long _paidBytes;

    /// <summary>Everything below has been taken in.</summary>
    public long Next { get; private set; }

    /// <summary>Takes a piece.</summary>
    /// <param name="offset">Where it begins in the stream.</param>
    /// <param name="data">Its bytes.</param>
    /// <param name="completed">Messages that it completed are added, in order.</param>
    /// <returns>False on a violation of the limits.</returns>
    public bool TryReceive(long offset, ReadOnlySpan<byte> data, List<ReadOnlyMemory<byte>> completed)
    {
        var end = offset + data.Length;
        if (end <= Next)
            return true;
        if (end > Next + windowBytes)
            return false;
        if (offset > Next)
            return TryHold(offset, data);
        if (!TryParse(data[(int)(Next - offset)..], completed))
            return false;
        _held.Remove(0, Next);
        while (_held.Count > 0 && _held[0].Start == Next)
        {
            var range = _held[0];
            _held.RemoveAt(0);
            if (!TryParseRing(range, completed))
                return false;
        }
        if (_held.Count == 0)
            ReleaseRing();
        return true;
    }

    /// <summary>Gives everything back; nothing may be received afterwards.</summary>
    public void Release()
    {
        ReleaseRing();
        GiveBack();
    }

    private void ReleaseRing()
    {
        if (_ring is not null)
            ArrayPool<byte>.Shared.Return(_ring);
        account?.Give(_ringSize);
        (_ring, _ringSize) = (null, 0);
    }

    private bool TryHold(long offset, ReadOnlySpan<byte> data)
    {
        if (_held.Count >= MaxGaps || !TryEnsureRing((int)(offset + data.Length - Next)))
            return false;
        _held.Add(offset, offset + data.Length);
        CopyToRing(_ring!, _ringSize, offset, data);
        return true;
    }

    private bool TryEnsureRing(int needed)
    {
        if (needed <= _ringSize)
            return true;
        var size = FirstRing;
        while (size < needed)
            size *= 2;
        if (account?.TryTake(size) == false)
            return false;
        var ring = ArrayPool<byte>.Shared.Rent(size);
        for (var i = 0; i < _held.Count; i++)
        {
            var (start, end) = (_held[i].Start, _held[i].End);
            while (start < end)
            {
                var from = (int)(start % _ringSize);
                var count = (int)Math.Min(end - start, _ringSize - from);
                CopyToRing(ring, size, start, _ring.AsSpan(from, count));
                start += count;
            }
        }
        ReleaseRing();
        (_ring, _ringSize) = (ring, size);
        return true;
    }

    private static void CopyToRing(byte[] ring, int size, long offset, ReadOnlySpan<byte> data)
    {
        var at = (int)(offset % size);
        var first = Math.Min(data.Length, size - at);
        data[..first].CopyTo(ring.AsSpan(at));
        data[first..].CopyTo(ring);
    }

    private bool TryParseRing(Span64 range, List<ReadOnlyMemory<byte>> completed)
    {
        for (var start = range.Start; start < range.End; )
        {
            var at = (int)(start % _ringSize);
            var count = (int)Math.Min(range.End - start, _ringSize - at);
            if (!TryParse(_ring.AsSpan(at, count), completed))
                return false;
            start += count;
        }
        return true;
    }

    private bool TryParse(ReadOnlySpan<byte> data, List<ReadOnlyMemory<byte>> completed)
    {
        Next += data.Length;
        while (!data.IsEmpty)
        {
            if (_filled < 0 && !TryReadLength(ref data))
                return false;
            if (_filled < 0)
                continue; // the length is not complete; an empty message goes on and completes without data
            var count = Math.Min(data.Length, _length - _filled);
            if (_filled + count > _message.Length && !TryGrow(_filled + count))
                return false;
            data[..count].CopyTo(_message.Span[_filled..]);
            data = data[count..];
            _filled += count;
            if (_filled < _length)
                return true;
            completed.Add(_message[.._length]);
            GiveBack();
            (_message, _filled) = (default, -1);
        }
        return true;
    }

    // By doubling, so that each byte is copied once on average.
    private bool TryGrow(int needed)
    {
        var size = Math.Min(_length, Math.Max(needed, Math.Max(2 * _message.Length, ReceiveSlab.Size)));
        if (account?.TryTake(size) == false)
            return false;
        var larger = slab.Take(size);
        _message.Span[.._filled].CopyTo(larger.Span);
        GiveBack();
        (_message, _paidBytes) = (larger, size);
        return true;
    }

    private void GiveBack()
    {
        if (_paidBytes > 0)
            account?.Give(_paidBytes);
        _paidBytes = 0;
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
        if (length > maxMessageBytes)
            return false;
        (_length, _filled) = ((int)length, 0);
        var grows = account is not null && ReceiveSlab.IsLarge(_length);
        _message = grows ? default : slab.Take(_length);
        return true;
    }
}

/// <summary>
/// Memory for received messages. Small ones are slices of large arrays that the garbage collector frees. Batches get arrays of
/// the pool, which their receiver may give back (<see cref="Frame.Release"/>). One per session, used under its lock.
/// </summary>
internal sealed class ReceiveSlab
{
    /// <summary>Bytes per array; below 85,000 it stays out of the large-object heap.</summary>
    public const int Size = 64 * 1024;

    private const int MostShared = 256; // bytes of a message that lies in the array of others

    private Memory<byte> _rest;

    /// <summary>The array of a whole message where it is the pool's, else null. Who is done with it may give it back.</summary>
    public static byte[]? PooledArrayOf(ReadOnlyMemory<byte> message) =>
        IsPooled(message.Length) && MemoryMarshal.TryGetArray(message, out var whole) ? whole.Array : null;

    /// <summary>Whether a message of a length is counted for the client that sends it.</summary>
    public static bool IsLarge(int length) => length > Size / 4;

    public Memory<byte> Take(int length)
    {
        if (IsPooled(length))
            return ArrayPool<byte>.Shared.Rent(length).AsMemory(0, length);
        if (length > Size)
            return GC.AllocateUninitializedArray<byte>(length);
        if (length > _rest.Length)
            _rest = GC.AllocateUninitializedArray<byte>(Size);
        var taken = _rest[..length];
        _rest = _rest[length..];
        return taken;
    }

    private static bool IsPooled(int length) => length is > MostShared and <= Size;
}
