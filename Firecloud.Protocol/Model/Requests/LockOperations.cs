namespace Firecloud.Protocol.Model;

/// <summary>
/// Creates the operations that implement a distributed lock. A lock is a reserved key (see <see cref="LockNames"/>) whose value
/// identifies the holder and which expires unless its lease is renewed.
/// </summary>
internal static class LockOperations
{
    /// <summary>The longest time that the shard owner holds back its response to a waiting caller, in milliseconds.</summary>
    public const int MaxPollMs = TransactionLock.MaxWaitMs;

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
    /// <param name="holder">The unique name of the caller.</param>
    /// <param name="waitMs">
    /// How long the caller will keep trying, in milliseconds. If positive, a failed attempt queues the caller, and completes when
    /// the caller should try again.
    /// </param>
    public static Operation Acquire(byte[] holder, int waitMs = 0)
    {
        var update = waitMs > 0 ? AcquireUpdate with { If = UpdateCondition.AbsentOrWait, WaitMs = waitMs } : AcquireUpdate;
        return Operation.FromUpdate(update, holder) with { IsLease = true };
    }

    /// <summary>Returns true if an operation on the key of a lock tries to acquire it.</summary>
    public static bool IsAcquire(Operation operation) =>
        operation.Update is { If: UpdateCondition.Absent or UpdateCondition.AbsentOrWait, Change: UpdateChange.Set };

    /// <summary>Returns true if a request with this outcome has waited in the queue of a lock.</summary>
    public static bool IsWait(Operation operation, Outcome outcome) =>
        outcome == Outcome.NotMatched && operation.Update is { WaitMs: > 0 };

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
