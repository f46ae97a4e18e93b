using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;
using Firecloud.Common.Primitives;

namespace Firecloud.Protocol.Model;

/// <summary>Decodes a value, such as the body of a message or the payload of a stored row.</summary>
internal delegate T ByteParser<out T>(ref ByteReader reader);

/// <summary>
/// Thrown when binary data does not have the expected format. A malformed frame is dropped and counted, and a malformed store or
/// backup is rejected.
/// </summary>
internal sealed class MalformedBytesException(string message, Exception? innerException = null)
    : Exception(message, innerException);

/// <summary>
/// Reads the encoding that <see cref="ByteWriter"/> produces. Every length is checked against the remaining input before anything
/// is allocated.
/// </summary>
internal ref struct ByteReader(ReadOnlySpan<byte> bytes, int memberCount, int shardCount)
{
    private ReadOnlySpan<byte> _remaining = bytes;
    private long _items;

    public readonly int MemberCount => memberCount;

    /// <summary>Gets a value indicating whether a ballot's member index may exceed this cell's member count.</summary>
    public bool AllowsForeignBallots { get; init; }

    /// <summary>
    /// Gets the number of items that the input may contain in all of its lists together. The length of the input is no sufficient
    /// limit, because an item of two bytes can become an object of 48 bytes.
    /// </summary>
    public long MaxItems { get; init; } = long.MaxValue;

    public readonly int ShardCount => shardCount;

    public readonly bool AtEnd => _remaining.IsEmpty;

    /// <summary>Gets the next byte without consuming it. The input must not be at its end.</summary>
    public readonly byte NextByte => _remaining[0];

    /// <summary>Gets the bytes that have not been read yet.</summary>
    public readonly ReadOnlySpan<byte> Remaining => _remaining;

    public byte ReadByte()
    {
        if (_remaining.IsEmpty)
            throw UnexpectedEnd();
        var value = _remaining[0];
        _remaining = _remaining[1..];
        return value;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ulong ReadVarint() => _remaining is [< 0x80, ..] ? ReadByte() : ReadMultiByteVarint();

    private ulong ReadMultiByteVarint() =>
        Leb128.TryRead(ref _remaining, out var value) ? value
        : _remaining.Length < Leb128.MaxBytes ? throw UnexpectedEnd()
        : throw new MalformedBytesException("A varint is longer than 64 bits.");

    public long ReadSigned()
    {
        var value = ReadVarint();
        return (long)(value >> 1) ^ -(long)(value & 1);
    }

    /// <summary>Reads an expiration time and a lease duration, both in milliseconds. The value 0 means none.</summary>
    public long ReadExpiry(out long leaseMs)
    {
        var expiresAt = ReadSigned();
        leaseMs = expiresAt < 0 ? (long)ReadVarint() : 0;
        return expiresAt == long.MinValue || (expiresAt < 0 && leaseMs <= 0)
            ? throw new MalformedBytesException(
                $"A lease has an invalid duration ({leaseMs} ms) or expiration time ({expiresAt})."
            )
            : Math.Abs(expiresAt);
    }

    public ulong ReadFixed64()
    {
        if (_remaining.Length < 8)
            throw UnexpectedEnd();
        var value = BinaryPrimitives.ReadUInt64LittleEndian(_remaining);
        _remaining = _remaining[8..];
        return value;
    }

    public byte[] ReadBytes() => ReadSpan().ToArray();

    /// <summary>Reads a length-prefixed byte sequence without copying it.</summary>
    public ReadOnlySpan<byte> ReadSpan() => Consume(ReadVarint());

    public byte[]? ReadOptionalBytes()
    {
        var length = ReadVarint();
        return length == 0 ? null : Consume(length - 1).ToArray();
    }

    public string ReadString() => Encoding.UTF8.GetString(ReadSpan());

    /// <summary>
    /// Reads an item count and checks that the remaining input can hold that many items of at least
    /// <paramref name="minItemBytes"/> bytes each. An item counts <paramref name="weight"/> times toward <see cref="MaxItems"/>.
    /// </summary>
    public int ReadCount(int minItemBytes, int weight = 1)
    {
        var count = ReadVarint();
        if (count > (ulong)(_remaining.Length / minItemBytes))
            throw new MalformedBytesException(
                $"The item count {count} is too large for the remaining {_remaining.Length} bytes."
            );
        CountItems((long)count * weight);
        return (int)count;
    }

    /// <summary>Counts items toward <see cref="MaxItems"/>. Call this method before the items are allocated.</summary>
    public void CountItems(long count)
    {
        _items += count;
        if (_items > MaxItems)
            throw new MalformedBytesException(
                $"The message has at least {_items} items, but the limit is {MaxItems}. The sender must split the message."
            );
    }

    public int ReadMember() => ReadMember(memberCount);

    private int ReadMember(int count)
    {
        var member = ReadByte();
        return member < count
            ? member
            : throw new MalformedBytesException($"Member index {member} is out of range for {count} members.");
    }

    public int ReadShard()
    {
        var shard = ReadVarint();
        return shard < (ulong)shardCount
            ? (int)shard
            : throw new MalformedBytesException($"Shard {shard} is out of range for {shardCount} shards.");
    }

    public Key ReadKey()
    {
        var bytes = ReadBytes();
        return bytes.Length > 0 ? new Key(bytes) : throw new MalformedBytesException("A key must not be empty.");
    }

    /// <summary>Reads a varint that must fit into a non-negative 32-bit integer.</summary>
    public int ReadInt32()
    {
        var number = ReadVarint();
        return number <= int.MaxValue
            ? (int)number
            : throw new MalformedBytesException($"The number {number} is out of range for a 32-bit integer.");
    }

    /// <summary>Reads a member's incarnation number.</summary>
    public long ReadIncarnation()
    {
        var incarnation = ReadVarint();
        return incarnation <= CrashVector.MaxIncarnation
            ? (long)incarnation
            : throw new MalformedBytesException($"Incarnation number {incarnation} exceeds {CrashVector.MaxIncarnation}.");
    }

    public uint ReadEpoch()
    {
        var epoch = ReadVarint();
        return epoch <= uint.MaxValue
            ? (uint)epoch
            : throw new MalformedBytesException($"Epoch {epoch} is out of range for a 32-bit epoch.");
    }

    public Ballot ReadBallot()
    {
        var epoch = ReadEpoch();
        var members = AllowsForeignBallots ? Votes.MaxMembers : memberCount;
        return epoch == 0 ? Ballot.None : new Ballot(epoch, ReadBallotRound(), ReadMember(members), ReadFixed64());
    }

    /// <summary>
    /// Reads a ballot's round, which must not exceed <see cref="Ballot.MaxRound"/>. A correct node never approaches this limit.
    /// </summary>
    public ulong ReadBallotRound()
    {
        var round = ReadVarint();
        return round <= Ballot.MaxRound
            ? round
            : throw new MalformedBytesException($"Ballot round {round} exceeds the maximum of {Ballot.MaxRound}.");
    }

    public RecordVersion ReadVersion()
    {
        var ballot = ReadBallot();
        return ballot.IsNone ? RecordVersion.None : new RecordVersion(ballot, ReadVarint());
    }

    /// <summary>
    /// Reads a version from an untrusted client. The bytes are consumed even if the version is out of range, so that decoding can
    /// continue.
    /// </summary>
    /// <param name="version">
    /// The version that was read, or <see cref="RecordVersion.Unmatchable"/> if any component is out of range.
    /// </param>
    /// <param name="allowsAnyMember">True to accept a member that the reader's configuration does not have.</param>
    /// <returns>True if the version is in range.</returns>
    public bool TryReadVersion(out RecordVersion version, bool allowsAnyMember = false)
    {
        var isInRange = TryReadBallot(out var ballot, allowsAnyMember);
        version = isInRange && ballot.IsNone ? RecordVersion.None : new RecordVersion(ballot, ReadVarint());
        if (!isInRange)
            version = RecordVersion.Unmatchable;
        return isInRange;
    }

    /// <summary>
    /// Reads a ballot from an untrusted client. If the ballot is out of range, returns false and sets <paramref name="ballot"/>
    /// to <see cref="Ballot.None"/>.
    /// </summary>
    public bool TryReadBallot(out Ballot ballot, bool allowsAnyMember = false)
    {
        ballot = Ballot.None;
        var epoch = ReadVarint();
        if (epoch == 0)
            return true;
        var round = ReadVarint();
        var member = ReadByte();
        var boot = ReadFixed64();
        if (epoch > uint.MaxValue || round > Ballot.MaxRound || member >= (allowsAnyMember ? Votes.MaxMembers : memberCount))
            return false;
        ballot = new Ballot((uint)epoch, round, member, boot);
        return true;
    }

    public RequestId ReadRequestId() => new(ReadFixed64(), ReadVarint());

    /// <summary>
    /// Reads a flags byte. Unknown flags are rejected, because ignoring them could change the meaning of the data.
    /// </summary>
    /// <param name="supportedFlags">A bit mask of all supported flags.</param>
    public byte ReadFlags(byte supportedFlags)
    {
        var flags = ReadByte();
        return (flags & ~supportedFlags) == 0
            ? flags
            : throw new MalformedBytesException($"The flags value {flags} has bits outside the supported mask {supportedFlags}.");
    }

    /// <summary>Reads an enumeration value in the range from 1 to <paramref name="maxValue"/>.</summary>
    public byte ReadEnum(byte maxValue)
    {
        var kind = ReadByte();
        return kind >= 1 && kind <= maxValue
            ? kind
            : throw new MalformedBytesException($"Enumeration value {kind} is outside the supported range of 1 to {maxValue}.");
    }

    private ReadOnlySpan<byte> Consume(ulong length)
    {
        if (length > (ulong)_remaining.Length)
            throw new MalformedBytesException(
                $"A length of {length} bytes was declared, but only {_remaining.Length} bytes remain."
            );
        var bytes = _remaining[..(int)length];
        _remaining = _remaining[(int)length..];
        return bytes;
    }

    private static MalformedBytesException UnexpectedEnd() => new("The input ended in the middle of a value.");
}
