namespace Firecloud.Protocol.Model;

/// <summary>Specifies the outcome of an executed operation.</summary>
internal enum Outcome : byte
{
    /// <summary>The operation was applied.</summary>
    Applied = 1,

    /// <summary>Nothing was changed, because the operation's condition was not met.</summary>
    NotMatched = 2,

    /// <summary>Nothing was changed, because the value has the wrong type for the operation or an increment overflows.</summary>
    NotANumber = 3,

    /// <summary>Nothing was changed, because the resulting value would exceed the size limit.</summary>
    TooLarge = 4,

    /// <summary>A step of a transaction was not executed, because an older transaction has locked the key.</summary>
    Conflict = 5,

    /// <summary>
    /// Nothing was changed, because the collection is or would become a B+-tree, which the shard owner cannot edit in a
    /// single-key operation.
    /// </summary>
    NeedsTree = 6,
}

/// <summary>
/// An entry in a record's deduplication list. The entry stores the result of a recent request, so that a retry returns that
/// result instead of executing again.
/// </summary>
/// <param name="Id">The ID of the request.</param>
/// <param name="Version">The version of the record that the request produced.</param>
/// <param name="Outcome">The outcome of the request.</param>
/// <param name="Number">
/// The numeric result, such as the sum of an increment or the value's length after an update, or 0 if there is none.
/// </param>
internal readonly record struct DedupEntry(RequestId Id, RecordVersion Version, Outcome Outcome, long Number)
{
    /// <summary>The sentinel result that marks an eviction. A get that finds an evicted key also returns it.</summary>
    public const long Evicted = -1;
}

/// <summary>
/// The immutable stored state of a key, including its version, value, expiration and deduplication list. <see cref="None"/>
/// represents a key without a record.
/// </summary>
internal sealed class Record
{
    /// <summary>The maximum number of entries in a deduplication list, unless the shard owner has extended the list.</summary>
    public const int MaxRecentRequests = 4;

    /// <summary>The sentinel record for a key that does not exist.</summary>
    public static readonly Record None = new();

    private readonly OptionalFields? _optional; // Null for most records, which use none of the optional fields.

    /// <summary>
    /// Gets the version of the record. Object initializers must set this property first, because other setters depend on it.
    /// </summary>
    public RecordVersion Version { get; init; }

    /// <summary>
    /// Gets the version at which the value last changed. An internal rewrite of the same value does not change this version.
    /// Defaults to <see cref="Version"/>.
    /// </summary>
    public RecordVersion Modified
    {
        get => _optional?.Modified ?? Version;
        init
        {
            if (value != Version)
                (_optional ??= new OptionalFields()).Modified = value;
        }
    }

    /// <summary>
    /// Gets the version at which a distributed lock was acquired, so that renewals keep the fencing token. The value is
    /// <see cref="RecordVersion.None"/> unless the record is a renewed lock.
    /// </summary>
    public RecordVersion Acquired
    {
        get => _optional?.Acquired ?? RecordVersion.None;
        init
        {
            if (!value.IsNone)
                (_optional ??= new OptionalFields()).Acquired = value;
        }
    }

    /// <summary>Gets the value, or null if the record is a tombstone or the key is not stored.</summary>
    public byte[]? Value { get; init; }

    /// <summary>Gets the data type of <see cref="Value"/>. The type is String if the value is null.</summary>
    public ValueKind ValueKind
    {
        get => _optional?.ValueKind ?? ValueKind.String;
        init
        {
            if (value != ValueKind.String)
                (_optional ??= new OptionalFields()).ValueKind = value;
        }
    }

    /// <summary>
    /// Gets the expiration time in Unix milliseconds by the shard owner's clock, or 0 if the value never expires.
    /// </summary>
    public long ExpiresAt
    {
        get => _optional?.ExpiresAt ?? 0;
        init
        {
            if (value != 0)
                (_optional ??= new OptionalFields()).ExpiresAt = value;
        }
    }

