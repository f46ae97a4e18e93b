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

    /// <inheritdoc cref="Record.Modified"/>
    public RecordVersion Modified { get; init; }

    /// <summary>
    /// Gets the number of pages in the B-tree whose root is this value, or 0 if the value is not a B-tree root.
    /// </summary>
    public long TreePages { get; init; }

    public bool HasValue { get; init; }

    /// <summary>Gets a value indicating whether the record has a value that expires.</summary>
    public bool HasExpiry { get; init; }

    /// <summary>Gets a value indicating whether a transaction has locked the key.</summary>
    public bool IsLocked { get; init; }

    public bool IsTombstone => Exists && !HasValue && !IsLocked;

    public bool Exists => !Version.IsNone;

    /// <summary>Returns the store's key statistics, adjusted for this record replacing the previous one.</summary>
    public KeyTotals UpdateTotals(in KeyTotals totals, Key key, in RecordMetadata before)
    {
        return ReservedKeys.Contains(key)
            ? totals
            : new KeyTotals(
                totals.Keys + GetChange(before.HasValue, HasValue),
                totals.Expiring + GetChange(before.HasExpiry, HasExpiry),
                totals.Locked + GetChange(before.IsLocked, IsLocked),
                totals.Digest ^ (before.HasValue ? before.Digest : 0) ^ (HasValue ? Digest : 0)
            );

        static int GetChange(bool was, bool isNow) => (isNow ? 1 : 0) - (was ? 1 : 0);
    }

    public static RecordMetadata From(Key key, in StoredRecord stored) =>
        stored.Record is { Exists: true } record
            ? new RecordMetadata(record.Version, record.ComputeDigest(key))
            {
                Expires = record.DueAt,
                ValueBytes = (record.Value?.Length ?? 0) + (record.Previous?.Length ?? 0),
                IsUnaccepted = stored.IsUnaccepted,
                Modified = record.Modified,
                TreePages = TreeRoot.GetPageCount(record.ValueKind, record.Value),
                HasValue = record.Value is not null,
                HasExpiry = record.EffectiveExpiresAt != 0,
                IsLocked = record.Lock is not null,
            }
            : default;
}
