namespace Firecloud.Protocol.Model;

/// <summary>
/// The optional second flags byte of a stored or transmitted record. An unlocked record with only strings omits it.
/// </summary>
/// <remarks>
/// Bits 0 to 2 hold the type of the value, and bits 3 to 5 hold the type of the previous value. Bit 6 is set if a
/// transaction lock follows the byte, and bit 7 is unused.
/// </remarks>
/// <param name="ValueKind">The type of <see cref="Record.Value"/>.</param>
/// <param name="PreviousKind">The type of <see cref="Record.Previous"/>.</param>
/// <param name="Lock">The value of <see cref="Record.Lock"/>.</param>
internal readonly record struct RecordExtension(ValueKind ValueKind, ValueKind PreviousKind, TransactionLock? Lock)
{
    private const int KindBits = 3;
    private const int KindMask = (1 << KindBits) - 1;
    private const int HasLock = 1 << (2 * KindBits);

    /// <summary>Gets a value indicating whether the byte must be written.</summary>
    public bool IsNeeded => ValueKind != ValueKind.String || PreviousKind != ValueKind.String || Lock is not null;

    /// <summary>Returns the extension of a record.</summary>
    public static RecordExtension From(Record record) => new(record.ValueKind, record.PreviousKind, record.Lock);

    /// <summary>Reads the byte and the lock.</summary>
    /// <exception cref="MalformedBytesException">A type is not known, or a reserved bit is set.</exception>
    public static RecordExtension Read(ref ByteReader reader)
    {
        var bits = reader.ReadFlags(KindMask | (KindMask << KindBits) | HasLock);
        return new RecordExtension(
            ValueKindBits.FromNumber(bits & KindMask),
            ValueKindBits.FromNumber((bits >> KindBits) & KindMask),
            (bits & HasLock) != 0 ? TransactionLock.Read(ref reader) : null
        );
    }

    /// <summary>Writes the byte and the lock if <see cref="IsNeeded"/> is true.</summary>
    public void WriteIfNeeded(ByteWriter writer)
    {
        if (IsNeeded)
            writer.WriteByte((byte)((int)ValueKind | ((int)PreviousKind << KindBits) | (Lock is null ? 0 : HasLock)));
        Lock?.Write(writer);
    }
}
