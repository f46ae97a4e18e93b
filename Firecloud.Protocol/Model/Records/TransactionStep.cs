namespace Firecloud.Protocol.Model;

/// <summary>The arguments that only the operations of a transaction have, and the factory methods for those operations.</summary>
internal sealed record TransactionStep
{
    /// <summary>The <see cref="WaitPriority"/> of a request that waits for any lock, because its sender holds none.</summary>
    public const long AlwaysWaits = 0;

    /// <summary>The <see cref="WaitPriority"/> of a request that receives a conflict instead of waiting for any lock.</summary>
    public const long NeverWaits = long.MaxValue;

    /// <summary>Gets a Peek operation that waits for any lock, like a get.</summary>
    public static Operation WaitingPeek { get; } = CreatePeek(AlwaysWaits);

    /// <summary>Gets the lock that a Lock operation adds.</summary>
    public TransactionLock? Lock { get; init; }

    /// <summary>Gets the priority with which a Lock or Peek operation waits. It waits only for a younger transaction.</summary>
    public long WaitPriority { get; init; }

    /// <summary>Gets the attempt whose lock a Finish operation removes.</summary>
    public TransactionId Id { get; init; }

    /// <summary>Gets a value indicating whether a Finish operation also replaces or deletes the value.</summary>
    public bool Writes { get; init; }

    /// <summary>Gets the lease duration of the value that a Finish operation writes, in milliseconds, or 0.</summary>
    public long LeaseMs { get; init; }

    /// <summary>Creates an operation that locks a key and returns its state, like <see cref="CreatePeek"/>.</summary>
    public static Operation CreateLock(TransactionLock transactionLock, long waitPriority) =>
        new()
        {
            Kind = OperationKind.Lock,
            ReturnsExpiry = true,
            Step = new TransactionStep { Lock = transactionLock, WaitPriority = waitPriority },
        };

    /// <summary>
    /// Creates an operation that reads a key at its owner. The result's <see cref="OperationResult.Chosen"/> is the read version,
    /// which every later write exceeds, and its <see cref="OperationResult.Number"/> is the owner's wall-clock time.
    /// </summary>
    public static Operation CreatePeek(long waitPriority) =>
        new()
        {
            Kind = OperationKind.Peek,
            ReturnsExpiry = true,
            Step = new TransactionStep { WaitPriority = waitPriority },
        };

    /// <summary>Creates an operation whose condition holds if the key has not been written since a read version.</summary>
    public static Operation CreateCheck(RecordVersion readVersion) =>
        new() { Kind = OperationKind.Check, ExpectedVersion = readVersion };

    /// <summary>Creates an operation that removes an attempt's lock, if the key still has it, and applies the write.</summary>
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

    /// <summary>Returns the reason why the operation that has this step is invalid, or null if it is valid.</summary>
    public string? Validate(Operation operation) =>
        LeaseMs is < 0 or > Operation.MaxLeaseMs || (LeaseMs > 0 && operation.ExpiresAt == 0)
            ? $"The lease duration is {LeaseMs} ms, but it must be at most {Operation.MaxLeaseMs} ms and have an expiration time."
        : operation is { Value: null, ExpiresAt: not 0 } ? "A transaction cannot set an expiration time without a value."
        : null;
}

/// <summary>The write of a committed transaction to one key.</summary>
/// <param name="Key">The key.</param>
/// <param name="Version">The version of the key's lock, which becomes the version of the value.</param>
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
);
