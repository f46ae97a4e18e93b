namespace Firecloud.Protocol.Model;

/// <summary>
/// Stores a <see cref="ValueKind"/> in the three high bits of a byte that a message already has, so that the type adds no bytes.
/// </summary>
internal static class ValueKindBits
{
    /// <summary>The bits that hold the type.</summary>
    public const byte Mask = 0b1110_0000;

    private const int Shift = 5;

    /// <summary>Returns the value type shifted to its position in a flags byte. The result is 0 for a string.</summary>
    public static int ToFlags(ValueKind kind) => (int)kind << Shift;

    /// <summary>Extracts the type from a flags byte.</summary>
    public static ValueKind FromFlags(int flags) => (ValueKind)((flags & Mask) >> Shift);

    /// <summary>Converts a serialized type number to a value type.</summary>
    /// <exception cref="MalformedBytesException">The type is not known.</exception>
    public static ValueKind FromNumber(int number) =>
        number <= (int)ValueKinds.Highest
            ? (ValueKind)number
            : throw new MalformedBytesException(
                $"Value type {number} is above the highest known type, {(int)ValueKinds.Highest}."
            );
}
