using System.Globalization;
using System.Text;
using Firecloud.Common.Primitives;

namespace Firecloud.Protocol.Model;

/// <summary>Specifies the kind of an operation. Values may only be appended, because they are part of the wire format.</summary>
internal enum OperationKind : byte
{
    /// <summary>Returns the value of the key.</summary>
    Get = 1,

    /// <summary>Sets the value of the key.</summary>
    Put = 2,

    /// <summary>Deletes the key.</summary>
    Delete = 3,

    /// <summary>Sets or deletes the value if the current value equals the expected value.</summary>
    CompareAndSet = 4,

    /// <summary>Sets or deletes the value if the key's version equals the expected version.</summary>
    CompareVersionAndSet = 5,

    /// <summary>Adds to an integer that is stored as decimal text. An absent key is treated as 0.</summary>
    Increment = 6,

    /// <summary>Performs the general read-modify-write that <see cref="Operation.Update"/> describes.</summary>
    Update = 7,

    /// <summary>Locks the key for a transaction. See <see cref="TransactionStep.CreateLock"/>.</summary>
    Lock = 8,

    /// <summary>Reads the key for a transaction. See <see cref="TransactionStep.CreatePeek"/>.</summary>
    Peek = 9,

    /// <summary>Validates a transaction's read. See <see cref="CheckOperation"/>.</summary>
    Check = 10,

    /// <summary>Removes a transaction's lock. See <see cref="TransactionStep.CreateFinish"/>.</summary>
    Finish = 11,

    /// <summary>Reads a key's record from the source cell of a shard move. See <see cref="PullOperation"/>.</summary>
    Pull = 12,

    /// <summary>Commits a transaction through the commit log. See <see cref="TransactionStep.CreateCommit"/>.</summary>
    Commit = 13,

    /// <summary>
    /// A node's step towards a snapshot of a range. With a value, it is a request about a mark. Without one, it reads the key at
    /// its owner, and does not wait for a lock.
    /// </summary>
    Snapshot = 14,

    /// <summary>
    /// Deletes all keys of some intervals by starting an epoch. Its key is that of the configuration record. The outcome is
    /// NotMatched if the caller must delete the keys individually.
    /// </summary>
    DeleteRange = 15,
}

/// <summary>
/// An immutable description of one operation on one key. The operation is sent to the owner of the key's shard, which executes
/// it.
/// </summary>
internal record Operation
{
    /// <summary>The approximate memory for the bookkeeping of one key in flight, in bytes.</summary>
    private protected const long OverheadBytes = 500;

    private readonly RareFields _rare = RareFields.None;

    /// <summary>Gets the kind of the operation.</summary>
    public required OperationKind Kind { get; init; }

    /// <summary>Gets the new value, or the operand of an update. In a compare-and-set, null deletes the key.</summary>
    public byte[]? Value { get; init; }

    /// <summary>
    /// Gets the data type with which <see cref="Value"/> is stored. Only an operation that replaces the entire value may specify
    /// a type other than a string. For a partial update, the kind of change determines the type.
    /// </summary>
    public ValueKind ValueKind { get; init; }

    /// <summary>
    /// Gets the value that a compare-and-set or an update condition compares with. In a compare-and-set, null requires the key to
    /// be absent. The expected value is a string, so it never equals a value of another type.
    /// </summary>
    public byte[]? Expected { get; init; }

    /// <summary>
    /// Gets the approximate memory usage of the operation while it is in flight, in bytes, including bookkeeping overhead.
    /// </summary>
    internal virtual long SizeInBytes => OverheadBytes + PayloadBytes;

    /// <summary>Gets the size of the values and keys that the operation carries, in bytes.</summary>
    internal virtual int PayloadBytes => (Value?.Length ?? 0) + (Expected?.Length ?? 0);

    /// <summary>
    /// Gets the version that a version-based compare-and-set or update expects. <see cref="RecordVersion.None"/> requires the key
    /// to be absent.
    /// </summary>
    public RecordVersion ExpectedVersion
    {
        get => _rare.ExpectedVersion;
        init => _rare = value == ExpectedVersion ? _rare : _rare with { ExpectedVersion = value };
    }

