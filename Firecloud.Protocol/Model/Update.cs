// Update.cs - one general read-modify-write as data: under a condition, change the value and its expiry, and say what to return.
// The owner decides it (Decide) on the key's newest record; what commands need goes into data here and not into more kinds.
using System.IO.Hashing;

namespace Firecloud.Protocol;

/// <summary>When an update is done. Append only: the numbers are on the wire.</summary>
public enum UpdateCondition : byte
{
    /// <summary>Always.</summary>
    None = 1,

    /// <summary>There is no value.</summary>
    Absent = 2,

    /// <summary>There is a value.</summary>
    Present = 3,

    /// <summary>The value equals <see cref="Operation.Expected"/>.</summary>
    ValueEquals = 4,

    /// <summary>The key's version is <see cref="Operation.ExpectedVersion"/>; none for an absent key.</summary>
    VersionEquals = 5,

    /// <summary>There is no value, or another than <see cref="Operation.Expected"/>.</summary>
    ValueDiffers = 6,

    /// <summary>There is a value, and its digest is <see cref="Operation.Expected"/>: 8 bytes, XXH3 with the highest first.</summary>
    DigestEquals = 7,

    /// <summary>There is no value, or one of another digest than <see cref="Operation.Expected"/>.</summary>
    DigestDiffers = 8,
}

/// <summary>What an update makes of the value. Append only: the numbers are on the wire.</summary>
public enum UpdateChange : byte
{
    /// <summary>Nothing; without a value the condition does not hold.</summary>
    Keep = 1,

    /// <summary>It becomes <see cref="Operation.Value"/>.</summary>
    Set = 2,

    /// <summary><see cref="Operation.Value"/> is added to its end; an absent one counts as empty.</summary>
    Append = 3,

    /// <summary>
    /// <see cref="Operation.Value"/> replaces what is at <see cref="Update.Offset"/>; zero bytes fill what is missing before it.
    /// </summary>
    SetRange = 4,

    /// <summary>It is removed; without a value the condition does not hold.</summary>
    Delete = 5,

    /// <summary><see cref="Operation.Value"/>, a decimal number as text, is added; an absent value counts as 0.</summary>
    AddDecimal = 6,

    /// <summary>
    /// The bit at <see cref="Update.Offset"/> becomes <see cref="Operation.Value"/>, a byte of 0 or 1; the first bit is the highest
    /// of the first byte, and zero bytes fill what is missing. The answer's number is the bit before.
    /// </summary>
    SetBit = 7,

    /// <summary>Fields of a hash become those of <see cref="Operation.Value"/>, which is a hash; the answer: how many are new.</summary>
    HashSet = 8,

    /// <summary>The same for one field, where there is none of its name; else the condition does not hold.</summary>
    HashSetAbsent = 9,

    /// <summary>
    /// The fields that <see cref="Operation.Value"/> names, as a hash, are removed, and with the last one the value; the answer: how many
    /// there were. Without any the condition does not hold.
    /// </summary>
    HashRemove = 10,

    /// <summary>A whole number as text, the one field of <see cref="Operation.Value"/>, is added; the answer is the sum.</summary>
    HashAdd = 11,

    /// <summary>The same with a decimal number.</summary>
    HashAddDecimal = 12,
}

/// <summary>What becomes of the expiry. Append only: the numbers are on the wire.</summary>
public enum ExpiryRule : byte
{
    /// <summary>It stays.</summary>
    Keep = 1,

    /// <summary>The value never expires.</summary>
    None = 2,

    /// <summary>It becomes <see cref="Operation.ExpiresAt"/>.</summary>
    At = 3,

    /// <summary>A lease lasts as long again; without one nothing is written, and the answer tells what is there.</summary>
    Renew = 4,
}

/// <summary>
/// What must hold of the expiry there is, all of them. A value that never expires counts as expiring later than any time.
/// </summary>
[Flags]
public enum ExpiryConditions : byte
{
    /// <summary>Nothing.</summary>
    None = 0,

    /// <summary>There is none (NX).</summary>
    Unset = 1,

    /// <summary>There is one (XX).</summary>
    Set = 2,

    /// <summary>The new one is later (GT).</summary>
    Later = 4,

    /// <summary>The new one is earlier (LT).</summary>
    Earlier = 8,
}

