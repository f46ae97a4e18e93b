// An Update describes a general read-modify-write as data: a condition, a change to the value, an expiration rule, and what to
// return. The shard owner evaluates it against the key's latest record.
//
// To support a new command, extend Update instead of adding an OperationKind.
using System.IO.Hashing;
using Firecloud.Common.Primitives;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Specifies the condition under which an update is applied. Values may only be appended, because they are part of the wire
/// format.
/// </summary>
internal enum UpdateCondition : byte
{
    /// <summary>The update is unconditional.</summary>
    None = 1,

    /// <summary>The key must have no value.</summary>
    Absent = 2,

    /// <summary>The key must have a value.</summary>
    Present = 3,

    /// <summary>The value must equal <see cref="Operation.Expected"/>.</summary>
    ValueEquals = 4,

    /// <summary>
    /// The key's version must equal <see cref="Operation.ExpectedVersion"/>. The version of an absent key is
    /// <see cref="RecordVersion.None"/>.
    /// </summary>
    VersionEquals = 5,

    /// <summary>The value must be absent or differ from <see cref="Operation.Expected"/>.</summary>
    ValueDiffers = 6,

    /// <summary>
    /// The key must have a value whose digest equals <see cref="Operation.Expected"/>. The digest is the 64-bit XXH3 hash in
    /// big-endian byte order.
    /// </summary>
    DigestEquals = 7,

    /// <summary>The value must be absent or have a digest that differs from <see cref="Operation.Expected"/>.</summary>
    DigestDiffers = 8,

    /// <summary>
    /// The key must have no value. If the key is a lock, the caller queues for up to <see cref="Update.WaitMs"/>.
    /// </summary>
    AbsentOrWait = 9,
}

/// <summary>
/// Specifies how an update changes a key's value. Add new members only at the end, because the numbers are part of the wire
/// format.
/// </summary>
internal enum UpdateChange : byte
{
    /// <summary>Leaves the value unchanged. The update is not applied if the key has no value.</summary>
    Keep = 1,

    /// <summary>Replaces the value with <see cref="Operation.Value"/>.</summary>
    Set = 2,

    /// <summary>Appends <see cref="Operation.Value"/> to the value. An absent value is treated as empty.</summary>
    Append = 3,

    /// <summary>
    /// Overwrites the bytes at <see cref="Update.Offset"/> with <see cref="Operation.Value"/>. A value that is too short is
    /// padded with zero bytes.
    /// </summary>
    SetRange = 4,

    /// <summary>Deletes the key. The condition fails if the key has no value.</summary>
    Delete = 5,

    /// <summary>
    /// Adds the decimal number that <see cref="Operation.Value"/> contains as text. An absent value is treated as 0.
    /// </summary>
    AddDecimal = 6,

    /// <summary>
    /// Sets the bit at <see cref="Update.Offset"/> and returns its previous state. <see cref="Operation.Value"/> is a single byte
    /// that contains the new bit (0 or 1). Offset 0 is the most significant bit of the first byte. A stored value that is too
    /// short is padded with zero bytes.
    /// </summary>
    SetBit = 7,

    /// <summary>
    /// Sets the hash fields that <see cref="Operation.Value"/> contains, and returns the number of added fields.
    /// </summary>
    HashSet = 8,

    /// <summary>Sets one hash field if it does not exist yet. The condition fails if the field exists.</summary>
    HashSetAbsent = 9,

    /// <summary>
    /// Removes the hash fields that <see cref="Operation.Value"/> lists, and returns the number of removed fields. Removing the
    /// last field deletes the key. The condition fails if none of the fields exists.
    /// </summary>
    HashRemove = 10,

    /// <summary>
    /// Adds an integer to one hash field and returns the sum. <see cref="Operation.Value"/> contains the field name and the
    /// integer as text.
    /// </summary>
    HashAdd = 11,

    /// <summary>
    /// Adds a decimal number to one hash field. <see cref="Operation.Value"/> contains the field name and the number as text.
    /// </summary>
    HashAddDecimal = 12,

    /// <summary>Changes a set or a sorted set. <see cref="Operation.Value"/> contains a <see cref="CollectionEdit"/>.</summary>
    EditCollection = 13,
}

