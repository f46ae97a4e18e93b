// The on-disk record layout is specified in docs/internals/storage-format.md and verified by GoldenRowsTests.
//
// The wire encoding in ReplicaCodec is similar but deliberately separate, because messages may change with a new protocol
// version, whereas stored bytes change only with a new storage format. Only the extension byte and the deduplication list
// are shared.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Storage.Records;

/// <summary>Encodes and decodes a <see cref="StoredRecord"/> in the on-disk format.</summary>
internal static class RecordCodec
{
    /// <summary>
    /// The flag bit of a record that recovery or repair copied from another replica, rather than one received in a Paxos Accept
    /// request.
    /// </summary>
    public const byte UnacceptedFlag = (byte)RecordFlags.Unaccepted;

    /// <summary>The flag bit that is set in every encoded record.</summary>
    public const byte ExistsFlag = (byte)RecordFlags.Exists;

    [Flags]
    private enum RecordFlags : byte
    {
        None = 0,
        Value = 1,
        ModifiedDiffers = 2,
        Expires = 4,
        KeepsPrevious = 8,
        Previous = 16,
        Exists = 32,
        Unaccepted = 64,
        Extended = 128,
    }

    /// <param name="writer">The writer that receives the encoded record.</param>
    /// <param name="stored">The record to encode, which must exist and include its value.</param>
    public static void Write(ByteWriter writer, in StoredRecord stored)
    {
        var record = stored.Record;
        Invariant.That(record.Exists && !stored.IsValueOmitted);
        writer.WriteByte((byte)GetFlags(stored));
        writer.WriteVersion(record.Version);
        RecordExtension.From(record).WriteIfNeeded(writer);
        if (record.Modified != record.Version)
            writer.WriteVersion(record.Modified);
        if (record.Value is not null)
            writer.WriteBytes(record.Value);
        if (record.ExpiresAt != 0)
            writer.WriteExpiry(record.ExpiresAt, record.LeaseMs);
        if (record.Previous is not null)
            writer.WriteBytes(record.Previous);
        record.PackedDedupList.WriteTo(writer);
    }

    /// <exception cref="MalformedBytesException">The bytes are not a valid record.</exception>
    public static StoredRecord Read(ref ByteReader reader) => Read(ref reader, RecordParts.All);

    /// <summary>Decodes some parts of a record. Unless it decodes all, it consumes the rest of the input.</summary>
    /// <exception cref="MalformedBytesException">The bytes are not a valid record.</exception>
    public static StoredRecord Read(ref ByteReader reader, RecordParts parts)
    {
        var flags = (RecordFlags)reader.ReadByte();
        if (!Has(RecordFlags.Exists))
            throw new MalformedBytesException("The stored record does not have its Exists flag set.");
        var version = reader.ReadVersion();
        if (version.IsNone)
            throw new MalformedBytesException("The stored record has no version.");
        var extension = Has(RecordFlags.Extended) ? RecordExtension.Read(ref reader) : default;
        var modified = Has(RecordFlags.ModifiedDiffers) ? reader.ReadVersion() : version;
        var value = Has(RecordFlags.Value) ? reader.ReadSpan() : default;
        // Format 13 has stored large values in the row. They are returned, so that the caller sees what the read has cost.
        var isUnread = parts == RecordParts.Header && value.Length < RocksTuning.MinBlobBytes;
        var leaseMs = 0L;
        var hasHistory = parts == RecordParts.All;
        var record = new Record
        {
            Version = version,
            Modified = modified,
            Value =
                !Has(RecordFlags.Value) ? null
                : isUnread ? []
                : value.ToArray(),
            ExpiresAt = Has(RecordFlags.Expires) ? reader.ReadExpiry(out leaseMs) : 0,
            LeaseMs = leaseMs,
            KeepsPrevious = hasHistory && Has(RecordFlags.KeepsPrevious),
            Previous = hasHistory && Has(RecordFlags.Previous) ? reader.ReadBytes() : null,
            ValueKind = extension.ValueKind,
            PreviousKind = extension.PreviousKind,
            Lock = extension.Lock,
            Acquired = extension.Acquired,
            PackedDedupList = hasHistory ? PackedDedupList.Read(ref reader) : default,
        };
        if (!hasHistory)
            reader = default;
        return new StoredRecord(record, Has(RecordFlags.Unaccepted)) { UnreadBytes = isUnread ? value.Length : 0 };

        bool Has(RecordFlags flag) => (flags & flag) != 0;
    }

    /// <summary>Decodes only the metadata of a record, without allocating the record.</summary>
    public static RecordMetadata ReadMetadata(ref ByteReader reader, Key key)
    {
        var flags = (RecordFlags)reader.ReadByte();
        var version = reader.ReadVersion();
        var (kind, _, transactionLock, _) = (flags & RecordFlags.Extended) != 0 ? RecordExtension.Read(ref reader) : default;
        var modified = (flags & RecordFlags.ModifiedDiffers) != 0 ? reader.ReadVersion() : version;
        var isAbsent = (flags & RecordFlags.Value) == 0;
        var value = isAbsent ? default : reader.ReadSpan();
        var expiresAt = (flags & RecordFlags.Expires) != 0 ? reader.ReadExpiry(out _) : 0;
        var previous = (flags & RecordFlags.Previous) != 0 ? reader.ReadSpan() : default;
        var valueHash = isAbsent ? 0 : MerkleTree.HashValue(value, kind);
        return new RecordMetadata(version, MerkleTree.ComputeDigest(key, version, valueHash, expiresAt))
        {
            IsUnaccepted = (flags & RecordFlags.Unaccepted) != 0,
            Modified = modified,
            TreePages = TreeRoot.GetPageCount(kind, value),
            HasValue = !isAbsent,
            HasExpiry = !isAbsent && expiresAt != 0,
            IsLocked = transactionLock is not null,
            Expires = transactionLock?.OverdueAt ?? (isAbsent ? 0 : expiresAt),
            ValueBytes = value.Length + previous.Length,
        };
    }

    private static RecordFlags GetFlags(in StoredRecord stored)
    {
        var record = stored.Record;
        return RecordFlags.Exists
            | FlagIf(RecordExtension.From(record).IsNeeded, RecordFlags.Extended)
            | FlagIf(stored.IsUnaccepted, RecordFlags.Unaccepted)
            | FlagIf(record.Value is not null, RecordFlags.Value)
            | FlagIf(record.Modified != record.Version, RecordFlags.ModifiedDiffers)
            | FlagIf(record.ExpiresAt != 0, RecordFlags.Expires)
            | FlagIf(record.KeepsPrevious, RecordFlags.KeepsPrevious)
            | FlagIf(record.Previous is not null, RecordFlags.Previous);

        static RecordFlags FlagIf(bool condition, RecordFlags flag) => condition ? flag : RecordFlags.None;
    }
}
