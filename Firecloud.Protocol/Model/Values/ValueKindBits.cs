namespace Firecloud.Protocol.Model;

/// <summary>
/// Stores a <see cref="ValueKind"/> in a three-bit field of a flags byte, so that the common types add no bytes. If the field
/// has its maximum value, an overflow byte follows, which is added to it.
/// </summary>
internal static class ValueKindBits
{
    /// <summary>The bits of a message's flags byte that hold the field.</summary>
    public const byte Mask = MaxField << Shift;

    public const int FieldBits = 3;
    public const int MaxField = (1 << FieldBits) - 1;

    private const int Shift = 8 - FieldBits;

    public static int ToField(ValueKind kind) => Math.Min((int)kind, MaxField);

    /// <summary>Writes the overflow byte if the type needs one.</summary>
    public static void WriteOverflow(ByteWriter writer, ValueKind kind)
    {
        if ((int)kind >= MaxField)
            writer.WriteByte((byte)((int)kind - MaxField));
    }

    /// <summary>Writes a flags byte with the field in its high bits, and the overflow byte if the type needs one.</summary>
    public static void WriteWithFlags(ByteWriter writer, ValueKind kind, int flags)
    {
        writer.WriteByte((byte)(flags | (ToField(kind) << Shift)));
        WriteOverflow(writer, kind);
    }

    /// <summary>Returns the type that a field denotes, and reads its overflow byte if it has one.</summary>
    public static ValueKind ReadAfterField(ref ByteReader reader, int field) =>
        field < MaxField ? (ValueKind)field : FromNumber(MaxField + reader.ReadByte());

    /// <summary>Returns the type that <see cref="WriteWithFlags"/> wrote. The flags must have just been read.</summary>
    public static ValueKind ReadAfterFlags(ref ByteReader reader, int flags) => ReadAfterField(ref reader, flags >> Shift);

    /// <summary>Converts a serialized type number to a value type.</summary>
    /// <exception cref="MalformedBytesException">The type is not known.</exception>
    public static ValueKind FromNumber(int number) =>
        number <= (int)ValueKinds.Highest
            ? (ValueKind)number
            : throw new MalformedBytesException(
                $"Value type {number} is above the highest known type, {(int)ValueKinds.Highest}."
            );
}
