using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;

namespace Firecloud.Protocol;

/// <summary>
/// Thrown when binary data does not have the expected format. A malformed frame is dropped and counted, and a malformed store or
/// backup is rejected.
/// </summary>
internal sealed class MalformedBytesException : Exception
{
    /// <summary>Initializes the exception without a message.</summary>
    public MalformedBytesException() { }

    /// <summary>Initializes the exception with a message.</summary>
    /// <param name="message">A description of the problem, including the invalid value.</param>
    public MalformedBytesException(string message)
        : base(message) { }

    /// <summary>Initializes the exception with a message and an inner exception.</summary>
    /// <param name="message">A description of the problem, including the invalid value.</param>
    /// <param name="innerException">The exception that caused this exception.</param>
    public MalformedBytesException(string message, Exception innerException)
        : base(message, innerException) { }
}

/// <summary>
/// Reads the encoding that <see cref="ByteWriter"/> produces. Every length is checked against the remaining input before anything
/// is allocated.
/// </summary>
internal ref struct ByteReader(ReadOnlySpan<byte> bytes, int members, int shards)
{
    private ReadOnlySpan<byte> _rest = bytes;

    public readonly int Members => members;

    public readonly int Shards => shards;

    public readonly bool AtEnd => _rest.IsEmpty;

    /// <summary>Gets the next byte without consuming it. The input must not be at its end.</summary>
    public readonly byte Next => _rest[0];

    /// <summary>Gets the bytes that have not been read yet.</summary>
    public readonly ReadOnlySpan<byte> Rest => _rest;

    public byte Byte()
    {
        if (_rest.IsEmpty)
            throw EndsEarly();
        var value = _rest[0];
        _rest = _rest[1..];
        return value;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ulong Varint() => _rest is [< 0x80, ..] ? Byte() : LongVarint();

    private ulong LongVarint()
    {
        const int last = 9; // The tenth byte of a varint holds only one bit of a 64-bit number.
        var rest = _rest;
        var value = 0UL;
        for (var i = 0; i < rest.Length; i++)
        {
            var next = rest[i];
            if (i == last && next > 1)
                throw new MalformedBytesException("A varint is longer than 64 bits.");
            value |= (ulong)(next & 0x7f) << 7 * i;
            if (next >= 0x80)
                continue;
            _rest = rest[(i + 1)..];
            return value;
        }
        throw EndsEarly();
    }

    public long Signed()
    {
        var value = Varint();
        return (long)(value >> 1) ^ -(long)(value & 1);
    }

    /// <summary>Reads an expiration time and a lease duration, both in milliseconds. The value 0 means none.</summary>
    public long Expiry(out long leaseMs)
    {
        var at = Signed();
        leaseMs = at < 0 ? (long)Varint() : 0;
        return at == long.MinValue || (at < 0 && leaseMs <= 0)
            ? throw new MalformedBytesException($"The lease duration of {leaseMs} ms or its expiration time is invalid.")
            : Math.Abs(at);
    }

    public ulong Fixed64()
    {
        if (_rest.Length < 8)
            throw EndsEarly();
        var value = BinaryPrimitives.ReadUInt64LittleEndian(_rest);
        _rest = _rest[8..];
        return value;
    }

    public byte[] Bytes() => Span().ToArray();

    /// <summary>Reads a length-prefixed byte sequence without copying it.</summary>
    public ReadOnlySpan<byte> Span() => Take(Varint());

    public byte[]? Optional()
    {
        var length = Varint();
        return length == 0 ? null : Take(length - 1).ToArray();
    }

    public string Text() => Encoding.UTF8.GetString(Bytes());

    /// <summary>
    /// Reads an item count and checks that the remaining input can hold that many items of at least <paramref name="size"/> bytes
    /// each.
    /// </summary>
    public int Count(int size)
    {
        var count = Varint();
        if (count > (ulong)(_rest.Length / size))
            throw new MalformedBytesException($"The item count {count} is too large for the remaining {_rest.Length} bytes.");
        return (int)count;
    }

    public int Member()
    {
        var member = Byte();
        return member < members ? member : throw new MalformedBytesException($"Member index {member} is out of range for {members} members.");
    }

    public int Shard()
    {
        var shard = Varint();
        return shard < (ulong)shards ? (int)shard : throw new MalformedBytesException($"Shard {shard} is out of range for {shards} shards.");
    }

    public Key Key()
    {
        var bytes = Bytes();
        return bytes.Length > 0 ? new Key(bytes) : throw new MalformedBytesException("A key must not be empty.");
    }

    /// <summary>Reads a varint that must fit into a non-negative 32-bit integer.</summary>
    public int Number()
    {
        var number = Varint();
        return number <= int.MaxValue ? (int)number : throw new MalformedBytesException($"The number {number} is out of range for a 32-bit integer.");
    }

    /// <summary>Reads a member's incarnation number.</summary>
    public long Life()
    {
        var life = Varint();
        return life <= Lives.Last ? (long)life : throw new MalformedBytesException($"Incarnation number {life} is out of range.");
    }

    public uint Epoch()
    {
        var epoch = Varint();
        return epoch <= uint.MaxValue ? (uint)epoch : throw new MalformedBytesException($"Epoch {epoch} is out of range for a 32-bit epoch.");
    }

    public Ballot Ballot()
    {
        var epoch = Epoch();
        return epoch == 0 ? Protocol.Ballot.None : new Ballot(epoch, BallotRound(), Member(), Fixed64());
    }

    /// <summary>
    /// Reads a ballot's round, which must not exceed <see cref="Ballot.LastRound"/>. A correct node never approaches this limit.
    /// </summary>
    public ulong BallotRound()
    {
        var round = Varint();
        return round <= Protocol.Ballot.LastRound
            ? round
            : throw new MalformedBytesException($"Ballot round {round} exceeds the maximum of {Protocol.Ballot.LastRound}.");
    }

    public EntryVersion Version()
    {
        var ballot = Ballot();
        return ballot.IsNone ? Protocol.EntryVersion.None : new EntryVersion(ballot, Varint());
    }

    /// <summary>
    /// Reads a version from an untrusted client. The bytes are consumed even if the version is out of range, so that decoding can
    /// continue.
    /// </summary>
    /// <param name="version">
    /// The version that was read, or <see cref="Protocol.EntryVersion.Never"/> if any component is out of range.
    /// </param>
    /// <returns>True if the version is in range.</returns>
    public bool TryVersion(out EntryVersion version)
    {
        var fits = TryBallot(out var ballot);
        version = fits && ballot.IsNone ? Protocol.EntryVersion.None : new EntryVersion(ballot, Varint());
        if (!fits)
            version = Protocol.EntryVersion.Never;
        return fits;
    }

    /// <summary>
    /// Reads a ballot from an untrusted client. If the ballot is out of range, the method returns false and sets it to
    /// <see cref="Protocol.Ballot.None"/>.
    /// </summary>
    public bool TryBallot(out Ballot ballot)
    {
        ballot = Protocol.Ballot.None;
        var epoch = Varint();
        if (epoch == 0)
            return true;
        var (round, member, boot) = (Varint(), Byte(), Fixed64());
        if (epoch > uint.MaxValue || round > Protocol.Ballot.LastRound || member >= members)
            return false;
        ballot = new Ballot((uint)epoch, round, member, boot);
        return true;
    }

    public RequestId Id() => new(Fixed64(), Varint());

    /// <summary>
    /// Reads a flags byte. Unknown flags are rejected, because they may signal a meaning that must not be ignored.
    /// </summary>
    /// <param name="known">A bit mask of all supported flags.</param>
    public byte Flags(byte known)
    {
        var flags = Byte();
        return (flags & ~known) == 0 ? flags : throw new MalformedBytesException($"The flags value {flags} has bits outside the supported mask {known}.");
    }

    /// <summary>Reads an enumeration value in the range from 1 to <paramref name="last"/>.</summary>
    public byte Kind(byte last)
    {
        var kind = Byte();
        return kind >= 1 && kind <= last ? kind : throw new MalformedBytesException($"Enumeration value {kind} is outside the supported range of 1 to {last}.");
    }

    private ReadOnlySpan<byte> Take(ulong length)
    {
        if (length > (ulong)_rest.Length)
            throw new MalformedBytesException($"A length of {length} bytes was declared, but only {_rest.Length} bytes remain.");
        var bytes = _rest[..(int)length];
        _rest = _rest[(int)length..];
        return bytes;
    }

    private static MalformedBytesException EndsEarly() => new("The input ended in the middle of a value.");
}