/// <summary>
/// Specifies how an update changes the expiration. Values may only be appended, because they are part of the wire format.
/// </summary>
internal enum ExpiryRule : byte
{
    /// <summary>Keeps the current expiration.</summary>
    Keep = 1,

    /// <summary>Removes the expiration, so that the value never expires.</summary>
    None = 2,

    /// <summary>Sets the expiration to <see cref="Operation.ExpiresAt"/>.</summary>
    At = 3,

    /// <summary>
    /// Restarts the value's lease with its full duration. If the value has no lease, nothing is written and the result contains
    /// the current value.
    /// </summary>
    Renew = 4,
}

/// <summary>
/// Specifies conditions on the current expiration, all of which must be met. In comparisons, a value without an expiration has an
/// infinite expiration time.
/// </summary>
[Flags]
internal enum ExpiryConditions : byte
{
    /// <summary>No condition applies to the expiration.</summary>
    None = 0,

    /// <summary>The value must have no expiration (the Redis NX option).</summary>
    Unset = 1,

    /// <summary>The value must have an expiration (the Redis XX option).</summary>
    Set = 2,

    /// <summary>The new expiration must be later than the current one (the Redis GT option).</summary>
    Later = 4,

    /// <summary>The new expiration must be earlier than the current one (the Redis LT option).</summary>
    Earlier = 8,
}

/// <summary>
/// An immutable description of a read-modify-write. The operands are stored in the enclosing <see cref="Operation"/>.
/// </summary>
internal sealed record Update
{
    /// <summary>The length of a value's digest, in bytes.</summary>
    internal const int DigestBytes = 8;

    private const int MaxWaiterNameBytes = 256;

    /// <summary>Gets the condition under which the update is applied.</summary>
    public UpdateCondition If { get; init; } = UpdateCondition.None;

    /// <summary>Gets the change that the update makes to the value.</summary>
    public required UpdateChange Change { get; init; }

    /// <summary>
    /// Gets the zero-based byte offset for <see cref="UpdateChange.SetRange"/>, or the bit offset for
    /// <see cref="UpdateChange.SetBit"/>.
    /// </summary>
    public int Offset { get; init; }

    /// <summary>Gets how long the caller of <see cref="UpdateCondition.AbsentOrWait"/> will wait, in milliseconds.</summary>
    public int WaitMs { get; init; }

    /// <summary>Gets the change that the update makes to the expiration.</summary>
    public ExpiryRule Expiry { get; init; } = ExpiryRule.Keep;

    /// <summary>Gets the conditions that the key's current expiration time must meet for the update to apply.</summary>
    public ExpiryConditions ExpiryIf { get; init; }

    /// <summary>Gets a value indicating whether the result includes the new value.</summary>
    public bool ReturnsNew { get; init; }

    /// <summary>
    /// Gets a value indicating whether the update fails with <see cref="Outcome.NotANumber"/> unless the value is a string or
    /// absent. Partial changes such as <see cref="UpdateChange.Append"/> always require a string.
    /// </summary>
    public bool RequiresString { get; init; }

    /// <summary>Gets a value indicating whether the update's condition uses <see cref="Operation.Expected"/>.</summary>
    internal bool UsesExpectedValue => ConditionUsesExpectedValue(If);

    /// <summary>Returns true if the given condition uses <see cref="Operation.Expected"/>.</summary>
    internal static bool ConditionUsesExpectedValue(UpdateCondition condition) =>
        condition is UpdateCondition.ValueEquals or (>= UpdateCondition.ValueDiffers and <= UpdateCondition.DigestDiffers);

    private bool ComparesDigests => If is UpdateCondition.DigestEquals or UpdateCondition.DigestDiffers;