    /// <summary>Gets the amount that an increment adds.</summary>
    public long Delta { get; init; }

    /// <summary>Gets a value indicating whether a put, delete or update returns the previous value.</summary>
    /// <remarks>
    /// Such an operation never replaces a collection that is stored as a B+-tree, because the shard owner could return only the
    /// tree's root as the previous value.
    /// </remarks>
    public bool ReturnsOld { get; init; }

    /// <summary>Gets a value indicating whether a get or update returns the expiration time of the value.</summary>
    public bool ReturnsExpiry { get; init; }

    /// <summary>
    /// Gets the expiration time that a put or update sets, in Unix milliseconds, or 0 for no expiration. If
    /// <see cref="ExpiresFromNow"/> is true, this property is a duration in milliseconds instead. An increment sets this
    /// expiration only if the key has none.
    /// </summary>
    public long ExpiresAt { get; init; }

    /// <summary>
    /// Gets a value indicating whether a nonzero <see cref="ExpiresAt"/> is a duration. The shard owner adds the duration to its
    /// own clock when it executes the write.
    /// </summary>
    public bool ExpiresFromNow { get; init; }

    /// <summary>
    /// Gets a value indicating whether the record keeps the duration of the expiration. The expiration is then a lease on a
    /// reserved key, and a sliding expiration on any other key. See <see cref="Record.LeaseMs"/>.
    /// </summary>
    public bool IsLease { get; init; }

    /// <summary>
    /// Gets a value indicating whether a put or update sets a sliding expiration that has already started, and ends at the
    /// absolute time <see cref="ExpiresAt"/>.
    /// </summary>
    public bool ResumesSlidingExpiry =>
        IsLease && !ExpiresFromNow && (Kind == OperationKind.Put || Update?.Expiry == ExpiryRule.At);

    /// <summary>Gets the duration of the expiration if <see cref="ResumesSlidingExpiry"/> is true, in milliseconds.</summary>
    public long SlidingMs
    {
        get => _rare.SlidingMs;
        init => _rare = _rare with { SlidingMs = value };
    }

    /// <summary>Gets the origin of the value if a put restores it from a backup, and otherwise null.</summary>
    public RestoredValue? Restore
    {
        get => _rare.Restore;
        init => _rare = value == Restore ? _rare : _rare with { Restore = value };
    }

    /// <summary>
    /// Gets a value indicating whether the operation belongs to a bulk job, such as an import, which has lower priority than
    /// client requests. The flag applies only to puts, deletes and key-creating updates.
    /// </summary>
    public bool IsBulk { get; init; }

    /// <summary>
    /// Gets a value indicating whether the write belongs to a change that removes data, such as a pop from a list or
    /// the invalidation of a cache entry. Such a write may use the <see cref="ReserveBudget"/> while the storage is full.
    /// </summary>
    public bool FreesSpace { get; init; }

    /// <summary>Gets a value indicating whether only an administrator or a member may send the operation.</summary>
    public bool RequiresAdmin => Kind is OperationKind.Pull or OperationKind.Snapshot || Restore is not null;

    /// <summary>Gets the <see cref="Record.LeaseMs"/> that the operation sets.</summary>
    internal long LeaseMs =>
        !IsLease ? 0
        : ResumesSlidingExpiry ? SlidingMs
        : ExpiresAt;

    /// <summary>
    /// Gets the description of the read-modify-write, or null unless the kind is <see cref="OperationKind.Update"/>.
    /// </summary>
    public Update? Update { get; init; }

    /// <summary>Gets the arguments of a Lock, Peek or Finish operation, or null for any other kind.</summary>
    public TransactionStep? Step { get; init; }

    /// <summary>
    /// Gets a value indicating whether the operation is a blind write. A blind write does not depend on the current value, so it
    /// needs only one round trip.
    /// </summary>
    public bool IsBlind => Kind is OperationKind.Put or OperationKind.Delete && !ReturnsOld && Restore is null;

