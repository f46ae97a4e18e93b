using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;

namespace Firecloud.Protocol;

/// <summary>
/// Writes the primitives of docs/wire-format.md: varints (LEB128), fixed numbers little-endian, bytes behind their length.
/// </summary>
/// <remarks>
/// Its bounds are those of <see cref="ByteReader"/>: what can't be read back is not written, on the wire as on disk. Whoever
/// writes has checked what came from outside, so a value beyond them is a broken invariant.
/// </remarks>
internal sealed class ByteWriter(int members, int shards, int capacity = 1024)
{
    private byte[] _buffer = new byte[capacity];

    /// <summary>Members' numbers are below it.</summary>
    public int Members { get; set; } = members;

    public int Shards => shards;

    /// <summary>Bytes that it holds on to.</summary>
    public int Capacity => _buffer.Length;

    public int Length { get; private set; }

    public byte[] ToArray() => Written.ToArray();

    /// <summary>What is written so far; until the next write.</summary>
    public ReadOnlySpan<byte> Written => _buffer.AsSpan(0, Length);

    /// <summary>Begins anew, and keeps the room.</summary>
    public void Reset() => Length = 0;

    /// <summary>Replaces the first eight bytes, which are there.</summary>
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

    /// <summary>When a value expires. That of a lease is negative, and followed by how long it lasts.</summary>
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

    /// <summary>Bytes as they are, without their length.</summary>
    public void Raw(ReadOnlySpan<byte> value)
    {
        value.CopyTo(Room(value.Length));
        Length += value.Length;
    }

    /// <summary>0 for null, else length + 1 and the bytes.</summary>
    public void Optional(byte[]? value)
    {
        Varint(value is null ? 0 : (ulong)value.Length + 1);
        if (value is not null)
            Raw(value);
    }

    public void Text(string value) => Bytes(Encoding.UTF8.GetBytes(value));

    /// <summary>A count, or another number of 31 bits.</summary>
    public void Number(int value)
    {
        Invariant.That(value >= 0);
        Varint((ulong)value);
    }

    /// <summary>Which life of a member: see <see cref="Lives"/>.</summary>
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