    /// <summary>
    /// Gets the duration of the sliding expiration or the lease in milliseconds, or 0 if the value has neither. A sliding
    /// expiration ends at <see cref="ExpiresAt"/>. The shard owner measures the lease of a reserved key on its monotonic clock,
    /// and uses <see cref="ExpiresAt"/> only to decide when to check whether the lease has ended.
    /// </summary>
    public long LeaseMs
    {
        get => _optional?.LeaseMs ?? 0;
        init
        {
            if (value != 0)
                (_optional ??= new OptionalFields()).LeaseMs = value;
        }
    }

    /// <summary>
    /// Gets the deduplication list, which contains the most recently decided requests, oldest first.
    /// </summary>
    public IReadOnlyList<DedupEntry> RecentRequests
    {
        get => PackedDedupList.Unpack(Version.Ballot, stackalloc DedupEntry[PackedDedupList.Count]).ToArray();
        init => PackedDedupList = PackedDedupList.Pack(Version.Ballot, DedupWatermark, [.. value]);
    }

    /// <summary>
    /// Gets the deduplication watermark, which is the highest version whose request may have been evicted from
    /// <see cref="RecentRequests"/>.
    /// </summary>
    public RecordVersion DedupWatermark
    {
        get => PackedDedupList.DedupWatermark;
        init => PackedDedupList = PackedDedupList.Pack(Version.Ballot, value, [.. RecentRequests]);
    }

    /// <summary>Gets <see cref="RecentRequests"/> and <see cref="DedupWatermark"/> in their compact stored form.</summary>
    internal PackedDedupList PackedDedupList { get; init; }

    /// <summary>
    /// Gets a value indicating whether <see cref="Previous"/> holds the value that the latest request replaced. A retry of that
    /// request can then return the old value.
    /// </summary>
    public bool KeepsPrevious
    {
        get => _optional is { KeepsPrevious: true };
        init
        {
            if (value)
                (_optional ??= new OptionalFields()).KeepsPrevious = true;
        }
    }

    /// <summary>
    /// Gets the value that the latest request replaced, or null if the key had no value or the old value was not retained.
    /// After a pop from a collection, it contains only the removed members (see <see cref="Decision.Removed"/>).
    /// </summary>
    public byte[]? Previous
    {
        get => _optional?.Previous;
        init
        {
            if (value is not null)
                (_optional ??= new OptionalFields()).Previous = value;
        }
    }

    /// <summary>Gets the data type of <see cref="Previous"/>. The type is String if that value is null.</summary>
    public ValueKind PreviousKind
    {
        get => _optional?.PreviousKind ?? ValueKind.String;
        init
        {
            if (value != ValueKind.String)
                (_optional ??= new OptionalFields()).PreviousKind = value;
        }
    }

    /// <summary>Gets the lock of the transaction that may change the key, or null if the key is not locked.</summary>
    public TransactionLock? Lock
    {
        get => _optional?.Lock;
        init
        {
            if (value is not null)
                (_optional ??= new OptionalFields()).Lock = value;
        }
    }

    /// <summary>Gets a value indicating whether the key has a stored record, which may be a tombstone.</summary>
    public bool Exists => !Version.IsNone;

    /// <summary>Gets a value indicating whether the record marks the key as deleted and is not locked.</summary>
    public bool IsTombstone => Exists && Value is null && Lock is null;

    /// <summary>
    /// Gets a value indicating whether the record is a tombstone for an expired value. Only a delete adds a deduplication entry,
    /// so a tombstone is from an expiration if it has no entry and is too recent for the entry to have been evicted.
    /// </summary>
    public bool IsExpiryTombstone => IsTombstone && Modified > DedupWatermark && FindLastChange() is null;

    /// <summary>
    /// Gets <see cref="DedupEntry.Evicted"/> if the record is the tombstone of an evicted value, and otherwise 0.
    /// </summary>
    public long EvictionNumber => IsTombstone && FindLastChange()?.Number == DedupEntry.Evicted ? DedupEntry.Evicted : 0;

    /// <summary>Gets the expiration time in Unix milliseconds, or 0 if there is no value or the value never expires.</summary>
    public long EffectiveExpiresAt => Value is null ? 0 : ExpiresAt;

    /// <summary>
    /// Gets the time at which the owner must expire the value or resolve an overdue transaction lock, in Unix milliseconds, or 0
    /// if neither is needed.
    /// </summary>
    public long DueAt => Lock?.OverdueAt ?? EffectiveExpiresAt;

