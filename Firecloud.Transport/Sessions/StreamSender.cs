// The sending side of an association, which converts messages into a byte stream. Each message is encoded as a varint length
// followed by its bytes. A packet can carry any segment of the stream, so fragmentation, coalescing and retransmission need no
// special handling.
//
// A background message has the same encoding, but is split into fragments that are interleaved with the other messages.
//
// TryWrite is thread-safe. The lock of the owning link protects all other methods.
//
// The queued and unacknowledged bytes are limited by the queue capacity, and the bytes in flight are limited by the peer's
// receive window. A message is never truncated, because DropUnsent only drops messages of which no byte has been sent.
using System.Buffers;
using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using Firecloud.Common.Primitives;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

/// <param name="capacityBytes">
/// The maximum number of bytes that may be queued or unacknowledged. A message of any size is accepted while less than half of
/// this capacity is in use.
/// </param>
/// <param name="windowBytes">The maximum number of bytes in flight.</param>
/// <param name="account">
/// The account that is charged for queued messages, or null if the memory is not accounted for. The account replaces the capacity
/// as the limit, because a rejected message would wait in Akka's buffer without being charged.
/// </param>
internal sealed class StreamSender(long capacityBytes, long windowBytes, IByteAccount? account = null)
{
    /// <summary>The bit that marks a fragment in a length prefix. No message is long enough to set this bit.</summary>
    public const int FragmentFlag = 1 << 29;

    private readonly record struct Message(long Start, ReadOnlyMemory<byte> Body, long Cost, bool IsPooled, bool IsFragment)
    {
        public ulong Prefix => (ulong)(IsFragment ? Body.Length | FragmentFlag : Body.Length);
        public int PrefixLength => Varint.Size(Prefix);
        public long End => Start + PrefixLength + Body.Length;
    }

    /// <summary>
    /// The fixed overhead, in bytes, that each queued message adds to the queue size. The overhead prevents an unlimited number
    /// of empty messages from being queued.
    /// </summary>
    private const int MessageOverhead = 64;

    private const int FragmentBytes = 16 << 10;

    // The maximum number of bytes of other messages between two fragments. The limit keeps a background message from starving.
    private const int MaxBytesBetweenFragments = 4 * FragmentBytes;

    private readonly ConcurrentQueue<(ReadOnlyMemory<byte> Body, bool IsPooled)> _pending = new();
    private ConcurrentQueue<ReadOnlyMemory<byte>>? _background; // Created on demand, because few associations need it.
    private ReadOnlyMemory<byte> _backgroundRest; // The part of the current background message that is not in the stream yet.
    private long _lastFragmentEnd;

    // The messages that have been assigned a stream offset and are not yet fully acknowledged. The entries before index _head are
    // no longer in use.
    private readonly List<Message> _messages = [];
    private readonly RangeSet _acked = new(); // The stream ranges that were acknowledged out of order.
    private readonly RangeSet _lost = new();
    private int _head;
    private long _queuedBytes;
    private long _backgroundBytes; // The part of the queued bytes that later messages overtake.
    private long _nextOffset; // The offset of the first byte that has never been sent.
    private long _endOffset; // The end offset of the last message appended to the stream.
    private long _ackedOffset; // All bytes below this offset are acknowledged.
    private volatile bool _closed;
    private volatile bool _abandoned;

    /// <summary>Gets the number of bytes that are queued or unacknowledged. This property is thread-safe.</summary>
    public long QueuedBytes => Interlocked.Read(ref _queuedBytes);

    /// <summary>Gets the queued bytes that a new message would have to wait for. Any thread may read this hint.</summary>
    public long ForegroundBytes => QueuedBytes - Interlocked.Read(ref _backgroundBytes);

    /// <summary>Gets whether less than half of the queue capacity is in use. This property is thread-safe.</summary>
    public bool HasCapacity => QueuedBytes < capacityBytes / 2;

    public bool IsClosed => _closed;

    /// <summary>Gets whether the peer has acknowledged all queued bytes.</summary>
    public bool IsFlushed => _ackedOffset == _endOffset && !HasPending;

    /// <summary>Gets the end offset of the stream, which is final once the stream is closed.</summary>
    public long End => _endOffset;

    /// <summary>Gets whether <see cref="TakeSegment"/> would return any data.</summary>
    public bool HasData =>
        _lost.Count > 0 || ((_nextOffset < _endOffset || HasPending) && _nextOffset < _ackedOffset + windowBytes);