    /// <summary>Gets a value indicating whether the operation is a put that depends on neither the record nor a clock.</summary>
    public bool IsPlainPut => Kind == OperationKind.Put && IsBlind && ExpiresAt == 0;

    /// <summary>Gets a value indicating whether the operation removes and returns members of a set or a sorted set.</summary>
    public bool IsPop => ReturnsOld && Update?.Change == UpdateChange.EditCollection;

    /// <summary>Gets a value indicating whether the operation always deletes the key when it is applied.</summary>
    public bool DeletesKey =>
        Kind switch
        {
            _ when IsRead => false,
            OperationKind.Increment or OperationKind.Lock => false,
            OperationKind.Finish => Step!.Writes && Value is null,
            OperationKind.Update => Update!.Change == UpdateChange.Delete,
            _ => Value is null,
        };

    /// <summary>Gets a value indicating whether the operation may store a value and therefore requires free disk space.</summary>
    /// <remarks>The result is false for transaction steps, because disk space is checked when the transaction commits.</remarks>
    public bool RequiresDiskSpace => !IsRead && !DeletesKey && Step is null && !FreesSpace && !OnlyRemoves;

    // True if the operation removes elements now, or the whole value later.
    private bool OnlyRemoves => CollectionEdit.IsRemoval(this) || Update is { Change: UpdateChange.Keep, Expiry: ExpiryRule.At };

    /// <summary>Gets a value indicating whether the operation is a get of one key.</summary>
    public bool IsGet => Kind == OperationKind.Get && this is not AtomicReadOperation;

    /// <summary>Gets a value indicating whether the operation reads a value and changes at most its expiration.</summary>
    public bool IsRenewingGet => Update is { Change: UpdateChange.Keep, ReturnsNew: true };

    /// <summary>Gets a value indicating whether the operation is read-only.</summary>
    public bool IsRead =>
        Kind is OperationKind.Get or OperationKind.Peek or OperationKind.Check or OperationKind.Pull or OperationKind.Snapshot;

    /// <summary>Gets the reason why the operation is invalid, or null if it is valid.</summary>
    internal string? ValidationError =>
        Update?.Validate(this)
        ?? Step?.Validate(this)
        ?? ExpectedVersion.ValidationError
        ?? ExpiryValidationError
        ?? ValueKindValidationError;

    /// <summary>Gets the reason why the value is invalid for its type, or null if it is valid.</summary>
    internal string? ValueKindValidationError =>
        ValueKind == ValueKind.String ? null
        : Value is null || Update is { Change: not UpdateChange.Set }
            ? "Only an operation that replaces the entire value may specify the type of the value."
        : !ValueKinds.IsWellFormed(ValueKind, Value)
            ? $"The value is not a valid {ValueKinds.GetName(ValueKind)}. It requires at least one field, unique names in ascending order, and contents that match the type."
        : null;

    /// <summary>Gets the reason why the operation's expiration is invalid, or null if it is valid.</summary>
    internal string? ExpiryValidationError =>
        ExpiresAt < 0 ? $"The expiration time is {ExpiresAt}, but it must be at least 1 ms."
        : IsLease && (!(ExpiresFromNow || ResumesSlidingExpiry) || ExpiresAt == 0 || LeaseMs <= 0)
            ? "A lease requires a positive duration instead of an absolute expiration time."
        : LeaseMs > MaxLeaseMs ? $"The lease duration is {LeaseMs} ms, but the maximum is {MaxLeaseMs} ms (one year)."
        : null;

    /// <summary>The maximum lease duration, in milliseconds (366 days).</summary>
    public const long MaxLeaseMs = 366L * 24 * 60 * 60 * 1000;

