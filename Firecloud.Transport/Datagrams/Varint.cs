// Variable-length unsigned integers of 1, 2, 4 or 8 bytes (RFC 9000, section 16). The top two bits of the first byte encode the
// length, and the remaining bits hold the big-endian value. Most IDs, lengths and offsets need only one or two bytes.
using System.Buffers.Binary;
using Firecloud.Common.Primitives;

namespace Firecloud.Transport.Datagrams;

internal static class Varint
{
    /// <summary>The largest value that can be encoded, which has 62 bits.</summary>
    public const ulong Max = (1UL << 62) - 1;

    /// <summary>Returns the number of bytes that <see cref="Write"/> needs for a value: 1, 2, 4 or 8.</summary>
    public static int Size(ulong value) =>
        value < 1UL << 6 ? 1
        : value < 1UL << 14 ? 2
        : value < 1UL << 30 ? 4
        : 8;

    /// <summary>Writes a value to the start of a span, which must be large enough.</summary>
    /// <returns>The number of bytes written.</returns>
    /// <exception cref="InvariantViolationException">
    /// The value exceeds <see cref="Max"/>, which indicates a bug in the caller.
    /// </exception>
    public static int Write(Span<byte> destination, ulong value)
    {
        Invariant.That(value <= Max);
        switch (Size(value))
        {
            case 1:
                destination[0] = (byte)value;
                return 1;
            case 2:
                BinaryPrimitives.WriteUInt16BigEndian(destination, (ushort)(value | (1U << 14)));
                return 2;
            case 4:
                BinaryPrimitives.WriteUInt32BigEndian(destination, (uint)(value | (2U << 30)));
                return 4;
            default:
                BinaryPrimitives.WriteUInt64BigEndian(destination, value | (3UL << 62));
                return 8;
        }
    }

    /// <summary>Reads a value and advances the span past it.</summary>
    /// <returns>False if the span is too short, in which case the span is unchanged.</returns>
    public static bool TryRead(ref ReadOnlySpan<byte> source, out long value)
    {
        value = 0;
        if (source.IsEmpty)
            return false;
        var size = 1 << (source[0] >> 6);
        if (source.Length < size)
            return false;
        value = size switch
        {
            1 => source[0],
            2 => BinaryPrimitives.ReadUInt16BigEndian(source) & 0x3FFF,
            4 => BinaryPrimitives.ReadUInt32BigEndian(source) & 0x3FFF_FFFF,
            _ => (long)(BinaryPrimitives.ReadUInt64BigEndian(source) & Max),
        };
        source = source[size..];
        return true;
    }
}