    /// <summary>Gets the version that clients see, which is <see cref="RecordVersion.None"/> if the key has no value.</summary>
    public RecordVersion VisibleVersion =>
        Value is null ? RecordVersion.None
        : Acquired.IsNone ? Modified
        : Acquired;

    /// <summary>Gets the approximate memory usage of the record, in bytes.</summary>
    internal long SizeInBytes => 130 + PackedDedupList.Length + (_optional?.SizeInBytes ?? 0) + (Value?.Length ?? 0);

    /// <summary>
    /// Computes the hash that anti-entropy uses to compare records across replicas. The hash covers the key, version, value,
    /// type and expiration.
    /// </summary>
    /// <param name="key">The key of the record.</param>
    internal ulong ComputeDigest(Key key) => MerkleTree.ComputeDigest(key, Version, ComputeValueHash(), ExpiresAt);

    /// <summary>Computes <see cref="MerkleTree.HashValue"/>, or returns 0 if the record has no value.</summary>
    internal ulong ComputeValueHash() => Value is null ? 0 : MerkleTree.HashValue(Value, ValueKind);

    /// <summary>Returns the expiration time after a write that keeps the expiration, which restarts a sliding one.</summary>
    /// <param name="wallMs">The time of the write, in Unix milliseconds.</param>
    internal long GetExpiryAfterWrite(long wallMs) => LeaseMs > 0 && Value is not null ? wallMs + LeaseMs : EffectiveExpiresAt;

    /// <summary>
    /// Returns a record that represents an absent key. The key may have had a tombstone that was purged along with its request
    /// IDs, so the record marks the request history up to version <paramref name="purgeWatermark"/> as unknown.
    /// </summary>
    /// <param name="purgeWatermark">The highest version of a purged tombstone that any replica reported for the shard.</param>
    public static Record Absent(RecordVersion purgeWatermark) =>
        purgeWatermark.IsNone ? None : new Record { DedupWatermark = purgeWatermark };

    /// <summary>
    /// Returns a copy of this record under a new version. The shard owner uses the copy for internal rewrites that no client
    /// requested.
    /// </summary>
    /// <param name="version">The new version, assigned under the owner's ballot.</param>
    /// <param name="expiresAt">The new expiration time, or null to keep the current one.</param>
    public Record WithVersion(RecordVersion version, long? expiresAt = null) =>
        Copy(version, Value, expiresAt ?? ExpiresAt, RepackDedupList(version.Ballot));

    /// <summary>Returns a copy of this record with another deduplication list.</summary>
    internal Record WithDedupList(RecordVersion dedupWatermark, ReadOnlySpan<DedupEntry> entries) =>
        Copy(Version, Value, ExpiresAt, PackedDedupList.Pack(Version.Ballot, dedupWatermark, entries));

    /// <summary>Returns a copy of this record with another encoding of its value.</summary>
    internal Record WithValue(byte[] value) => Copy(Version, value, ExpiresAt, PackedDedupList);

    private DedupEntry? FindLastChange()
    {
        foreach (var entry in PackedDedupList.Unpack(Version.Ballot, stackalloc DedupEntry[PackedDedupList.Count]))
        {
            if (entry.Version == Modified)
                return entry;
        }
        return null;
    }

    private Record Copy(RecordVersion version, byte[]? value, long expiresAt, PackedDedupList dedupList) =>
        new()
        {
            Version = version,
            Modified = Modified,
            Acquired = Acquired,
            Value = value,
            ValueKind = ValueKind,
            ExpiresAt = expiresAt,
            LeaseMs = LeaseMs,
            PackedDedupList = dedupList,
            KeepsPrevious = KeepsPrevious,
            Previous = Previous,
            PreviousKind = PreviousKind,
            Lock = Lock,
        };

