namespace Firecloud.Protocol.Model;

/// <summary>Specifies whether an operation was executed, was refused or has an unknown outcome.</summary>
internal enum ResultKind : byte
{
    /// <summary>The operation was executed, and its result is available.</summary>
    Done = 1,

    /// <summary>The operation was not applied and never will be.</summary>
    Refused = 2,

    /// <summary>The operation may or may not take effect.</summary>
    Unknown = 3,
}

/// <summary>Specifies why a request was refused.</summary>
internal enum RefusalCode : byte
{
    /// <summary>The request was not refused.</summary>
    None = 0,

    /// <summary>The reachable members do not form a quorum.</summary>
    NoQuorum = 1,

    /// <summary>The node is overloaded, because a queue or memory limit has been reached.</summary>
    Busy = 2,

    /// <summary>The deadline passed before anything was written.</summary>
    TimedOut = 3,

    /// <summary>The node has not joined a cluster yet, or is shutting down.</summary>
    NotReady = 4,

    /// <summary>The request is invalid, for example because the key is empty or the value is too large.</summary>
    BadRequest = 5,

    /// <summary>The caller cancelled the request before anything was written.</summary>
    Cancelled = 6,

    /// <summary>The members with free disk space do not form a quorum.</summary>
    DiskFull = 7,

    /// <summary>The client's principal lacks the rights for the operation or for the key.</summary>
    PermissionDenied = 8,
}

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
        init => _rare = value == Backpressure ? _rare : (_rare ?? RareFields.None) with { Backpressure = value };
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
        init => _rare = value == UnknownWrite ? _rare : (_rare ?? RareFields.None) with { UnknownWrite = value };
    }

    /// <summary>
    /// Gets the records returned by a <see cref="SnapshotRead"/>, one per key. The value is null for other operations and for a
    /// snapshot read that was declined or failed.
    /// </summary>
    internal Record[]? Records
    {
        get => _rare?.Records;
        init => _rare = value == Records ? _rare : (_rare ?? RareFields.None) with { Records = value };
    }

    /// <summary>Gets the reason for the refusal. Set only if the kind is <see cref="ResultKind.Refused"/>.</summary>
    public RefusalCode Reason { get; init; }

    /// <summary>
    /// Gets a human-readable error message if the request was refused or its outcome is unknown, or null otherwise.
    /// </summary>
    public string? Message
    {
        get => _rare?.Message;
        init => _rare = value == Message ? _rare : (_rare ?? RareFields.None) with { Message = value };
    }

    /// <summary>Gets the number of available votes if the request was refused for lack of a quorum.</summary>
    public int VotesReachable
    {
        get => _rare?.VotesReachable ?? 0;
        init => _rare = value == VotesReachable ? _rare : (_rare ?? RareFields.None) with { VotesReachable = value };
    }

    /// <summary>Gets the number of required votes if the request was refused for lack of a quorum.</summary>
    public int VotesNeeded
    {
        get => _rare?.VotesNeeded ?? 0;
        init => _rare = value == VotesNeeded ? _rare : (_rare ?? RareFields.None) with { VotesNeeded = value };
    }

    /// <summary>Creates a result for a request that was not applied.</summary>
    public static OperationResult Refused(RefusalCode reason, string message) =>
        new(ResultKind.Refused) { Reason = reason, Message = message };

    /// <summary>Creates a result for a request that may or may not take effect.</summary>
    public static OperationResult Unknown(string message) => new(ResultKind.Unknown) { Message = message };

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
