namespace Firecloud.Protocol.Model;

/// <summary>
/// The optional second flags byte of a stored or transmitted record. A record that contains only strings omits the byte.
/// </summary>
/// <remarks>
/// Bits 0 to 2 hold the type of the value, and bits 3 to 5 hold the type of the previous value. Bit 6 is reserved for a
/// transaction lock, and bit 7 is unused.
/// </remarks>
/// <param name="ValueKind">The type of <see cref="Record.Value"/>.</param>
/// <param name="PreviousKind">The type of <see cref="Record.Previous"/>.</param>
internal readonly record struct RecordExtension(ValueKind ValueKind, ValueKind PreviousKind)
{
    private const int KindBits = 3;
    private const int KindMask = (1 << KindBits) - 1;

    /// <summary>Gets a value indicating whether the byte must be written.</summary>
    public bool IsNeeded => ValueKind != ValueKind.String || PreviousKind != ValueKind.String;

    /// <summary>Returns the extension of a record.</summary>
    public static RecordExtension From(Record record) => new(record.ValueKind, record.PreviousKind);

    /// <summary>Reads the byte.</summary>
    /// <exception cref="MalformedBytesException">A type is not known, or a reserved bit is set.</exception>
    public static RecordExtension Read(ref ByteReader reader)
    {
        var bits = reader.ReadFlags(KindMask | (KindMask << KindBits));
        return new RecordExtension(ValueKindBits.FromNumber(bits & KindMask), ValueKindBits.FromNumber(bits >> KindBits));
    }

    /// <summary>Writes the byte if <see cref="IsNeeded"/> is true.</summary>
    public void WriteIfNeeded(ByteWriter writer)
    {
        if (IsNeeded)
            writer.WriteByte((byte)((int)ValueKind | ((int)PreviousKind << KindBits)));
    }
}