/// <summary>A read-modify-write. Immutable; the bytes it works with are those of its <see cref="Operation"/>.</summary>
public sealed record Update
{
    /// <summary>Bytes of a value's digest.</summary>
    internal const int DigestBytes = 8;

    /// <summary>When it is done.</summary>
    public UpdateCondition If { get; init; } = UpdateCondition.None;

    /// <summary>What it makes of the value.</summary>
    public required UpdateChange Change { get; init; }

    /// <summary>SetRange: the place of the first byte, from 0. SetBit: the place of the bit.</summary>
    public int Offset { get; init; }

    /// <summary>What becomes of the expiry.</summary>
    public ExpiryRule Expiry { get; init; } = ExpiryRule.Keep;

    /// <summary>What must hold of the expiry there is.</summary>
    public ExpiryConditions ExpiryIf { get; init; }

    /// <summary>The value that it leaves is part of the answer.</summary>
    public bool ReturnsNew { get; init; }

    /// <summary>A hash is left as it is, and the outcome is <see cref="Outcome.NotANumber"/>. Changes of parts do so always.</summary>
    public bool SparesHashes { get; init; }

    /// <summary>Its condition compares with <see cref="Operation.Expected"/>.</summary>
    internal bool Compares => ComparesWith(If);

    /// <summary>A condition that compares with <see cref="Operation.Expected"/>.</summary>
    internal static bool ComparesWith(UpdateCondition condition) =>
        condition is UpdateCondition.ValueEquals or >= UpdateCondition.ValueDiffers;

    private bool ComparesDigests => If is UpdateCondition.DigestEquals or UpdateCondition.DigestDiffers;

    /// <summary>What is wrong with an operation of this kind, or null.</summary>
    /// <param name="operation">The operation that carries this.</param>
    internal string? Wrong(Operation operation)
    {
        var takesValue = Change is not (UpdateChange.Keep or UpdateChange.Delete);
        return takesValue != (operation.Value is not null) ? $"{Change} {(takesValue ? "without" : "with")} a value."
            : Compares != (operation.Expected is not null) ? $"The condition {If} and the value expected don't fit."
            : ComparesDigests && operation.Expected!.Length != DigestBytes ? $"A digest of {operation.Expected!.Length} bytes."
            : Offset < 0 ? $"Offset {Offset}."
            : Change == UpdateChange.SetRange && operation.Value!.Length == 0 ? "SetRange of no bytes."
            : Change == UpdateChange.SetBit && operation.Value is not [0 or 1] ? "SetBit of what is neither 0 nor 1."
            : HashEdit.Is(Change) && HashEdit.Wrong(Change, operation.Value!) is { } wrong ? wrong
            : Expiry == ExpiryRule.At && operation.ExpiresAt < 1 ? $"An expiry at {operation.ExpiresAt}; the first is 1."
            : (byte)ExpiryIf > 15 ? $"Expiry conditions {(byte)ExpiryIf}."
            : null;
    }

    /// <summary>What it does to a record.</summary>
    /// <param name="operation">The operation that carries this.</param>
    /// <param name="record">The key's newest record; its value has not expired.</param>
    /// <param name="mostValue">The longest value allowed.</param>
    /// <param name="expiresAt">The new expiry, in milliseconds since 1970, where its rule sets one; now, where it renews one.</param>
    internal Decision Decide(Operation operation, Record record, int mostValue, long expiresAt)
    {
        if ((SparesHashes || ChangesPart) && HashValue.IsHash(record.Value))
            return Decision.No(Outcome.NotANumber);
        if (!Holds(operation, record, expiresAt) || (Expiry == ExpiryRule.Renew && record.LeaseMs == 0))
            return Decision.No(Outcome.NotMatched);
        if (HashEdit.Is(Change))
            return EditHash(operation, record, mostValue, expiresAt);
        switch (Change)
        {
            case UpdateChange.Keep:
                return record.Value is { } same ? Write(operation, record, same, expiresAt) : Decision.No(Outcome.NotMatched);
            case UpdateChange.Delete:
                return record.Value is null ? Decision.No(Outcome.NotMatched) : Decision.Write(null, 0, operation.ReturnsOld);
            case UpdateChange.AddDecimal:
                return Decimals.TryAdd(record.Value, operation.Value!, out var sum)
                    ? Write(operation, record, sum, expiresAt)
                    : Decision.No(Outcome.NotANumber);
        }
        var (old, part) = (record.Value ?? [], operation.Value!);
        var start = Change switch
        {
            UpdateChange.Append => old.Length,
            UpdateChange.SetRange => (long)Offset,
            UpdateChange.SetBit => Offset / 8,
            _ => 0,
        };
        var (bit, number) = (0x80 >> (Offset % 8), default(long?));
        if (Change == UpdateChange.SetBit)
        {
            var at = start < old.Length ? old[start] : 0;
            number = (at & bit) == 0 ? 0 : 1;
            part = [(byte)(part[0] == 0 ? at & ~bit : at | bit)];
        }
        var length = Change == UpdateChange.Set ? part.Length : Math.Max(old.Length, start + part.Length);
        if (length > mostValue)
            return Decision.No(Outcome.TooLarge);
        if (Change == UpdateChange.Set)
            return Write(operation, record, part, expiresAt);
        var value = new byte[length];
        old.CopyTo(value, 0);
        part.CopyTo(value, start);
        return Write(operation, record, value, expiresAt) with { Number = number ?? length };
    }

