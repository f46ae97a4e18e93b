// Tracks received packet numbers to detect duplicates and to write ACK frames (RFC 9000, sections 13.2.3 and 19.3).
//
// To bound memory, the oldest range is discarded when there are too many gaps, and all lower packet numbers are then treated as
// duplicates. This is safe because the sender declares such a packet lost and retransmits its frames in a new packet.
using Firecloud.Common.Primitives;

namespace Firecloud.Transport.Datagrams;

internal sealed class AckRanges
{
    /// <summary>
    /// The maximum number of packet number ranges kept for duplicate detection. Encrypted sessions rely on this history for
    /// replay protection, so do not reduce the value.
    /// </summary>
    public const int MaxTrackedRanges = 256;

    /// <summary>
    /// The maximum number of ranges in one ACK frame, which lists the newest ranges first. 32 ranges take up to about 200 bytes.
    /// </summary>
    public const int MaxRangesPerFrame = 32;

    private readonly RangeSet _received = new();
    private long _minAcceptedNumber;

    public long Largest { get; private set; } = -1;

    public int Count => _received.Count;

    /// <summary>Records a received packet number.</summary>
    /// <returns>False if the packet is a duplicate or is too old to be checked.</returns>
    public bool Add(long number)
    {
        if (number < _minAcceptedNumber || _received.Add(number, number + 1) == 0)
            return false;
        if (number > Largest)
            Largest = number;
        if (_received.Count > MaxTrackedRanges)
        {
            _minAcceptedNumber = _received[0].End;
            _received.RemoveAt(0);
        }
        return true;
    }

    /// <summary>
    /// Writes an ACK frame. The frame contains the type, the largest packet number, the delay and the number of additional
    /// ranges. Range lengths and gaps follow alternately, each encoded as its value minus one.
    /// </summary>
    /// <param name="destination">The destination buffer, which must hold at least <see cref="MaxFrameSize"/> bytes.</param>
    /// <param name="delayUs">The time since the packet with the largest number was received, in microseconds.</param>
    /// <returns>The number of bytes written.</returns>
    public int WriteFrame(Span<byte> destination, long delayUs)
    {
        Invariant.That(_received.Count > 0);
        var count = Math.Min(_received.Count, MaxRangesPerFrame);
        var top = _received[_received.Count - 1];
        destination[0] = (byte)FrameType.Ack;
        var offset = 1;
        offset += Varint.Write(destination[offset..], (ulong)(top.End - 1));
        offset += Varint.Write(destination[offset..], (ulong)Math.Clamp(delayUs, 0, 1 << 29));
        offset += Varint.Write(destination[offset..], (ulong)(count - 1));
        offset += Varint.Write(destination[offset..], (ulong)(top.Length - 1));
        for (var i = _received.Count - 2; i >= _received.Count - count; i--)
        {
            offset += Varint.Write(destination[offset..], (ulong)(_received[i + 1].Start - _received[i].End - 1));
            offset += Varint.Write(destination[offset..], (ulong)(_received[i].Length - 1));
        }
        return offset;
    }

    /// <summary>
    /// The maximum size of an ACK frame in bytes: the type byte, three varints, and two varints per range, with up to 8 bytes per
    /// varint.
    /// </summary>
    public const int MaxFrameSize = 1 + (3 * 8) + (MaxRangesPerFrame * 16);
}

/// <summary>A parsed ACK frame. The instance is reused to avoid allocations.</summary>
internal sealed class AckFrame
{
    private readonly Span64[] _ranges = new Span64[AckRanges.MaxRangesPerFrame];

    public long Largest { get; private set; }

    /// <summary>
    /// Gets the acknowledgement delay in microseconds: how long the peer waited to send this frame after it received the largest
    /// acknowledged packet.
    /// </summary>
    public long DelayUs { get; private set; }

    /// <summary>Gets the ranges of acknowledged packet numbers in descending order.</summary>
    public ReadOnlySpan<Span64> Ranges => _ranges.AsSpan(0, Count);

    private int Count { get; set; }

    /// <summary>Parses the fields of an ACK frame that follow the type byte.</summary>
    /// <returns>False if the frame is truncated, has too many ranges or contains a negative packet number.</returns>
    public bool TryRead(ref ReadOnlySpan<byte> source)
    {
        Count = 0;
        if (
            !Varint.TryRead(ref source, out var largest)
            || !Varint.TryRead(ref source, out var delay)
            || !Varint.TryRead(ref source, out var additionalRanges)
            || !Varint.TryRead(ref source, out var length)
            || additionalRanges >= AckRanges.MaxRangesPerFrame
            || length > largest
        )
        {
            return false;
        }
        Largest = largest;
        DelayUs = delay;
        _ranges[Count++] = new Span64(largest - length, largest + 1);
        for (var low = largest - length; additionalRanges > 0; additionalRanges--)
        {
            if (!Varint.TryRead(ref source, out var gap) || !Varint.TryRead(ref source, out length))
                return false;
            var end = low - gap - 1;
            low = end - length - 1;
            if (end <= 0 || low < 0)
                return false;
            _ranges[Count++] = new Span64(low, end);
        }
        return true;
    }
}