    /// <summary>Gets whether a background message has unsent fragments. Any thread may read this property as a hint.</summary>
    public bool HasBackground => !_backgroundRest.IsEmpty || _background is { IsEmpty: false };

    private bool HasPending => !_pending.IsEmpty || HasBackground;

    /// <summary>Queues a message. This method is thread-safe and does not block.</summary>
    /// <param name="message">The message, which must not be modified afterwards.</param>
    /// <param name="isPooled">
    /// True if the message exclusively owns an array from the shared pool, which is returned after the message is acknowledged.
    /// </param>
    /// <param name="isBackground">True if later messages may overtake this one. Its buffer is never returned to the pool.</param>
    /// <returns>False if the stream is closed, or the queue capacity or the memory budget is exhausted.</returns>
    public bool TryWrite(ReadOnlyMemory<byte> message, bool isPooled = false, bool isBackground = false)
    {
        if (_closed)
            return false;
        var queuedBytes = Interlocked.Add(ref _queuedBytes, Cost(message));
        var isFull = queuedBytes > capacityBytes && queuedBytes - Cost(message) >= capacityBytes / 2;
        if (account is null ? isFull : !account.TryReserve(Cost(message)))
        {
            Interlocked.Add(ref _queuedBytes, -Cost(message));
            return false;
        }
        if (isBackground)
        {
            Interlocked.Add(ref _backgroundBytes, message.Length);
            LazyInitializer.EnsureInitialized(ref _background, static () => new()).Enqueue(message);
        }
        else
        {
            _pending.Enqueue((message, isPooled));
        }
        if (_abandoned)
            DropAll(); // Another thread abandoned the stream during this write, so discard the message.
        return true;
    }

    /// <summary>Copies the next segment to send. Lost data has priority over new data.</summary>
    /// <param name="destination">The destination buffer, which is filled with as much data as is available.</param>
    /// <param name="offset">The stream offset of the segment's first byte.</param>
    /// <returns>The number of bytes copied, or 0 if there is nothing to send.</returns>
    public int TakeSegment(Span<byte> destination, out long offset)
    {
        offset = _nextOffset;
        if (destination.IsEmpty)
            return 0;
        if (_lost.Count > 0)
        {
            var range = _lost[0];
            var size = (int)Math.Min(range.Length, destination.Length);
            offset = range.Start;
            Copy(offset, destination[..size]);
            _lost.Remove(offset, offset + size);
            return size;
        }
        var limit = Math.Min(_ackedOffset + windowBytes, _nextOffset + destination.Length);
        while (_endOffset < limit && TryAppendPending()) { }
        var count = (int)Math.Max(0, Math.Min(limit, _endOffset) - _nextOffset);
        if (count == 0)
            return 0;
        Copy(_nextOffset, destination[..count]);
        _nextOffset += count;
        return count;
    }

    /// <summary>Closes the stream for writing. Messages that are already queued are still sent.</summary>
    public void Close()
    {
        _closed = true;
        while (TryAppendPending()) { }
    }

    /// <summary>Discards all queued and unacknowledged data, because the association was aborted.</summary>
    public void Abandon()
    {
        _closed = true;
        _abandoned = true;
        _messages.Clear();
        _lost.Clear();
        _acked.Clear();
        _backgroundRest = default;
        _head = 0;
        _nextOffset = _endOffset;
        _ackedOffset = _endOffset;
        DropAll();
    }

    /// <summary>
    /// Drops the messages that have not been sent yet, because they would be stale by the time the peer is reachable again. The
    /// first message of the stream is kept because it is Akka's handshake.
    /// </summary>
    /// <returns>The number of dropped messages.</returns>
    public int DropUnsent()
    {
        if (_closed)
            return 0;
        if (_endOffset == 0)
            TryAppendPending();
        var dropped = 0;
        while (_pending.TryDequeue(out var message))
        {
            Release(Cost(message.Body));
            dropped++;
        }
        while (_background is not null && _background.TryDequeue(out var message))
        {
            Interlocked.Add(ref _backgroundBytes, -message.Length);
            Release(Cost(message));
            dropped++;
        }
        return dropped;
    }

    public void OnAcked(long offset, int length)
    {
        if (_head == _messages.Count)
            return; // The stream was abandoned, or the acknowledgement is for data that is already released.
        var end = offset + length;
        _lost.Remove(offset, end);
        if (offset > _ackedOffset)
        {
            _acked.Add(offset, end);
            return;
        }
        _ackedOffset = Math.Max(_ackedOffset, end);
        while (_acked.Count > 0 && _acked[0].Start <= _ackedOffset)
        {
            _ackedOffset = Math.Max(_ackedOffset, _acked[0].End);
            _acked.RemoveAt(0);
        }
        ReleaseAcked();
    }

