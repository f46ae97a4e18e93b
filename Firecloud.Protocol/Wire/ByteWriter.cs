using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;

namespace Firecloud.Protocol;

/// <summary>
/// Writes the primitive encodings of docs/wire-format.md, which are LEB128 varints, little-endian fixed-size numbers and
/// length-prefixed byte sequences.
/// </summary>
/// <remarks>
/// The writer enforces the same bounds as <see cref="ByteReader"/>, so that it never produces data that cannot be read back.
/// Callers validate external input first, so an out-of-range value is an invariant violation.
/// </remarks>
internal sealed class ByteWriter(int members, int shards, int capacity = 1024)
{
    private byte[] _buffer = new byte[capacity];

    /// <summary>Gets or sets the number of members, which is the exclusive upper bound for member indexes.</summary>
    public int Members { get; set; } = members;

    public int Shards => shards;

    /// <summary>Gets the size of the internal buffer, in bytes.</summary>
    public int Capacity => _buffer.Length;

    public int Length { get; private set; }

    public byte[] ToArray() => Written.ToArray();

    /// <summary>Gets the bytes written so far. The span is valid only until the next write.</summary>
    public ReadOnlySpan<byte> Written => _buffer.AsSpan(0, Length);

    /// <summary>Discards the written bytes and keeps the buffer for reuse.</summary>
    public void Reset() => Length = 0;

    /// <summary>Overwrites the first eight bytes, which must already have been written.</summary>
    public void SetFirst64(ulong value) => BinaryPrimitives.WriteUInt64LittleEndian(_buffer, value);

    public void Byte(byte value)
    {
        Room(1)[0] = value;
        Length++;
    }

    public void Varint(ulong value)
    {
        var span = Room(10);
        var i = 0;
        for (; value >= 0x80; value >>= 7)
            span[i++] = (byte)(value | 0x80);
        span[i++] = (byte)value;
        Length += i;
    }

    public void Signed(long value) => Varint((ulong)(value << 1) ^ (ulong)(value >> 63));

    /// <summary>Writes an expiration time. For a lease, the time is negated and followed by the lease duration.</summary>
    public void Expiry(long at, long leaseMs)
    {
        Signed(leaseMs == 0 ? at : -at);
        if (leaseMs != 0)
            Varint((ulong)leaseMs);
    }

    public void Fixed64(ulong value)
    {
        BinaryPrimitives.WriteUInt64LittleEndian(Room(8), value);
        Length += 8;
    }

    public void Bytes(ReadOnlySpan<byte> value)
    {
        Varint((ulong)value.Length);
        Raw(value);
    }

    /// <summary>Writes bytes without a length prefix.</summary>
    public void Raw(ReadOnlySpan<byte> value)
    {
        value.CopyTo(Room(value.Length));
        Length += value.Length;
    }

    /// <summary>
    /// Writes a nullable byte array. Null is encoded as 0, and any other array as its length plus one, followed by its bytes.
    /// </summary>
    public void Optional(byte[]? value)
    {
        Varint(value is null ? 0 : (ulong)value.Length + 1);
        if (value is not null)
            Raw(value);
    }

    public void Text(string value) => Bytes(Encoding.UTF8.GetBytes(value));

    /// <summary>Writes a non-negative 32-bit integer, such as a count, as a varint.</summary>
    public void Number(int value)
    {
        Invariant.That(value >= 0);
        Varint((ulong)value);
    }

    /// <summary>Writes a member's incarnation number. See <see cref="Lives"/>.</summary>
    public void Life(long value)
    {
        Invariant.That(value is >= 0 and <= Lives.Last);
        Varint((ulong)value);
    }

    public void Member(int value)
    {
        Invariant.That(value >= 0 && value < Members);
        Byte((byte)value);
    }

    public void Shard(int value)
    {
        Invariant.That(value >= 0 && value < shards);
        Varint((ulong)value);
    }

    public void Leaf(int value)
    {
        Invariant.That(value is >= 0 and < HashTree.Leaves);
        Byte((byte)value);
    }

    public void Key(Key value)
    {
        Invariant.That(value.Length > 0);
        Bytes(value.Span);
    }

    public void Ballot(Ballot value)
    {
        Varint(value.Epoch);
        if (value.IsNone)
            return;
        BallotRound(value.Round);
        Member(value.Node);
        Fixed64(value.Boot);
    }

    public void BallotRound(ulong value)
    {
        Invariant.That(value <= Protocol.Ballot.LastRound);
        Varint(value);
    }

    public void Version(EntryVersion value)
    {
        Ballot(value.Ballot);
        if (!value.IsNone)
            Varint(value.Sequence);
    }

    public void Id(RequestId value)
    {
        Fixed64(value.Client);
        Varint(value.Number);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Span<byte> Room(int bytes)
    {
        if (_buffer.Length - Length < bytes)
            Array.Resize(ref _buffer, Math.Max(2 * _buffer.Length, Length + bytes));
        return _buffer.AsSpan(Length, bytes);
    }
}
