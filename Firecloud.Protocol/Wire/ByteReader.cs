using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;

namespace Firecloud.Protocol;

/// <summary>
/// Bytes that are not what their reader expects. A frame of them is dropped and counted; a store or a backup is refused.
/// </summary>
internal sealed class MalformedBytesException : Exception
{
    /// <summary>Creates the exception without a message.</summary>
    public MalformedBytesException() { }

    /// <summary>Creates the exception.</summary>
    /// <param name="message">What was wrong, with the value.</param>
    public MalformedBytesException(string message)
        : base(message) { }

    /// <summary>Creates the exception around another one.</summary>
    /// <param name="message">What was wrong, with the value.</param>
    /// <param name="innerException">The cause.</param>
    public MalformedBytesException(string message, Exception innerException)
        : base(message, innerException) { }
}

/// <summary>
/// Reads what <see cref="ByteWriter"/> wrote. Every length is checked against what is there before it sizes anything.
/// </summary>
internal ref struct ByteReader(ReadOnlySpan<byte> bytes, int members, int shards)
{
    private ReadOnlySpan<byte> _rest = bytes;

    public readonly int Members => members;

    public readonly int Shards => shards;

    public readonly bool AtEnd => _rest.IsEmpty;

    /// <summary>The byte that comes next, which is there.</summary>
    public readonly byte Next => _rest[0];

    /// <summary>What is not read yet.</summary>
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
        const int last = 9; // that byte has one bit of the number
        var rest = _rest;
        var value = 0UL;
        for (var i = 0; i < rest.Length; i++)
        {
            var next = rest[i];
            if (i == last && next > 1)
                throw new MalformedBytesException("A number is longer than 64 bits.");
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

    /// <summary>When a value expires, and how long a lease lasts; 0 is none.</summary>
    public long Expiry(out long leaseMs)
    {
        var at = Signed();
        leaseMs = at < 0 ? (long)Varint() : 0;
        return at == long.MinValue || (at < 0 && leaseMs <= 0)
            ? throw new MalformedBytesException($"A lease of {leaseMs} ms.")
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

    /// <summary>The same, not copied.</summary>
    public ReadOnlySpan<byte> Span() => Take(Varint());

    public byte[]? Optional()
    {
        var length = Varint();
        return length == 0 ? null : Take(length - 1).ToArray();
    }

    public string Text() => Encoding.UTF8.GetString(Bytes());

    /// <summary>A count of things of at least <paramref name="size"/> bytes each.</summary>
    public int Count(int size)
    {
        var count = Varint();
        if (count > (ulong)(_rest.Length / size))
            throw new MalformedBytesException($"{count} items don't fit into {_rest.Length} bytes.");
        return (int)count;
    }

    public int Member()
    {
        var member = Byte();
        return member < members ? member : throw new MalformedBytesException($"Member {member} of {members}.");
    }

    public int Shard()
    {
        var shard = Varint();
        return shard < (ulong)shards ? (int)shard : throw new MalformedBytesException($"Shard {shard} of {shards}.");
    }

    public Key Key()
    {
        var bytes = Bytes();
        return bytes.Length > 0 ? new Key(bytes) : throw new MalformedBytesException("An empty key.");
    }

    /// <summary>A number of 31 bits.</summary>
    public int Number()
    {
        var number = Varint();
        return number <= int.MaxValue ? (int)number : throw new MalformedBytesException($"{number} is out of range.");
    }

    /// <summary>Which life of a member.</summary>
    public long Life()
    {
        var life = Varint();
        return life <= Lives.Last ? (long)life : throw new MalformedBytesException($"Life {life}.");
    }

    public uint Epoch()
    {
        var epoch = Varint();
        return epoch <= uint.MaxValue ? (uint)epoch : throw new MalformedBytesException($"Epoch {epoch}.");
    }

    public Ballot Ballot()
    {
        var epoch = Epoch();
        return epoch == 0 ? Protocol.Ballot.None : new Ballot(epoch, BallotRound(), Member(), Fixed64());
    }

    /// <summary>A ballot's round: at most <see cref="Ballot.LastRound"/>. No honest node comes near it.</summary>
    public ulong BallotRound()
    {
        var round = Varint();
        return round <= Protocol.Ballot.LastRound
            ? round
            : throw new MalformedBytesException($"Ballot round {round}, at most {Protocol.Ballot.LastRound} is allowed.");
    }

    public EntryVersion Version()
    {
        var ballot = Ballot();
        return ballot.IsNone ? Protocol.EntryVersion.None : new EntryVersion(ballot, Varint());
    }

    /// <summary>Reads a version that a client may have made up, and goes on behind it also where it can't be.</summary>
    /// <param name="version">What was read; <see cref="Protocol.EntryVersion.Never"/> where a part of it is out of range.</param>
    /// <returns>False where it is out of range.</returns>
    public bool TryVersion(out EntryVersion version)
    {
        var fits = TryBallot(out var ballot);
        version = fits && ballot.IsNone ? Protocol.EntryVersion.None : new EntryVersion(ballot, Varint());
        if (!fits)
            version = Protocol.EntryVersion.Never;
        return fits;
    }

    /// <summary>The same for a ballot; <see cref="Protocol.Ballot.None"/> where it is out of range.</summary>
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

    /// <summary>A byte of flags. One that is not known here means something that must not be passed over.</summary>
    /// <param name="known">All that there are.</param>
    public byte Flags(byte known)
    {
        var flags = Byte();
        return (flags & ~known) == 0 ? flags : throw new MalformedBytesException($"Flags {flags}, known are {known}.");
    }

    /// <summary>A number of an enumeration whose values begin at 1.</summary>
    public byte Kind(byte last)
    {
        var kind = Byte();
        return kind >= 1 && kind <= last ? kind : throw new MalformedBytesException($"Kind {kind}, known are 1 to {last}.");
    }

    private ReadOnlySpan<byte> Take(ulong length)
    {
        if (length > (ulong)_rest.Length)
            throw new MalformedBytesException($"{length} bytes announced, {_rest.Length} are there.");
        var bytes = _rest[..(int)length];
        _rest = _rest[(int)length..];
        return bytes;
    }

    private static MalformedBytesException EndsEarly() => new("The bytes end within a value.");
}
