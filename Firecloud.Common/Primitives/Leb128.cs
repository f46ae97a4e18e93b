using System.Numerics;

namespace Firecloud.Common.Primitives;

/// <summary>
/// Encodes unsigned integers with seven bits per byte, starting with the lowest. These are the varints of Protocol Buffers, of
/// Firecloud's messages and of its stored records.
/// </summary>
internal static class Leb128
{
    public const int MaxBytes = 10;

    public static int GetSize(ulong value) => (BitOperations.Log2(value) / 7) + 1;

    /// <summary>Writes a value to the start of a span, and returns the number of bytes written.</summary>
    public static int Write(Span<byte> destination, ulong value)
    {
        var length = 0;
        for (; value >= 0x80; value >>= 7)
            destination[length++] = (byte)(value | 0x80);
        destination[length++] = (byte)value;
        return length;
    }

    /// <summary>Reads a value, and advances the span past it.</summary>
    /// <returns>False if the value is incomplete or exceeds 64 bits, in which case the span is unchanged.</returns>
    public static bool TryRead(scoped ref ReadOnlySpan<byte> source, out ulong value)
    {
        var bytes = source;
        var result = 0UL;
        // The tenth byte holds only the highest bit of a 64-bit value.
        for (var i = 0; i < bytes.Length && (i < MaxBytes - 1 || bytes[i] <= 1); i++)
        {
            result |= (ulong)(bytes[i] & 0x7F) << (7 * i);
            if (bytes[i] >= 0x80)
                continue;
            source = bytes[(i + 1)..];
            value = result;
            return true;
        }
        value = 0;
        return false;
    }
}