    private bool ChangesPart =>
        Change is UpdateChange.Append or UpdateChange.SetRange or UpdateChange.SetBit or UpdateChange.AddDecimal;

    private Decision EditHash(Operation operation, Record record, int mostValue, long expiresAt)
    {
        if (record.Value is not null && !HashValue.IsHash(record.Value))
            return Decision.No(Outcome.NotANumber);
        var outcome = HashEdit.Apply(Change, record.Value, operation.Value!, out var hash, out var number);
        if (outcome != Outcome.Applied)
            return Decision.No(outcome);
        if (hash is null)
            return Decision.Write(null, 0, operation.ReturnsOld) with { Number = number };
        return hash.Length > mostValue
            ? Decision.No(Outcome.TooLarge)
            : Write(operation, record, hash, expiresAt) with
            {
                Number = number,
            };
    }

    private Decision Write(Operation operation, Record record, byte[] value, long at)
    {
        var (expiresAt, leaseMs) = Expiry switch
        {
            ExpiryRule.Keep => (record.Expires, record.Expires == 0 ? 0 : record.LeaseMs),
            ExpiryRule.At => (at, operation.LeaseMs),
            ExpiryRule.Renew => (at + record.LeaseMs, record.LeaseMs),
            _ => (0, 0),
        };
        return Decision.Write(value, expiresAt, operation.ReturnsOld) with { Number = value.Length, LeaseMs = leaseMs };
    }

    private bool Holds(Operation operation, Record record, long expiresAt)
    {
        var holds = If switch
        {
            UpdateCondition.None => true,
            UpdateCondition.Absent => record.Value is null,
            UpdateCondition.Present => record.Value is not null,
            UpdateCondition.ValueEquals => IsExpected(operation, record.Value),
            UpdateCondition.VersionEquals => record.Visible == operation.ExpectedVersion,
            UpdateCondition.ValueDiffers => !IsExpected(operation, record.Value),
            UpdateCondition.DigestEquals => IsExpected(operation, DigestOf(record.Value)),
            UpdateCondition.DigestDiffers => !IsExpected(operation, DigestOf(record.Value)),
            _ => throw new InvariantViolationException($"Condition {If}; only the codec's checked ones reach this."),
        };
        // 0 is never, which is later than any time, the last one too.
        var now = unchecked((ulong)record.Expires - 1);
        var then = Expiry == ExpiryRule.At ? unchecked((ulong)expiresAt - 1) : ulong.MaxValue;
        return holds
            && (!ExpiryIf.HasFlag(ExpiryConditions.Unset) || record.Expires == 0)
            && (!ExpiryIf.HasFlag(ExpiryConditions.Set) || record.Expires != 0)
            && (!ExpiryIf.HasFlag(ExpiryConditions.Later) || then > now)
            && (!ExpiryIf.HasFlag(ExpiryConditions.Earlier) || then < now);
    }

    private static bool IsExpected(Operation operation, byte[]? value) =>
        value is not null && value.AsSpan().SequenceEqual(operation.Expected);

    /// <summary>A value's digest, as Redis' DIGEST has it.</summary>
    /// <param name="value">Null: none.</param>
    internal static byte[]? DigestOf(byte[]? value) => value is null ? null : XxHash3.Hash(value);
}
