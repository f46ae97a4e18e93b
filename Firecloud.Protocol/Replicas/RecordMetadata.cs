using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// The metadata that a replica needs in order to replace a record. The default value means that the key has no record.
/// </summary>
/// <param name="Version">The record's version.</param>
/// <param name="Digest">The record's contribution to the hash of its Merkle tree leaf.</param>
internal readonly record struct RecordMetadata(RecordVersion Version, ulong Digest)
{
    /// <inheritdoc cref="Record.DueAt"/>
    public long Expires { get; init; }

    /// <summary>
    /// Gets the combined size in bytes of the record's value and, if the record keeps it, the key's previous value.
    /// </summary>
    public int ValueBytes { get; init; }

    /// <summary>
    /// Gets a value indicating whether the record was copied by recovery or repair instead of stored by an Accept. See
    /// <see cref="StoredRecord.IsUnaccepted"/>.
    /// </summary>
    public bool IsUnaccepted { get; init; }

    public bool IsTombstone { get; init; }

    public bool Exists => !Version.IsNone;

    public static RecordMetadata From(Key key, in StoredRecord stored) =>
        stored.Record is { Exists: true } record
            ? new RecordMetadata(record.Version, record.ComputeDigest(key))
            {
                Expires = record.DueAt,
                ValueBytes = (record.Value?.Length ?? 0) + (record.Previous?.Length ?? 0),
                IsUnaccepted = stored.IsUnaccepted,
                IsTombstone = record.IsTombstone,
            }
            : default;
}
