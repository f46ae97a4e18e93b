using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;
using Firecloud.Common.Primitives;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Writes the primitive encodings of docs/internals/wire-format.md, which are LEB128 varints, little-endian fixed-size numbers
/// and length-prefixed byte sequences.
/// </summary>
/// <remarks>
/// The writer enforces the same bounds as <see cref="ByteReader"/>, so that it never produces data that cannot be read back.
/// Callers validate external input first, so an out-of-range value is an invariant violation.
/// </remarks>
internal sealed class ByteWriter(int memberCount, int shardCount, int capacity = 1024)
{
    private byte[] _buffer = new byte[capacity];

    /// <summary>Gets or sets the number of members, which is the exclusive upper bound for member indexes.</summary>
    public int MemberCount { get; set; } = memberCount;

    /// <inheritdoc cref="ByteReader.AllowsForeignBallots"/>
    public bool AllowsForeignBallots { get; set; }

    /// <summary>Gets the exclusive upper bound for the member index of a ballot.</summary>
    public int BallotMemberCount => AllowsForeignBallots ? Votes.MaxMembers : MemberCount;

    public int ShardCount => shardCount;

    /// <summary>Gets the size of the internal buffer, in bytes.</summary>
    public int Capacity => _buffer.Length;

    public int Length { get; private set; }

    /// <summary>Gets or sets the protocol version of the receiver, which cannot read the fields of later versions.</summary>
    public byte MaxVersion { get; set; } = byte.MaxValue;

    public byte[] ToArray() => WrittenSpan.ToArray();

    /// <summary>
    /// Returns the written bytes, and copies them only if much of the buffer is unused. The writer must not be used afterwards.
    /// </summary>
    public ArraySegment<byte> Detach() => Capacity - Length > Length / 8 ? ToArray() : new ArraySegment<byte>(_buffer, 0, Length);

    /// <summary>Gets the bytes written so far. The span is valid only until the next write.</summary>
    public ReadOnlySpan<byte> WrittenSpan => _buffer.AsSpan(0, Length);

    /// <summary>Discards the written bytes and keeps the buffer for reuse.</summary>
    public void Reset() => Length = 0;

    /// <summary>Overwrites the first eight bytes, which must already have been written.</summary>
    public void OverwriteFirst64(ulong value) => BinaryPrimitives.WriteUInt64LittleEndian(_buffer, value);

    public void WriteByte(byte value)
    {
        GetSpan(1)[0] = value;
        Length++;
    }

    public void WriteVarint(ulong value) => Length += Leb128.Write(GetSpan(Leb128.MaxBytes), value);

    public void WriteSigned(long value) => WriteVarint((ulong)(value << 1) ^ (ulong)(value >> 63));

    /// <summary>Writes an expiration time. For a lease, the time is negated and followed by the lease duration.</summary>
    public void WriteExpiry(long expiresAt, long leaseMs)
    {
        WriteSigned(leaseMs == 0 ? expiresAt : -expiresAt);
        if (leaseMs != 0)
            WriteVarint((ulong)leaseMs);
    }

    public void WriteFixed64(ulong value)
    {
        BinaryPrimitives.WriteUInt64LittleEndian(GetSpan(8), value);
        Length += 8;
    }

    public void WriteBytes(ReadOnlySpan<byte> value)
    {
        WriteVarint((ulong)value.Length);
        WriteRaw(value);
    }

    /// <summary>Writes bytes without a length prefix.</summary>
    public void WriteRaw(ReadOnlySpan<byte> value)
    {
        value.CopyTo(GetSpan(value.Length));
        Length += value.Length;
    }

    /// <summary>
    /// Writes a nullable byte array. Null is encoded as 0, and any other array as its length plus one, followed by its bytes.
    /// </summary>
    public void WriteOptionalBytes(byte[]? value)
    {
        WriteVarint(value is null ? 0 : (ulong)value.Length + 1);
        if (value is not null)
            WriteRaw(value);
    }

    public void WriteString(string value) => WriteBytes(Encoding.UTF8.GetBytes(value));

    /// <summary>Writes a non-negative 32-bit integer, such as a count, as a varint.</summary>
    public void WriteInt32(int value)
    {
        Invariant.That(value >= 0);
        WriteVarint((ulong)value);
    }

    /// <summary>Writes a member's incarnation number. See <see cref="CrashVector"/>.</summary>
    public void WriteIncarnation(long value)
    {
        Invariant.That(value is >= 0 and <= CrashVector.MaxIncarnation);
        WriteVarint((ulong)value);
    }

    public void WriteMember(int value)
    {
        Invariant.That(value >= 0 && value < MemberCount);
        WriteByte((byte)value);
    }

    public void WriteShard(int value)
    {
        Invariant.That(value >= 0 && value < shardCount);
        WriteVarint((ulong)value);
    }

    public void WriteLeaf(int value)
    {
        Invariant.That(value is >= 0 and < KeyHash.LeafCount);
        WriteByte((byte)value);
    }

    public void WriteKey(Key value)
    {
        Invariant.That(value.Length > 0);
        WriteBytes(value.Span);
    }

    public void WriteBallot(Ballot value)
    {
        WriteVarint(value.Epoch);
        if (value.IsNone)
            return;
        WriteBallotRound(value.Round);
        Invariant.That(value.Node >= 0 && value.Node < BallotMemberCount);
        WriteByte((byte)value.Node);
        WriteFixed64(value.Boot);
    }

    public void WriteBallotRound(ulong value)
    {
        Invariant.That(value <= Ballot.MaxRound);
        WriteVarint(value);
    }

    public void WriteVersion(RecordVersion value)
    {
        WriteBallot(value.Ballot);
        if (!value.IsNone)
            WriteVarint(value.Sequence);
    }

    /// <summary>Writes a version without requiring that its ballot's member index exists in the writer's configuration.</summary>
    public void WriteVersionOfAnyMember(RecordVersion value)
    {
        var memberCount = MemberCount;
        MemberCount = Votes.MaxMembers;
        WriteVersion(value);
        MemberCount = memberCount;
    }

    public void WriteRequestId(RequestId value)
    {
        WriteFixed64(value.Client);
        WriteVarint(value.Number);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Span<byte> GetSpan(int bytes)
    {
        if (_buffer.Length - Length < bytes)
            Array.Resize(ref _buffer, Math.Max(2 * _buffer.Length, Length + bytes));
        return _buffer.AsSpan(Length, bytes);
    }
}