    /// <summary>Creates the record that results from removing this record's lock.</summary>
    /// <param name="version">The version of the new record.</param>
    /// <param name="finish">The Finish operation, which may replace the value.</param>
    public Record Unlock(RecordVersion version, Operation finish)
    {
        var writes = finish.Step!.Writes;
        return new Record
        {
            Version = version,
            Modified = writes ? Lock!.Version : Modified,
            Acquired = writes ? RecordVersion.None : Acquired,
            Value = writes ? finish.Value : Value,
            ValueKind = writes ? finish.ValueKind : ValueKind,
            ExpiresAt = writes ? finish.ExpiresAt : ExpiresAt,
            LeaseMs = writes ? finish.Step.LeaseMs : LeaseMs,
            PackedDedupList = RepackDedupList(version.Ballot),
        };
    }

    /// <summary>
    /// Gets a copy of this record that has no value but keeps the deduplication list. A write to an expired key is evaluated
    /// against this copy.
    /// </summary>
    public Record AsExpired =>
        new()
        {
            Version = Version,
            Modified = Modified,
            PackedDedupList = PackedDedupList,
        };

    /// <summary>
    /// Creates the tombstone that the shard owner writes when the value has expired. The tombstone adds no deduplication entry.
    /// </summary>
    /// <param name="version">The version of the tombstone, assigned under the owner's ballot.</param>
    public Record CreateExpiryTombstone(RecordVersion version) =>
        new()
        {
            Version = version,
            Modified = version,
            PackedDedupList = RepackDedupList(version.Ballot),
        };

    /// <summary>
    /// Returns true if the value has not changed since the given request was applied. The latest request is not always the latest
    /// change, because a value can also expire, and an expiration is not recorded as a request.
    /// </summary>
    /// <param name="entry">The latest entry of <see cref="RecentRequests"/>.</param>
    public bool IsUnchangedSince(in DedupEntry entry) => Modified <= entry.Version;

    /// <summary>Looks up a request in the deduplication list. Returns false if the list does not contain the request.</summary>
    internal bool TryFindRequest(RequestId request, out DedupEntry entry)
    {
        var entries = PackedDedupList.Unpack(Version.Ballot, stackalloc DedupEntry[PackedDedupList.Count]);
        for (var i = entries.Length - 1; i >= 0; i--)
        {
            entry = entries[i];
            if (entry.Id == request)
                return true;
        }
        entry = default;
        return false;
    }

    /// <summary>
    /// Creates the record that results from applying a request to this record. The request is appended to the deduplication list.
    /// </summary>
    /// <param name="version">The version of the new record.</param>
    /// <param name="request">The ID of the request.</param>
    /// <param name="decision">The result of evaluating the request's operation.</param>
    /// <param name="addedLock">The lock that a Lock operation adds, or null.</param>
    public Record Apply(RecordVersion version, RequestId request, in Decision decision, TransactionLock? addedLock = null)
    {
        Span<DedupEntry> entries = stackalloc DedupEntry[PackedDedupList.Count + 1];
        PackedDedupList.Unpack(Version.Ballot, entries);
        entries[^1] = new DedupEntry(request, version, decision.Outcome, decision.Number);
        return new Record
        {
            Version = version,
            Modified = decision.Writes ? version : Modified,
            Acquired =
                !decision.Writes ? Acquired
                : decision.RenewsLock ? VisibleVersion
                : RecordVersion.None,
            Value = decision.Writes ? decision.Value : Value,
            ValueKind = decision.Writes ? decision.ValueKind : ValueKind,
            ExpiresAt = decision.Writes ? decision.ExpiresAt : ExpiresAt,
            LeaseMs = decision.Writes ? decision.LeaseMs : LeaseMs,
            PackedDedupList = PackLatest(version.Ballot, entries),
            KeepsPrevious = decision.KeepsPrevious,
            Previous = decision.KeepsPrevious ? decision.Removed ?? Value : null,
            PreviousKind = decision.KeepsPrevious ? ValueKind : ValueKind.String,
            Lock = addedLock,
        };
    }