    /// <summary>Validates this update and its operands. Returns an error message, or null if they are valid.</summary>
    /// <param name="operation">The operation that contains this update and its operands.</param>
    internal string? Validate(Operation operation)
    {
        var takesValue = Change is not (UpdateChange.Keep or UpdateChange.Delete);
        return takesValue != (operation.Value is not null) ? $"{Change} {(takesValue ? "requires" : "does not accept")} a value."
            : UsesExpectedValue != (operation.Expected is not null)
                ? $"The condition {If} {(UsesExpectedValue ? "requires" : "does not accept")} an expected value."
            : ComparesDigests && operation.Expected!.Length != DigestBytes
                ? $"The digest has {operation.Expected!.Length} bytes, but it must have {DigestBytes}."
            : WaitMs > 0 && operation.Value?.Length > MaxWaiterNameBytes
                ? $"The name of a waiting caller has {operation.Value.Length} bytes, but the limit is {MaxWaiterNameBytes}. Use a shorter name."
            : Offset < 0 ? $"The offset is {Offset}, but it must not be negative."
            : Change == UpdateChange.SetRange && operation.Value!.Length == 0 ? "SetRange requires at least one byte."
            : Change == UpdateChange.SetBit && operation.Value is not [0 or 1] ? "SetBit requires a value of 0 or 1."
            : HashEdit.IsHashChange(Change) && HashEdit.Validate(Change, operation.Value!) is { } error ? error
            : Change == UpdateChange.EditCollection && CollectionEdit.Validate(operation.Value) is { } invalid ? invalid
            : Expiry == ExpiryRule.At && operation.ExpiresAt < 1
                ? $"The expiration time is {operation.ExpiresAt}, but it must be at least 1 ms."
            : (byte)ExpiryIf > 15 ? $"The expiration conditions {(byte)ExpiryIf} contain flags outside the mask 15."
            : null;
    }

    /// <summary>Evaluates this update against a record without modifying the record.</summary>
    /// <param name="operation">The operation that contains this update and its operands.</param>
    /// <param name="record">The key's latest record, whose value must not have expired.</param>
    /// <param name="maxValueBytes">The maximum length of the resulting value, in bytes.</param>
    /// <param name="wallMs">The shard owner's wall-clock time, in Unix milliseconds.</param>
    internal Decision Decide(Operation operation, Record record, int maxValueBytes, long wallMs)
    {
        var expiresAt = Expiry switch
        {
            ExpiryRule.At => operation.ResolveExpiry(wallMs),
            ExpiryRule.Keep or ExpiryRule.Renew => record.GetExpiryAfterWrite(wallMs),
            _ => 0,
        };
        if ((RequiresString || IsPartialChange) && record.ValueKind != ValueKind.String)
            return Decision.NoChange(Outcome.NotANumber);
        if (!AreConditionsMet(operation, record, expiresAt) || (Expiry == ExpiryRule.Renew && record.LeaseMs == 0))
            return Decision.NoChange(Outcome.NotMatched);
        if (HashEdit.IsHashChange(Change) || Change == UpdateChange.EditCollection)
            return EditFields(operation, record, maxValueBytes, expiresAt);
        if (operation.ReturnsOld && ValueKinds.IsTree(record.ValueKind))
            return Decision.NoChange(Outcome.NeedsTree);
        switch (Change)
        {
            case UpdateChange.Keep:
                return record.Value is { } currentValue
                    ? CreateWriteDecision(operation, record, currentValue, expiresAt)
                    : Decision.NoChange(Outcome.NotMatched);
            case UpdateChange.Delete:
                return record.Value is null
                    ? Decision.NoChange(Outcome.NotMatched)
                    : Decision.Write(null, 0, operation.ReturnsOld);
            case UpdateChange.AddDecimal:
                return Decimals.TryAdd(record.Value, operation.Value!, out var sum)
                    ? CreateWriteDecision(operation, record, sum, expiresAt)
                    : Decision.NoChange(Outcome.NotANumber);
        }
        var old = record.Value ?? [];
        var operand = operation.Value!;
        var start = Change switch
        {
            UpdateChange.Append => old.Length,
            UpdateChange.SetRange => (long)Offset,
            UpdateChange.SetBit => Offset / 8,
            _ => 0,
        };
        var bit = 0x80 >> (Offset % 8);
        long? number = null;
        if (Change == UpdateChange.SetBit)
        {
            var currentByte = start < old.Length ? old[start] : 0;
            number = (currentByte & bit) == 0 ? 0 : 1;
            operand = [(byte)(operand[0] == 0 ? currentByte & ~bit : currentByte | bit)];
        }
        var length = Change == UpdateChange.Set ? operand.Length : Math.Max(old.Length, start + operand.Length);
        if (length > maxValueBytes)
            return Decision.NoChange(Outcome.TooLarge);
        if (Change == UpdateChange.Set)
            return CreateWriteDecision(operation, record, operand, expiresAt);
        var value = new byte[length];
        old.CopyTo(value, 0);
        operand.CopyTo(value, start);
        return CreateWriteDecision(operation, record, value, expiresAt) with { Number = number ?? length };
    }