    /// <summary>
    /// Returns a copy of this write that sets the same expiration as an existing record. A sliding expiration or a lease restarts
    /// with its full duration.
    /// </summary>
    /// <param name="expiresAt">The <see cref="Record.ExpiresAt"/> of the existing record.</param>
    /// <param name="leaseMs">The <see cref="Record.LeaseMs"/> of the existing record.</param>
    internal Operation WithExpiryOf(long expiresAt, long leaseMs) =>
        this with
        {
            ExpiresAt = leaseMs == 0 ? expiresAt : leaseMs,
            ExpiresFromNow = leaseMs != 0,
            IsLease = leaseMs != 0,
        };

    /// <summary>Like <see cref="WithExpiryOf"/>, but a sliding expiration keeps its deadline.</summary>
    /// <remarks>The copy of an attached value is not attached, because its lock does not list the new key.</remarks>
    internal Operation WithDeadlineOf(long expiresAt, long leaseMs) =>
        leaseMs > 0 && expiresAt > 0
            ? WithSlidingExpiryUntil(expiresAt, leaseMs)
            : WithExpiryOf(AttachedExpiry.IsMark(expiresAt) ? 0 : expiresAt, leaseMs);

    /// <summary>Returns a copy of this put or update that sets a sliding expiration, which ends at the given time.</summary>
    /// <param name="expiresAt">The time at which the value expires unless it is used, in Unix milliseconds.</param>
    /// <param name="durationMs">The duration by which each use extends the expiration, in milliseconds.</param>
    internal Operation WithSlidingExpiryUntil(long expiresAt, long durationMs) =>
        this with
        {
            ExpiresAt = expiresAt,
            ExpiresFromNow = false,
            IsLease = true,
            SlidingMs = durationMs,
        };

    /// <summary>Gets the operation that reads the value of a key.</summary>
    public static Operation Get { get; } = new() { Kind = OperationKind.Get };

    /// <summary>
    /// Gets a no-op write that prevents an <see cref="UnknownWrite"/> from taking effect later. It is a compare-and-set whose
    /// condition never holds.
    /// </summary>
    public static Operation Fence { get; } = CompareAndSet(RecordVersion.Unmatchable, null);

    /// <summary>
    /// Returns the operation for a further attempt that stops this write. An update of one version keeps its form, so that the
    /// reply shows whether an earlier attempt was applied. The other commands of its group can then continue.
    /// </summary>
    public Operation ToFence() =>
        Update is { If: UpdateCondition.VersionEquals } ? this with { ExpectedVersion = RecordVersion.Unmatchable } : Fence;

    /// <summary>Gets a value indicating whether the operation is a compare-and-set that can never change a value.</summary>
    public bool IsFence => Kind == OperationKind.CompareVersionAndSet && ExpectedVersion == RecordVersion.Unmatchable;

    /// <summary>Creates an operation that sets the value of a key and optionally returns the previous value.</summary>
    public static Operation Put(byte[] value, bool returnsOld = false) =>
        new()
        {
            Kind = OperationKind.Put,
            Value = value,
            ReturnsOld = returnsOld,
        };

    /// <summary>Creates an operation that deletes a key and optionally returns the previous value.</summary>
    public static Operation Delete(bool returnsOld = false) => new() { Kind = OperationKind.Delete, ReturnsOld = returnsOld };

    /// <summary>
    /// Creates an operation that sets the value if the current value equals <paramref name="expected"/>. Null represents an
    /// absent key.
    /// </summary>
    public static Operation CompareAndSet(byte[]? expected, byte[]? value) =>
        new()
        {
            Kind = OperationKind.CompareAndSet,
            Expected = expected,
            Value = value,
        };

    /// <summary>
    /// Creates an operation that sets the value if the key's version equals <paramref name="expected"/>. A null value deletes the
    /// key.
    /// </summary>
    public static Operation CompareAndSet(RecordVersion expected, byte[]? value) =>
        new()
        {
            Kind = OperationKind.CompareVersionAndSet,
            ExpectedVersion = expected,
            Value = value,
        };

    /// <summary>Creates an operation that deletes a cache entry if it still has the given version.</summary>
    public static Operation Evict(RecordVersion expected) => CompareAndSet(expected, null) with { FreesSpace = true };

