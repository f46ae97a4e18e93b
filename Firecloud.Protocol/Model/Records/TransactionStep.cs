namespace Firecloud.Protocol.Model;

/// <summary>Holds the transaction-specific arguments of an operation, and creates the operations that transactions use.</summary>
internal sealed record TransactionStep
{
    /// <summary>
    /// The <see cref="WaitPriority"/> of a request that always waits for a locked key. Its sender holds no locks, so waiting
    /// cannot deadlock.
    /// </summary>
    public const long AlwaysWaits = 0;

    /// <summary>
    /// The <see cref="WaitPriority"/> of a request that immediately fails with a conflict if the key is locked.
    /// </summary>
    public const long NeverWaits = long.MaxValue;

    /// <summary>Gets a Peek operation (a transactional read) that always waits until the key is unlocked.</summary>
    public static Operation WaitingPeek { get; } = CreatePeek(AlwaysWaits);

    /// <summary>Gets the lock that a Lock operation adds.</summary>
    public TransactionLock? Lock { get; init; }

    /// <summary>
    /// Gets the priority that decides whether a Lock or Peek operation waits for a locked key. The operation waits only if a
    /// younger transaction holds the lock.
    /// </summary>
    public long WaitPriority { get; init; }

    /// <summary>
    /// Gets a value indicating whether an owner that has a commit log may execute a Lock or Peek without a quorum. A Check or a
    /// Commit must then validate the result.
    /// </summary>
    public bool IsSpeculative { get; init; }

    /// <summary>Gets the transaction attempt whose lock a Finish operation removes.</summary>
    public TransactionId Id { get; init; }

    /// <summary>Gets a value indicating whether a Finish operation also replaces or deletes the value.</summary>
    public bool Writes { get; init; }

    /// <summary>Gets the lease duration of the value that a Finish operation writes, in milliseconds, or 0.</summary>
    public long LeaseMs { get; init; }

    /// <summary>
    /// Creates an operation that locks a key for a transaction and reads it. <see cref="CreatePeek"/> describes the result.
    /// </summary>
    public static Operation CreateLock(TransactionLock transactionLock, long waitPriority, bool isSpeculative = false) =>
        new()
        {
            Kind = OperationKind.Lock,
            ReturnsExpiry = true,
            Step = new TransactionStep
            {
                Lock = transactionLock,
                WaitPriority = waitPriority,
                IsSpeculative = isSpeculative,
            },
        };

    /// <summary>
    /// Creates an operation that reads a key at its owner. The result's <see cref="OperationResult.Chosen"/> is the read version,
    /// which every later write exceeds, and its <see cref="OperationResult.OwnerWallMs"/> is the owner's wall-clock time.
    /// </summary>
    public static Operation CreatePeek(long waitPriority, bool isSpeculative = false) =>
        new()
        {
            Kind = OperationKind.Peek,
            ReturnsExpiry = true,
            Step = new TransactionStep { WaitPriority = waitPriority, IsSpeculative = isSpeculative },
        };

    /// <summary>
    /// Creates the operation on a commit slot that validates an attempt's speculative reads, and logs its writes. The outcome is
    /// NotMatched if the slot has changed, Conflict if a key has, and TooLarge if the writes do not fit into a log slot.
    /// </summary>
    /// <param name="slotVersion">The version that the commit slot must have.</param>
    /// <param name="commit">The encoded commit record.</param>
    /// <param name="isBlind">True if the record is <see cref="CommitRecord.IsBlind"/>.</param>
    public static Operation CreateCommit(RecordVersion slotVersion, byte[] commit, bool isBlind = false)
    {
        var operation = isBlind
            ? new BlindCommitOperation { Kind = OperationKind.Commit }
            : new Operation { Kind = OperationKind.Commit };
        return operation with { ExpectedVersion = slotVersion, Value = commit };
    }

    /// <summary>
    /// Creates an operation that removes a transaction attempt's lock, if the key still has it, and applies the write.
    /// </summary>
    /// <param name="id">The attempt.</param>
    /// <param name="write">The committed write, or null to leave the value unchanged.</param>
    public static Operation CreateFinish(TransactionId id, TransactionWrite? write) =>
        new()
        {
            Kind = OperationKind.Finish,
            Value = write?.Value,
            ValueKind = write?.ValueKind ?? ValueKind.String,
            ExpiresAt = write?.ExpiresAt ?? 0,
            Step = new TransactionStep
            {
                Id = id,
                Writes = write is not null,
                LeaseMs = write?.LeaseMs ?? 0,
            },
        };

    /// <summary>Validates this step and its enclosing operation. Returns an error message, or null if both are valid.</summary>
    public string? Validate(Operation operation) =>
        LeaseMs is < 0 or > Operation.MaxLeaseMs || (LeaseMs > 0 && operation.ExpiresAt == 0)
            ? $"The lease duration is {LeaseMs} ms, but it must be at most {Operation.MaxLeaseMs} ms and have an expiration time."
        : operation is { Value: null, ExpiresAt: not 0 } ? "A transaction cannot set an expiration time without a value."
        : null;
}

/// <summary>The write of a committed transaction to one key.</summary>
/// <param name="Key">The key.</param>
/// <param name="Version">The version of the key's lock, which becomes the version of the value. A blind commit has none.</param>
/// <param name="Value">The new value, or null to delete the key.</param>
/// <param name="ValueKind">The type of the value.</param>
/// <param name="ExpiresAt">The expiration time in Unix milliseconds, or 0 if the value never expires.</param>
/// <param name="LeaseMs">The lease duration in milliseconds, or 0 if the value has no lease.</param>
internal sealed record TransactionWrite(
    Key Key,
    RecordVersion Version,
    byte[]? Value,
    ValueKind ValueKind,
    long ExpiresAt,
    long LeaseMs
)
{
    public Decision ToDecision() =>
        Decision.Write(Value, ExpiresAt, keepsPrevious: false) with
        {
            ValueKind = ValueKind,
            LeaseMs = LeaseMs,
        };
}

/// <summary>A Commit operation that has locked none of its keys. On the wire, it is an ordinary Commit.</summary>
internal sealed record BlindCommitOperation : Operation;
