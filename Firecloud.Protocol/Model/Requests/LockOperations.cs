namespace Firecloud.Protocol.Model;

/// <summary>
/// Creates the operations that implement a distributed lock. A lock is a reserved key (see <see cref="LockNames"/>) whose value
/// identifies the holder and which expires unless its lease is renewed.
/// </summary>
internal static class LockOperations
{
    private static readonly Update AcquireUpdate = new()
    {
        If = UpdateCondition.Absent,
        Change = UpdateChange.Set,
        Expiry = ExpiryRule.At,
    };
    private static readonly Update RenewUpdate = new()
    {
        If = UpdateCondition.ValueEquals,
        Change = UpdateChange.Keep,
        Expiry = ExpiryRule.At,
    };

    /// <summary>Creates an operation that acquires the lock if it is free. The caller must set the lease duration.</summary>
    public static Operation Acquire(byte[] holder) => Operation.FromUpdate(AcquireUpdate, holder) with { IsLease = true };

    /// <summary>
    /// Creates an operation that extends the lease if the given holder has the lock. The caller must set the lease duration.
    /// </summary>
    public static Operation Renew(byte[] holder) => Operation.FromUpdate(RenewUpdate) with { Expected = holder, IsLease = true };

    /// <summary>Returns true if an operation changes only the expiration of a lock, and so keeps its fencing token.</summary>
    public static bool IsRenewal(Key key, Operation operation) =>
        operation.Update is { Change: UpdateChange.Keep } && LockNames.IsLockKey(key.Span);

    /// <summary>Creates an operation that releases the lock if the given holder has it.</summary>
    public static Operation Release(byte[] holder) => Operation.CompareAndSet(holder, null);
}