    private bool IsPartialChange =>
        Change is UpdateChange.Append or UpdateChange.SetRange or UpdateChange.SetBit or UpdateChange.AddDecimal;

    private Decision EditFields(Operation operation, Record record, int maxValueBytes, long expiresAt)
    {
        var kind = CollectionEdit.GetEditedType(operation)!.Value;
        if (record.Value is not null && record.ValueKind != kind)
            return Decision.NoChange(record.ValueKind == ValueKinds.ToTree(kind) ? Outcome.NeedsTree : Outcome.NotANumber);
        var outcome = CollectionEdit.Apply(operation, record.Value, out var value, out var number, out var removed);
        if (outcome != Outcome.Applied)
            return Decision.NoChange(outcome);
        if (TreeRoot.IsNeededFor(value, maxValueBytes))
            return Decision.NoChange(Outcome.NeedsTree);
        var write = value is null
            ? Decision.Write(null, 0, operation.ReturnsOld)
            : CreateWriteDecision(operation, record, value, expiresAt) with
            {
                ValueKind = kind,
            };
        return write with { Number = number, Removed = removed };
    }

    private Decision CreateWriteDecision(Operation operation, Record record, byte[] value, long expiresAt)
    {
        var leaseMs =
            expiresAt == 0 ? 0
            : Expiry == ExpiryRule.At ? operation.LeaseMs
            : record.LeaseMs;
        return Decision.Write(value, expiresAt, operation.ReturnsOld) with
        {
            Number = value.Length,
            LeaseMs = leaseMs,
            ValueKind = Change == UpdateChange.Keep ? record.ValueKind : operation.ValueKind,
        };
    }

    private bool AreConditionsMet(Operation operation, Record record, long expiresAt)
    {
        // Values and digests are compared only with strings, because a value of another type can have the same bytes.
        var stringValue = record.ValueKind == ValueKind.String ? record.Value : null;
        var isConditionMet = If switch
        {
            UpdateCondition.None => true,
            UpdateCondition.Absent or UpdateCondition.AbsentOrWait => record.Value is null,
            UpdateCondition.Present => record.Value is not null,
            UpdateCondition.ValueEquals => IsExpected(operation, stringValue),
            UpdateCondition.VersionEquals => record.VisibleVersion == operation.ExpectedVersion,
            UpdateCondition.ValueDiffers => !IsExpected(operation, stringValue),
            UpdateCondition.DigestEquals => IsExpected(operation, ComputeDigest(stringValue)),
            UpdateCondition.DigestDiffers => !IsExpected(operation, ComputeDigest(stringValue)),
            _ => throw new InvariantViolationException($"Unknown update condition {If}. The decoder should have rejected it."),
        };
        // Subtracting 1 in unsigned arithmetic maps 0 (no expiration) to ulong.MaxValue, which compares as later than every real
        // expiration time.
        var currentExpiry = unchecked((ulong)record.EffectiveExpiresAt - 1);
        var newExpiry = Expiry == ExpiryRule.At ? unchecked((ulong)expiresAt - 1) : ulong.MaxValue;
        return isConditionMet
            && (!ExpiryIf.HasFlag(ExpiryConditions.Unset) || record.EffectiveExpiresAt == 0)
            && (!ExpiryIf.HasFlag(ExpiryConditions.Set) || record.EffectiveExpiresAt != 0)
            && (!ExpiryIf.HasFlag(ExpiryConditions.Later) || newExpiry > currentExpiry)
            && (!ExpiryIf.HasFlag(ExpiryConditions.Earlier) || newExpiry < currentExpiry);
    }

    private static bool IsExpected(Operation operation, byte[]? value) =>
        value is not null && value.AsSpan().SequenceEqual(operation.Expected);

    /// <summary>Computes the digest of a value in the same way as the Redis DIGEST command.</summary>
    /// <param name="value">The value to hash. If it is null, the method returns null.</param>
    internal static byte[]? ComputeDigest(byte[]? value) => value is null ? null : XxHash3.Hash(value);
}
