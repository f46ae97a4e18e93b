namespace Firecloud.Protocol;

/// <summary>What a replica has to know of a record to put another in its place. Default: the key is not held.</summary>
/// <param name="Version">Its version.</param>
/// <param name="Digest">Its part of the hash tree.</param>
internal readonly record struct RecordFacts(EntryVersion Version, ulong Digest)
{
    /// <summary>When its value expires, in milliseconds since 1970; 0 for never.</summary>
    public long Expires { get; init; }

    /// <summary>Of its value, and of the value before where that is kept.</summary>
    public int ValueBytes { get; init; }

    /// <summary>See <see cref="StoredRecord.Heard"/>.</summary>
    public bool Heard { get; init; }

    public bool IsTombstone { get; init; }

    public bool Held => !Version.IsNone;

    public static RecordFacts Of(Key key, in StoredRecord stored) =>
        stored.Record is { Held: true } record
            ? new RecordFacts(record.Version, record.Digest(key))
            {
                Expires = record.Expires,
                ValueBytes = (record.Value?.Length ?? 0) + (record.Previous?.Length ?? 0),
                Heard = stored.Heard,
                IsTombstone = record.IsTombstone,
            }
            : default;
}
