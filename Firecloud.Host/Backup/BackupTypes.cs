using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>A key and its value in a backup, or one chunk of a large collection (see <see cref="Chunks"/>).</summary>
/// <param name="Key">The bytes of the key.</param>
/// <param name="Value">The bytes of the value.</param>
/// <param name="Version">The version that the value had in the source cluster.</param>
/// <param name="ExpiresAt">The expiration time in milliseconds since the Unix epoch, or 0 if the value never expires.</param>
internal sealed record BackupRecord(byte[] Key, byte[] Value, RecordVersion Version, long ExpiresAt)
{
    /// <summary>
    /// Gets the duration of the sliding expiration, in milliseconds. The value is 0 if the key expires at a fixed time or never
    /// expires.
    /// </summary>
    public long LeaseMs { get; init; }

    /// <summary>Gets the data type of the value.</summary>
    public ValueKind ValueKind { get; init; }

    /// <summary>Gets the number of elements that precede a chunk in its collection.</summary>
    public long Offset { get; init; }

    /// <summary>Gets the number of elements in all chunks of the collection, or 0 if the record is not a chunk.</summary>
    public long Count { get; init; }

    public bool IsChunk => Count > 0;

    /// <summary>
    /// Gets a value indicating whether the value is a <see cref="TreeRoot"/>. Roots appear only in temporary files, because a
    /// finished backup stores the collection's elements instead.
    /// </summary>
    public bool IsRoot => ValueKinds.IsTree(ValueKind) && !IsChunk;

    /// <summary>Gets the <see cref="Offset"/> of the next chunk.</summary>
    public long EndOffset => IsChunk ? Offset + HashValue.CountFields(Value) : 0;

    /// <summary>Gets this record's contribution to the key count: 1 for a key's first record, and 0 for later chunks.</summary>
    public int KeyCount => Offset == 0 ? 1 : 0;

    /// <summary>Gets the total key and value length in bytes. For a collection, only the first chunk counts the key.</summary>
    public int Size => (KeyCount * Key.Length) + Value.Length;

    /// <summary>Creates the record from the result of a get. Returns null if the key has no value.</summary>
    internal static BackupRecord? From(Key key, in OperationResult get) =>
        get.Value is null ? null : From(new RangeEntry(key, get.Version, get.ValueKind, get.Value, get.ExpiresAt, get.LeaseMs));

    /// <summary>
    /// Creates the records from the result of a range read. It omits the keys that are attached to a lock, because a copy has no
    /// locks and would keep them forever.
    /// </summary>
    internal static IEnumerable<BackupRecord> From(IEnumerable<RangeEntry> entries) =>
        entries.Where(entry => !AttachedExpiry.IsMark(entry.ExpiresAt)).Select(entry => From(entry));

    /// <summary>Creates the record from one entry of a range read.</summary>
    internal static BackupRecord From(in RangeEntry entry) =>
        new(entry.Key.Bytes, entry.Value ?? [], entry.Version, entry.ExpiresAt)
        {
            LeaseMs = entry.LeaseMs,
            ValueKind = entry.ValueKind,
        };

    /// <summary>Creates the record from a stored record that has a value.</summary>
    internal static BackupRecord From(Key key, Record stored) =>
        new(key.Bytes, stored.Value!, stored.Modified, stored.ExpiresAt)
        {
            LeaseMs = stored.LeaseMs,
            ValueKind = stored.ValueKind,
        };

    /// <summary>Returns a Put operation that recreates the record. A sliding expiration keeps its time if it has one.</summary>
    internal Operation ToPut()
    {
        var put = Operation.Put(Value) with { ValueKind = ValueKind };
        return put.WithDeadlineOf(ExpiresAt, LeaseMs);
    }