    public void OnLost(long offset, int length)
    {
        if (_head == _messages.Count)
            return;
        var start = Math.Max(offset, _ackedOffset);
        var end = offset + length;
        if (start >= end)
            return;
        _lost.Add(start, end);
        for (var i = 0; i < _acked.Count && _acked[i].Start < end; i++)
            _lost.Remove(_acked[i].Start, _acked[i].End);
    }

    private void Release(long cost)
    {
        Interlocked.Add(ref _queuedBytes, -cost);
        account?.Release(cost);
    }

    private void DropAll()
    {
        _pending.Clear();
        _background?.Clear();
        var remainingBytes = Interlocked.Exchange(ref _queuedBytes, 0);
        if (remainingBytes != 0)
            account?.Release(remainingBytes);
    }

    private static long Cost(ReadOnlyMemory<byte> message) => message.Length + MessageOverhead;

    private bool TryAppendPending()
    {
        if (_endOffset - _lastFragmentEnd >= MaxBytesBetweenFragments && TryAppendFragment())
            return true;
        if (!_pending.TryDequeue(out var pending))
            return TryAppendFragment();
        Append(new Message(_endOffset, pending.Body, Cost(pending.Body), pending.IsPooled, IsFragment: false));
        return true;
    }

    // Appends the next fragment of a background message. The length prefix is sent as a separate first fragment, so that the
    // remaining fragments can be slices of the message and need no copying.
    private bool TryAppendFragment()
    {
        if (!_backgroundRest.IsEmpty)
        {
            var slice = _backgroundRest[..Math.Min(_backgroundRest.Length, FragmentBytes)];
            _backgroundRest = slice.Length == _backgroundRest.Length ? default : _backgroundRest[slice.Length..];
            Interlocked.Add(ref _backgroundBytes, -slice.Length);
            Append(new Message(_endOffset, slice, slice.Length, IsPooled: false, IsFragment: true));
        }
        else if (_background is not null && _background.TryDequeue(out _backgroundRest))
        {
            var prefix = new byte[Varint.Size((ulong)_backgroundRest.Length)];
            Varint.Write(prefix, (ulong)_backgroundRest.Length);
            Append(new Message(_endOffset, prefix, MessageOverhead, IsPooled: false, IsFragment: true));
        }
        else
        {
            return false;
        }
        _lastFragmentEnd = _endOffset;
        return true;
    }

    private void Append(in Message message)
    {
        _messages.Add(message);
        _endOffset = message.End;
    }

    private void ReleaseAcked()
    {
        while (_head < _messages.Count && _messages[_head].End <= _ackedOffset)
        {
            var (_, body, cost, isPooled, _) = _messages[_head];
            _messages[_head++] = default;
            Release(cost);
            if (isPooled && MemoryMarshal.TryGetArray(body, out var array))
                ArrayPool<byte>.Shared.Return(array.Array!);
        }
        if (_head < 64 && _head < _messages.Count)
            return;
        if (_head * 2 < _messages.Count)
            return;
        _messages.RemoveRange(0, _head);
        _head = 0;
    }

    private void Copy(long offset, Span<byte> destination)
    {
        Span<byte> prefix = stackalloc byte[8];
        for (var i = IndexOf(offset); !destination.IsEmpty; i++)
        {
            var message = _messages[i];
            var position = (int)(offset - message.Start);
            var prefixLength = message.PrefixLength;
            if (position < prefixLength)
            {
                Varint.Write(prefix, message.Prefix);
                var prefixBytes = Math.Min(prefixLength - position, destination.Length);
                prefix.Slice(position, prefixBytes).CopyTo(destination);
                destination = destination[prefixBytes..];
                offset += prefixBytes;
                position += prefixBytes;
            }
            if (destination.IsEmpty)
                return;
            var count = Math.Min(message.Body.Length - (position - prefixLength), destination.Length);
            message.Body.Span.Slice(position - prefixLength, count).CopyTo(destination);
            destination = destination[count..];
            offset += count;
        }
    }

    private int IndexOf(long offset)
    {
        var low = _head;
        var high = _messages.Count - 1;
        while (low < high)
        {
            var middle = (low + high) / 2;
            if (_messages[middle].End > offset)
                high = middle;
            else
                low = middle + 1;
        }
        Invariant.That(low < _messages.Count && _messages[low].Start <= offset && offset < _messages[low].End);
        return low;
    }
}