    /// <summary>
    /// Creates the record for a put or delete that does not read the previous record. The previous deduplication list is unknown,
    /// so the new list contains only this request and marks the history before <paramref name="version"/> as unknown.
    /// </summary>
    /// <param name="version">The version of the new record.</param>
    /// <param name="request">The ID of the request.</param>
    /// <param name="decision">The result of evaluating the request's operation.</param>
    public static Record ForBlindWrite(RecordVersion version, RequestId request, in Decision decision) =>
        new()
        {
            Version = version,
            Modified = version,
            Value = decision.Value,
            ValueKind = decision.ValueKind,
            ExpiresAt = decision.ExpiresAt,
            LeaseMs = decision.LeaseMs,
            PackedDedupList = PackedDedupList.Pack(
                version.Ballot,
                version.Predecessor,
                [new DedupEntry(request, version, decision.Outcome, decision.Number)]
            ),
        };

    /// <summary>Creates the record for a put of a string that sets no expiration and does not read the previous record.</summary>
    /// <param name="version">The version of the new record.</param>
    /// <param name="request">The ID of the request.</param>
    /// <param name="value">The value to store.</param>
    internal static Record ForBlindPut(RecordVersion version, RequestId request, byte[] value) =>
        ForBlindWrite(version, request, Decision.Write(value, expiresAt: 0, keepsPrevious: false));

    /// <summary>
    /// Returns true if this record holds only a version, a string and one request ID, as created by <see cref="ForBlindPut"/>.
    /// </summary>
    /// <param name="request">The ID of the request that wrote the record, if the method returns true.</param>
    internal bool IsBlindPut(out RequestId request)
    {
        request = default;
        if (Value is null || _optional is not null || !PackedDedupList.TryUnpackSingle(Version.Ballot, out var onlyEntry))
            return false;
        request = onlyEntry.Id;
        return onlyEntry == new DedupEntry(request, Version, Outcome.Applied, 0) && DedupWatermark == Version.Predecessor;
    }

    private PackedDedupList RepackDedupList(Ballot ballot) =>
        PackLatest(ballot, PackedDedupList.Unpack(Version.Ballot, stackalloc DedupEntry[PackedDedupList.Count]));

    // Keeps the latest entries, and raises the watermark to cover the others.
    private PackedDedupList PackLatest(Ballot ballot, ReadOnlySpan<DedupEntry> entries)
    {
        var evicted = Math.Max(0, entries.Length - MaxRecentRequests);
        var watermark = evicted == 0 ? DedupWatermark : RecordVersion.Max(DedupWatermark, entries[evicted - 1].Version);
        return PackedDedupList.Pack(ballot, watermark, entries[evicted..]);
    }

    /// <summary>Holds the fields that a plain put does not use, so that most records stay small.</summary>
    private sealed class OptionalFields
    {
        public RecordVersion? Modified { get; set; }
        public RecordVersion Acquired { get; set; }
        public long ExpiresAt { get; set; }
        public long LeaseMs { get; set; }
        public bool KeepsPrevious { get; set; }
        public byte[]? Previous { get; set; }
        public ValueKind ValueKind { get; set; }
        public ValueKind PreviousKind { get; set; }
        public TransactionLock? Lock { get; set; }

        public long SizeInBytes => 120 + (Previous?.Length ?? 0) + (Lock is null ? 0 : 140);
    }
}

/// <summary>A record as stored on one replica.</summary>
/// <param name="Record">The stored record.</param>
/// <param name="IsUnaccepted">
/// True if the record was copied by recovery, anti-entropy or read repair instead of being stored by an Accept request. Such a
/// copy can be the key's latest version, but never counts towards a quorum.
/// </param>
internal readonly record struct StoredRecord(Record Record, bool IsUnaccepted)
{
    /// <summary>
    /// Gets a value indicating whether the value was omitted from a Read response because it is large. The record then contains
    /// only the version.
    /// </summary>
    public bool IsValueOmitted { get; private init; }

    /// <summary>
    /// Gets the length of a value that the store has not read, or 0. The record then has an empty value. See
    /// <c>RecordParts</c>.
    /// </summary>
    public int UnreadBytes { get; init; }

    /// <summary>Returns a copy of the record that contains only the version, with <see cref="IsValueOmitted"/> set.</summary>
    public StoredRecord WithoutValue() => new(new Record { Version = Record.Version }, IsUnaccepted) { IsValueOmitted = true };

    /// <summary>Gets the sentinel value for a key that the replica does not have.</summary>
    public static StoredRecord None => new(Record.None, false);
}
