using System.Buffers.Binary;
using System.Globalization;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>The ID of a stream entry. No entry has the default ID, 0-0.</summary>
/// <param name="Value">The time in the high 64 bits and the sequence number in the low 64 bits. IDs sort by this value.</param>
internal readonly record struct StreamId(UInt128 Value)
{
    public const int EncodedBytes = 16;

    public StreamId(ulong timeMs, ulong sequence)
        : this(new UInt128(timeMs, sequence)) { }

    public static StreamId Max => new(UInt128.MaxValue);

    public ulong TimeMs => (ulong)(Value >> 64);

    public ulong Sequence => (ulong)Value;

    /// <summary>Reads the ID at the end of the key of an entry or a pending entry.</summary>
    /// <exception cref="MalformedBytesException">The key is too short.</exception>
    public static StreamId FromKey(ReadOnlySpan<byte> key) =>
        key.Length > EncodedBytes
            ? new(BinaryPrimitives.ReadUInt128BigEndian(key[^EncodedBytes..]))
            : throw new MalformedBytesException("A stream entry has no ID.");

    /// <summary>Parses "time-sequence", or a time alone, which gets the default sequence number.</summary>
    public static bool TryParse(ReadOnlySpan<byte> text, out StreamId id, ulong defaultSequence = 0)
    {
        var dash = text.IndexOf((byte)'-');
        var sequence = defaultSequence;
        var isValid =
            TryParsePart(dash < 0 ? text : text[..dash], out var timeMs)
            && (dash < 0 || TryParsePart(text[(dash + 1)..], out sequence));
        id = new(timeMs, sequence);
        return isValid;
    }

    /// <summary>Appends the ID to a key prefix, in an encoding that preserves the order of IDs.</summary>
    public byte[] ToKey(ReadOnlySpan<byte> prefix)
    {
        var key = new byte[prefix.Length + EncodedBytes];
        prefix.CopyTo(key);
        BinaryPrimitives.WriteUInt128BigEndian(key.AsSpan(prefix.Length), Value);
        return key;
    }

    public override int GetHashCode() => KeyedHash.Compute(TimeMs, Sequence);

    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{TimeMs}-{Sequence}");

    private static bool TryParsePart(ReadOnlySpan<byte> text, out ulong value) =>
        ulong.TryParse(
            text,
            NumberStyles.AllowLeadingSign | NumberStyles.AllowLeadingWhite,
            CultureInfo.InvariantCulture,
            out value
        );
}
