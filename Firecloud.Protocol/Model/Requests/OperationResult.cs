namespace Firecloud.Protocol.Model;

/// <summary>The result that a gateway returns for a request.</summary>
/// <param name="Kind">Whether the operation was executed, was refused or has an unknown outcome.</param>
internal readonly record struct OperationResult(ResultKind Kind)
{
    /// <summary>The result of an operation or a transaction that has taken effect.</summary>
    public static readonly OperationResult Applied = new(ResultKind.Done) { Outcome = Outcome.Applied };

    private readonly object? _lastDeletion; // Boxed to save space, because few results use it.
    private readonly RareFields? _rare; // Null for most results.

    /// <summary>Gets the outcome of the operation. Set only if the kind is <see cref="ResultKind.Done"/>.</summary>
    public Outcome Outcome { get; init; }

    /// <summary>Gets the value that a completed operation returns, or null if there is none.</summary>
    public byte[]? Value { get; init; }

    /// <summary>Gets the data type of <see cref="Value"/>.</summary>
    public ValueKind ValueKind { get; init; }

    /// <summary>
    /// Gets a value indicating whether <see cref="Value"/> is available. It can be false for a retried request, because the
    /// record may no longer contain the value that the original attempt returned.
    /// </summary>
    public bool ValueKnown { get; init; }

    /// <summary>Gets the version of the value that a completed operation returned or wrote.</summary>
    public RecordVersion Version { get; init; }

    /// <summary>
    /// Gets the version of the record that produced the result, even if that record is a tombstone. The version is empty if the
    /// key has no record. For a Lock or Peek operation, this is the read version.
    /// </summary>
    internal RecordVersion Chosen { get; init; }

    /// <summary>
    /// Gets the numeric result of a completed operation, such as the sum of an increment or the value's length after an update.
    /// </summary>
    public long Number { get; init; }

    /// <summary>
    /// Gets the shard owner's wall-clock time when it read the key, in Unix milliseconds. Valid only for a Lock or Peek
    /// operation. Those operations have no numeric result, so the time shares the storage of <see cref="Number"/>.
    /// </summary>
    internal long OwnerWallMs
    {
        get => Number;
        init => Number = value;
    }

    /// <summary>
    /// Gets how far the actual time may be behind <see cref="OwnerWallMs"/>, in milliseconds. It is 0 while the clocks agree.
    /// </summary>
    internal long ClockUncertaintyMs { get; init; }

    /// <summary>Gets the time against which the shard owner checked expirations, in Unix milliseconds.</summary>
    internal long OwnerEarliestMs => OwnerWallMs - ClockUncertaintyMs;

    /// <summary>
    /// Gets the expiration time of the value in Unix milliseconds, if the operation requested it. The time is 0 if there is no
    /// value or the value never expires.
    /// </summary>
    public long ExpiresAt { get; init; }

    /// <summary>
    /// Gets the duration of the lease that ends at <see cref="ExpiresAt"/> in milliseconds, or 0 if the expiration is a fixed
    /// time.
    /// </summary>
    internal long LeaseMs { get; init; }

    /// <summary>
    /// Gets a value indicating whether the key has no value because its value expired. Set only if the operation requested the
    /// expiration time, and only until the key's tombstone is purged.
    /// </summary>
    internal bool HasExpired { get; init; }

    /// <summary>
    /// Gets a task that completes when the writer may continue, or null if the shard owner has not throttled the write. Only the
    /// result of a transaction's write is delivered before that.
    /// </summary>
    internal Task? Backpressure
    {
        get => _rare?.Backpressure;
        init
        {
            if (value != Backpressure)
                _rare = Rare with { Backpressure = value };
        }
    }

    /// <summary>Gets a value indicating whether the owner has executed a Lock or Peek without a quorum.</summary>
    internal bool IsSpeculative { get; init; }

    /// <summary>
    /// Gets an upper bound for the version at which an absent key was last deleted. Set only for a Lock or Peek operation.
    /// </summary>
    internal RecordVersion LastDeletion
    {
        get => _lastDeletion as RecordVersion? ?? RecordVersion.None;
        init => _lastDeletion = value.IsNone ? null : value;
    }

    /// <summary>Gets the write that may still take effect, or null unless a gateway has reported an unknown outcome.</summary>
    internal UnknownWrite? UnknownWrite
    {
        get => _rare?.UnknownWrite;
        init
        {
            if (value != UnknownWrite)
                _rare = Rare with { UnknownWrite = value };
        }
    }

    /// <summary>
    /// Gets the records returned by an <see cref="AtomicRead"/>, one per key. The value is null for other operations and for a
    /// atomic read that was declined or failed.
    /// </summary>
    internal Record[]? Records
    {
        get => _rare?.Records;
        init
        {
            if (value != Records)
                _rare = Rare with { Records = value };
        }
    }

    /// <summary>Gets the reason for the refusal. Set only if the kind is <see cref="ResultKind.Refused"/>.</summary>
    public RefusalCode Reason { get; init; }

    /// <summary>
    /// Gets a human-readable error message if the request was refused or its outcome is unknown, or null otherwise.
    /// </summary>
    public string? Message
    {
        get => _rare?.Message;
        init
        {
            if (value != Message)
                _rare = Rare with { Message = value };
        }
    }

    /// <summary>Gets the number of available votes if the request was refused for lack of a quorum.</summary>
    public int VotesReachable
    {
        get => _rare?.VotesReachable ?? 0;
        init
        {
            if (value != VotesReachable)
                _rare = Rare with { VotesReachable = value };
        }
    }

    /// <summary>Gets the number of required votes if the request was refused for lack of a quorum.</summary>
    public int VotesNeeded
    {
        get => _rare?.VotesNeeded ?? 0;
        init
        {
            if (value != VotesNeeded)
                _rare = Rare with { VotesNeeded = value };
        }
    }

    private RareFields Rare => _rare ?? RareFields.None;

    /// <summary>Creates a result for a request that was not applied.</summary>
    public static OperationResult Refused(RefusalCode reason, string message) =>
        new(ResultKind.Refused) { Reason = reason, Message = message };

    /// <summary>Creates a result for a request that may or may not take effect.</summary>
    public static OperationResult Unknown(string message) => new(ResultKind.Unknown) { Message = message };

    // Every result is copied several times, so the fields that few results use are in a separate object. Setting such a field to
    // its current value allocates nothing.
    private sealed record RareFields(
        string? Message,
        UnknownWrite? UnknownWrite,
        Task? Backpressure,
        int VotesReachable,
        int VotesNeeded,
        Record[]? Records
    )
    {
        public static readonly RareFields None = new(null, null, null, 0, 0, null);
    }
}