    /// <summary>Gets a value indicating whether the operation is a cache eviction created by <see cref="Evict"/>.</summary>
    public bool IsEviction => FreesSpace && Kind == OperationKind.CompareVersionAndSet && Value is null;

    /// <summary>Creates an operation that adds <paramref name="delta"/> to the integer value of a key.</summary>
    public static Operation Increment(long delta) => new() { Kind = OperationKind.Increment, Delta = delta };

    /// <summary>Creates a general read-modify-write operation.</summary>
    /// <param name="update">The condition, the change and the expiration rule to apply.</param>
    /// <param name="value">The operand of the change, or null if the change takes none.</param>
    /// <param name="expiresAt">
    /// The new expiration time in Unix milliseconds. It must be at least 1 if the update uses <see cref="ExpiryRule.At"/>.
    /// </param>
    public static Operation FromUpdate(Update update, byte[]? value = null, long expiresAt = 0) =>
        new()
        {
            Kind = OperationKind.Update,
            Update = update,
            Value = value,
            ExpiresAt = expiresAt,
        };

    /// <summary>Evaluates this operation against a record without modifying the record.</summary>
    /// <param name="record">
    /// The key's latest record. If the value has expired, the caller must pass <see cref="Record.AsExpired"/> instead.
    /// </param>
    /// <param name="maxValueBytes">The maximum length of the value that an update may produce, in bytes.</param>
    /// <param name="wallMs">The shard owner's wall-clock time, in Unix milliseconds.</param>
    /// <returns>The outcome of the operation and the value to write, if any.</returns>
    public Decision Decide(Record record, int maxValueBytes = int.MaxValue, long wallMs = 0)
    {
        switch (Kind)
        {
            case OperationKind.Put or OperationKind.Delete when ReturnsOld && ValueKinds.IsTree(record.ValueKind):
                return Decision.NoChange(Outcome.NeedsTree);
            case OperationKind.Put:
                return Decision.Write(Value, ResolveExpiry(wallMs), ReturnsOld) with { LeaseMs = LeaseMs, ValueKind = ValueKind };
            case OperationKind.Delete:
                // A delete that returns the old value writes no tombstone if the key is already absent.
                return ReturnsOld && record.Value is null
                    ? Decision.NoChange(Outcome.NotMatched)
                    : Decision.Write(null, 0, ReturnsOld);
            case OperationKind.CompareAndSet:
                return record.ValueKind == ValueKind.String && ValuesEqual(record.Value, Expected)
                    ? ReplaceValue()
                    : Decision.NoChange(Outcome.NotMatched);
            case OperationKind.Commit:
                // Only a first attempt can commit, through the log. A retry stores its failure, which stops that attempt.
                return Decision.NoChange(Outcome.NotMatched);
            case OperationKind.DeleteRange:
                return Decision.NoChange(Outcome.NotMatched); // RangeDeleter has declined the operation.
            case OperationKind.CompareVersionAndSet:
                return record.VisibleVersion == ExpectedVersion ? ReplaceValue() : Decision.NoChange(Outcome.NotMatched);
            case OperationKind.Increment:
                return DecideIncrement(record, wallMs);
            case OperationKind.Update:
                return Update!.Decide(this, record, maxValueBytes, wallMs);
            default:
                throw new InvariantViolationException(
                    $"Cannot evaluate an operation of kind {Kind}. Only write operations that the decoder has validated are expected here."
                );
        }
    }

    private Decision ReplaceValue() =>
        Decision.Write(Value, 0, false) with
        {
            ValueKind = ValueKind,
            Number = IsEviction ? DedupEntry.Evicted : 0,
        };

    /// <summary>Converts a relative expiration to an absolute time. The sum saturates instead of overflowing.</summary>
    internal long ResolveExpiry(long wallMs) =>
        !ExpiresFromNow || ExpiresAt == 0 ? ExpiresAt
        : ExpiresAt > long.MaxValue - wallMs ? long.MaxValue
        : wallMs + ExpiresAt;

