namespace Firecloud.Protocol.Model;

/// <summary>
/// The optional second flags byte of a stored or transmitted record. Most records omit it.
/// </summary>
/// <remarks>
/// Bits 0 to 2 hold the type of the value, and bits 3 to 5 hold the type of the previous value. Bit 6 is set if a transaction
/// lock is present, and bit 7 is set if the extension ends with the version at which a distributed lock was acquired.
/// </remarks>
/// <param name="ValueKind">The type of <see cref="Record.Value"/>.</param>
/// <param name="PreviousKind">The type of <see cref="Record.Previous"/>.</param>
/// <param name="Lock">The value of <see cref="Record.Lock"/>.</param>
/// <param name="Acquired">The value of <see cref="Record.Acquired"/>.</param>
internal readonly record struct RecordExtension(
    ValueKind ValueKind,
    ValueKind PreviousKind,
    TransactionLock? Lock,
    RecordVersion Acquired
)
{
    private const int KindBits = ValueKindBits.FieldBits;
    private const int KindMask = ValueKindBits.MaxField;
    private const int HasLock = 1 << (2 * KindBits);
    private const int HasAcquired = HasLock << 1;

    /// <summary>
    /// Gets a value indicating whether any field has a non-default value, so that the extension must be written.
    /// </summary>
    public bool IsNeeded =>
        ValueKind != ValueKind.String || PreviousKind != ValueKind.String || Lock is not null || !Acquired.IsNone;

    /// <summary>Collects the record's fields that are serialized in the extension.</summary>
    public static RecordExtension From(Record record) => new(record.ValueKind, record.PreviousKind, record.Lock, record.Acquired);

    /// <summary>Reads the flags byte and the optional fields that follow it.</summary>
    /// <exception cref="MalformedBytesException">A type is not known, or a field is invalid.</exception>
    public static RecordExtension Read(ref ByteReader reader)
    {
        var bits = reader.ReadByte();
        return new RecordExtension(
            ValueKindBits.ReadAfterField(ref reader, bits & KindMask),
            ValueKindBits.ReadAfterField(ref reader, (bits >> KindBits) & KindMask),
            (bits & HasLock) != 0 ? TransactionLock.Read(ref reader) : null,
            (bits & HasAcquired) != 0 ? reader.ReadVersion() : RecordVersion.None
        );
    }

    /// <summary>Writes the flags byte and the optional fields if <see cref="IsNeeded"/> is true.</summary>
    public void WriteIfNeeded(ByteWriter writer)
    {
        if (!IsNeeded)
            return;
        var fields = (Lock is null ? 0 : HasLock) | (Acquired.IsNone ? 0 : HasAcquired);
        var kinds = ValueKindBits.ToField(ValueKind) | (ValueKindBits.ToField(PreviousKind) << KindBits);
        writer.WriteByte((byte)(kinds | fields));
        ValueKindBits.WriteOverflow(writer, ValueKind);
        ValueKindBits.WriteOverflow(writer, PreviousKind);
        Lock?.Write(writer);
        if (!Acquired.IsNone)
            writer.WriteVersion(Acquired);
    }
}
