using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

/// <summary>Writes frames into the payload of a datagram.</summary>
internal ref struct FrameWriter(Span<byte> buffer)
{
    /// <summary>The maximum size of a control frame in bytes.</summary>
    public const int MaxControlSize = 1 + 8 + 8 + 1;

    /// <summary>The maximum size of a STREAM frame header in bytes.</summary>
    public const int StreamOverhead = 1 + 8 + 8 + 4;

    private readonly Span<byte> _buffer = buffer;

    public int Length { get; private set; }

    public readonly int Remaining => _buffer.Length - Length;

    public void WriteAck(AckRanges ranges, long delayUs) => Length += ranges.WriteFrame(_buffer[Length..], delayUs);

    /// <summary>Appends PADDING frames until the payload has the given length.</summary>
    public void PadTo(int length)
    {
        if (Length >= length)
            return;
        _buffer[Length..length].Clear();
        Length = length;
    }

    public void WriteBye() => _buffer[Length++] = (byte)FrameType.Bye;

    public void WritePing() => _buffer[Length++] = (byte)FrameType.Ping;

    public void WriteOpen(FrameType type, long association)
    {
        _buffer[Length++] = (byte)type;
        WriteVarint(association);
    }

    public void WriteClose(long association, long end, bool abort)
    {
        _buffer[Length++] = (byte)FrameType.Close;
        WriteVarint(association);
        WriteVarint(end);
        _buffer[Length++] = abort ? (byte)1 : (byte)0;
    }

    /// <summary>Writes a STREAM frame with as much of the sender's pending data as fits.</summary>
    /// <returns>
    /// The number of data bytes written. If the sender has no pending data, the result is 0 and no frame is written.
    /// </returns>
    public int WriteStream(long association, StreamSender sender, out long offset)
    {
        // The header size depends on the data length, which is not known yet. Leave room for the largest possible header, copy
        // the data, and then close the gap if the actual header is shorter.
        var start = Length;
        var body = _buffer[(start + StreamOverhead)..];
        var count = sender.TakeSegment(body, out offset);
        if (count == 0)
            return 0;
        _buffer[Length++] = (byte)FrameType.Stream;
        WriteVarint(association);
        WriteVarint(offset);
        WriteVarint(count);
        if (Length < start + StreamOverhead)
            body[..count].CopyTo(_buffer[Length..]);
        Length += count;
        return count;
    }

    private void WriteVarint(long value) => Length += Varint.Write(_buffer[Length..], (ulong)value);
}