    private Decision DecideIncrement(Record record, long wallMs)
    {
        if (record.ValueKind != ValueKind.String || !TryAdd(record.Value, Delta, out var sum))
            return Decision.NoChange(Outcome.NotANumber);
        var text = Encoding.ASCII.GetBytes(sum.ToString(CultureInfo.InvariantCulture));
        var (expiresAt, leaseMs) =
            ExpiresAt != 0 && record.EffectiveExpiresAt == 0
                ? (ResolveExpiry(wallMs), LeaseMs)
                : (record.GetExpiryAfterWrite(wallMs), record.LeaseMs);
        return Decision.Write(text, expiresAt, false) with { Number = sum, LeaseMs = leaseMs };
    }

    /// <summary>Adds to a 64-bit integer that is stored as decimal text.</summary>
    /// <param name="value">The current value as text, or null for 0.</param>
    /// <param name="delta">The amount to add.</param>
    /// <param name="sum">The resulting sum.</param>
    /// <returns>False if the value is not a 64-bit integer or the sum overflows.</returns>
    internal static bool TryAdd(byte[]? value, long delta, out long sum)
    {
        sum = 0;
        if (value is not null && !TryReadNumber(value, out sum))
            return false;
        var number = sum;
        sum = unchecked(number + delta);
        return ((number ^ sum) & (delta ^ sum)) >= 0;
    }

    /// <summary>Parses a 64-bit integer that consists of an optional sign and decimal digits.</summary>
    internal static bool TryReadNumber(ReadOnlySpan<byte> text, out long number) =>
        // The last byte is checked separately, because long.TryParse accepts trailing NUL bytes.
        long.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out number)
        && text[^1] != 0;

    private static bool ValuesEqual(byte[]? left, byte[]? right) =>
        left is null || right is null ? left is null && right is null : left.AsSpan().SequenceEqual(right);

    // To save memory, the operations that set none of these rarely used fields share one instance.
    private sealed record RareFields(RecordVersion ExpectedVersion, long SlidingMs, RestoredValue? Restore)
    {
        public static readonly RareFields None = new(default, 0, null);
    }
}

/// <summary>The result of evaluating an operation against a record.</summary>
/// <param name="Writes">True if the operation changes the record, or false if its condition failed.</param>
/// <param name="Value">The new value, or null to delete the key.</param>
/// <param name="ExpiresAt">The new expiration time in Unix milliseconds, or 0 for no expiration.</param>
/// <param name="Outcome">The outcome that is reported to the client.</param>
/// <param name="Number">The numeric result, such as the sum of an increment or the value's length after an update.</param>
/// <param name="KeepsPrevious">
/// True if the result includes the previous value. The record must then retain that value, so that a retry can return it.
/// </param>
internal readonly record struct Decision(
    bool Writes,
    byte[]? Value,
    long ExpiresAt,
    Outcome Outcome,
    long Number,
    bool KeepsPrevious
)
{
    /// <summary>Gets the data type of the new value.</summary>
    public ValueKind ValueKind { get; init; }

    /// <summary>
    /// Gets the members that a query has removed from a collection, or null for any other write. The removed members are returned
    /// and retained instead of the entire previous value.
    /// </summary>
    public byte[]? Removed { get; init; }

    /// <summary>Gets the lease duration of the new value in milliseconds, or 0 if it has no lease.</summary>
    public long LeaseMs { get; init; }

    /// <summary>Gets a value indicating whether the write renews a distributed lock. See <see cref="Record.Acquired"/>.</summary>
    public bool RenewsLock { get; init; }

    /// <summary>Creates the decision for an operation that succeeds and stores the given value.</summary>
    public static Decision Write(byte[]? value, long expiresAt, bool keepsPrevious) =>
        new(true, value, expiresAt, Outcome.Applied, 0, keepsPrevious);

    /// <summary>Creates a decision that leaves the record unchanged and reports the given outcome.</summary>
    public static Decision NoChange(Outcome outcome) => new(false, null, 0, outcome, 0, false);
}