    /// <summary>Returns a copy of the record with a prefix prepended to its key name. The database is unchanged.</summary>
    internal BackupRecord PrependToName(byte[] prefix) =>
        prefix is []
            ? this
            : this with
            {
                Key = DatabaseKeys.ToKey(DatabaseKeys.GetNumber(Key), [.. prefix, .. DatabaseKeys.TrimPrefix(Key)]),
            };

    /// <summary>Returns an operation that recreates the record if its key has the given version.</summary>
    /// <param name="expected">The version, or <see cref="RecordVersion.None"/> if the key must be absent.</param>
    internal Operation ToPutIf(RecordVersion expected)
    {
        var put = ToPut();
        var update = new Update
        {
            If = expected.IsNone ? UpdateCondition.Absent : UpdateCondition.VersionEquals,
            Change = UpdateChange.Set,
            Expiry = put.ExpiresAt == 0 ? ExpiryRule.None : ExpiryRule.At,
        };
        return put with { Kind = OperationKind.Update, Update = update, ExpectedVersion = expected };
    }
}

/// <summary>Identifies the cluster from which a backup was taken.</summary>
/// <param name="ClusterId">The ID of the source cluster.</param>
/// <param name="Begun">
/// The UTC time at which the backup started, according to the clock of the machine that took the backup.
/// </param>
/// <param name="Epoch">The configuration epoch of the source cluster.</param>
/// <param name="Shards">The number of shards of the source cluster.</param>
/// <param name="Members">The members of the source cluster, each with its address (host:port) and its number of votes.</param>
internal sealed record BackupHeader(
    ulong ClusterId,
    DateTimeOffset Begun,
    uint Epoch,
    int Shards,
    IReadOnlyList<(string Address, int Votes)> Members
)
{
    /// <summary>Gets the shards that a partial backup omits, in ascending order. The list is empty for a full backup.</summary>
    public IReadOnlyList<int> MissingShards { get; init; } = [];

    /// <summary>Gets the format version of the file.</summary>
    public uint Format { get; init; } = BackupFormat.Format;

    internal bool IsPartial => MissingShards.Count > 0;

    /// <summary>Returns true if the shard numbers denote the same keys as in a cluster with the given shard count.</summary>
    internal bool HasSameShards(int shards) => Format >= BackupFormat.FirstWithHashSlots && Shards == shards;
}

/// <summary>Describes the contents of a backup file.</summary>
/// <param name="File">The path of the backup file.</param>
/// <param name="Header">The header, which identifies the source cluster.</param>
/// <param name="Ended">The UTC time at which the backup completed.</param>
/// <param name="Records">The number of keys in the backup.</param>
/// <param name="Bytes">The total size of all keys and values, in bytes.</param>
/// <param name="LongestKey">The length of the longest key, in bytes.</param>
/// <param name="LongestValue">
/// The length of the longest value, in bytes. Each element of a list or large collection counts as a separate value.
/// </param>
/// <param name="HighestEpoch">
/// An upper bound on the configuration epoch of every write that the source cluster made before the backup started.
/// </param>
/// <param name="HighestRound">
/// An upper bound on the Paxos round number of every write that was made in <paramref name="HighestEpoch"/> before the backup
/// started.
/// </param>
internal sealed record BackupSummary(
    string File,
    BackupHeader Header,
    DateTimeOffset Ended,
    long Records,
    long Bytes,
    int LongestKey,
    int LongestValue,
    uint HighestEpoch,
    ulong HighestRound
)
{
    internal const int MaxCorruptKeys = 100;

    /// <summary>Gets up to 100 keys that the backup lacks, because their collections were corrupt in the cluster.</summary>
    public IReadOnlyList<StoreKey> CorruptKeys { get; init; } = [];

    /// <summary>Gets the number of keys that verification found with a prefix that a later format reserved.</summary>
    public long ReservedKeyCount { get; init; }
}

/// <summary>Thrown when a backup file is corrupt, is not a backup, already exists, or cannot be read or written.</summary>
internal sealed class BackupFileException(string message, Exception? innerException = null) : Exception(message, innerException);
