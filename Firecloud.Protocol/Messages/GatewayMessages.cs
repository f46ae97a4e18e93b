// Messages between gateways and coordinators (see "At-most-once execution" in docs/internals/protocol.md).
//
// The encoders are in Wire/. Fields and enum values may only be appended, because they are part of the wire format.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>One attempt of a client request, which a gateway sends to a coordinator.</summary>
/// <param name="Id">The request ID, which is the same in every attempt.</param>
/// <param name="Key">The key to operate on.</param>
/// <param name="Operation">The operation to execute.</param>
/// <param name="Attempt">
/// The attempt number, starting at 1. Numbering starts at 2 if another gateway may already have sent the request.
/// </param>
/// <param name="FirstAttemptBallot">
/// The ballot that the gateway expected the shard owner to have when it sent the first attempt, or none if it knew no ballot.
/// A retry must not execute under a lower ballot.
/// </param>
/// <param name="Floor">
/// The highest version that the gateway knew to be committed in the shard before the first attempt. Any write that this request
/// makes has a higher version.
/// </param>
/// <param name="Mode">The flags that control how the coordinator may handle the request.</param>
internal sealed record Request(
    RequestId Id,
    Key Key,
    Operation Operation,
    int Attempt,
    Ballot FirstAttemptBallot,
    RecordVersion Floor,
    RequestMode Mode
)
{
    private readonly Rejection? _rejection; // A separate object keeps the valid requests small.
    private CommitRecord? _commit;
    private bool _isCommitDecoded;

    /// <summary>Gets the W3C traceparent value of the caller's activity, or null if the request is not traced.</summary>
    public string? TraceParent { get; init; }

    /// <summary>
    /// Gets the <see cref="Fairness.Flow.PrincipalTag"/> of the principal for which a member sends the request, or 0. A node
    /// ignores the value in the request of a client.
    /// </summary>
    public ushort PrincipalTag { get; init; }

    /// <summary>Gets the arrival of a write that a member sends for a Redis or HTTP client, or null.</summary>
    public WriteArrival? Arrival { get; init; }

    internal WriteScope Scope => Arrival?.Scope ?? WriteScope.Of(Operation);

    /// <summary>
    /// Gets the human-readable reason why the decoded request cannot be executed, or null if the request is valid. This property
    /// is not serialized.
    /// </summary>
    public string? ValidationError
    {
        get => _rejection?.Error;
        init => _rejection = Rejection.Create(value, ForbiddenKey);
    }

    /// <summary>
    /// Gets a value indicating whether the <see cref="ValidationError"/> is a lack of rights. This property is not serialized.
    /// </summary>
    public bool IsDenied { get; init; }

    /// <summary>
    /// Gets the first key of a denied atomic read or commit that is outside the sender's rights, or null. This property is not
    /// serialized.
    /// </summary>
    public byte[]? ForbiddenKey
    {
        get => _rejection?.ForbiddenKey;
        init => _rejection = Rejection.Create(ValidationError, value);
    }

    /// <summary>
    /// Gets the number of times that the owner has retried this atomic read because a key was not ready. This property is not
    /// serialized.
    /// </summary>
    public int AtomicReadWaits { get; init; }

    /// <summary>Returns the commit that the request writes to a commit slot, or null. The result is cached.</summary>
    public CommitRecord? DecodeCommit()
    {
        if (_isCommitDecoded || !TransactionKeys.IsSlot(Key.Span))
            return _commit;
        _commit = CommitRecord.Decode(Operation.Value);
        _isCommitDecoded = true;
        return _commit;
    }

    private sealed record Rejection(string? Error, byte[]? ForbiddenKey)
    {
        public static Rejection? Create(string? error, byte[]? forbiddenKey) =>
            error is null && forbiddenKey is null ? null : new(error, forbiddenKey);
    }
}

/// <summary>Specifies how a coordinator may handle a request.</summary>
[Flags]
internal enum RequestMode : byte
{
    /// <summary>The coordinator may serve a get with a quorum read, and may redirect the request to the shard owner.</summary>
    Any = 0,

    /// <summary>
    /// The coordinator must execute the request as the shard owner or redirect it, because a quorum read was inconclusive.
    /// </summary>
    AsOwner = 1,

    /// <summary>The coordinator must take over the shard, because the current owner is unreachable.</summary>
    MustOwn = 2,

    /// <summary>
    /// The coordinator must forward the request instead of redirecting it, because the gateway may be unable to reach the shard
    /// owner.
    /// </summary>
    Forward = 4,

    /// <summary>
    /// The retry must execute under a higher ballot than the first attempt, so that a late first attempt is not applied as well.
    /// The gateway sets this flag when attempts may have taken different routes and can arrive out of order.
    /// </summary>
    RequireHigherBallot = 8,

    /// <summary>
    /// A busy coordinator must refuse the request instead of queuing it, because the client's deadline could pass in the queue.
    /// </summary>
    NoWait = 32,
}

/// <summary>The status of a coordinator's reply to a request.</summary>
internal enum ReplyStatus : byte
{
    /// <summary>The request completed, and the reply contains the result.</summary>
    Done = 1,

    /// <summary>
    /// The request was not executed, because the ballot in its first attempt differs from the coordinator's ballot, or because
    /// it is a write that has waited for a takeover. The reply contains the coordinator's ballot, with which the sender resends
    /// the request.
    /// </summary>
    BallotMismatch = 2,

    /// <summary>
    /// The request was not executed. The gateway should send it to the member that holds the ballot in the reply.
    /// </summary>
    Redirect = 3,

    /// <summary>The coordinator lost its ballot while the request was in flight, so the request may have been applied.</summary>
    Deposed = 4,

    /// <summary>
    /// The outcome cannot be determined. A previous attempt may have been applied, but the key's list of recently applied request
    /// IDs no longer covers that attempt.
    /// </summary>
    Unknown = 5,

    /// <summary>The request was not executed, because the coordinator cannot reach a quorum.</summary>
    NoQuorum = 6,

    /// <summary>The request was not executed, because the coordinator is overloaded.</summary>
    Busy = 7,

    /// <summary>
    /// The request was not executed, because the coordinator has not joined a cluster or does not know the request's epoch.
    /// </summary>
    NotReady = 8,

    /// <summary>The request was not executed, because the members with free disk space do not form a quorum.</summary>
    DiskFull = 9,

    /// <summary>
    /// The request was rejected permanently, because it exceeds a limit or uses an unsupported feature. The reply contains the
    /// reason.
    /// </summary>
    Invalid = 10,

    /// <summary>The request was rejected permanently, because the client lacks the rights. The reply has the reason.</summary>
    Denied = 11,

    /// <summary>
    /// The request is waiting for a lock or for a record from another cell, and uses no capacity meanwhile. Another reply
    /// follows.
    /// </summary>
    Waiting = 12,

    /// <summary>The request was not executed, because the coordinator's cell does not serve the key's shard.</summary>
    Moved = 13,

    /// <summary>The request was not executed, because the key's record is still in another cell, which is unavailable.</summary>
    SourceUnavailable = 14,

    /// <summary>The attempt was not executed, because the cell is suspended. The reply states the reason.</summary>
    Suspended = 15,

    /// <summary>
    /// The request was not executed, because a transaction has locked the key and the cell that stores that transaction's outcome
    /// is unavailable. The reply contains the reason.
    /// </summary>
    SlotUnavailable = 16,

    /// <summary>
    /// The attempt was not executed, because its client has left and another write of the key may have arrived since. The reply
    /// describes that write.
    /// </summary>
    Overtaken = 17,
}

/// <summary>A coordinator's reply to one attempt of a request.</summary>
internal sealed record Reply
{
    /// <summary>The highest <see cref="DelayMs"/>.</summary>
    public const int MaxDelayMs = 2000;

    private readonly object? _assignedVersion; // Boxed to keep replies small, because the struct is large and rarely set.
    private readonly OptionalFields _optional = OptionalFields.None;

    /// <summary>Gets the ID of the request.</summary>
    public required RequestId Id { get; init; }

    /// <summary>Gets the number of the attempt that this reply belongs to.</summary>
    public required int Attempt { get; init; }

    /// <summary>Gets the status, which determines which other properties are set.</summary>
    public required ReplyStatus Status { get; init; }

    /// <summary>Gets the shard of the request's key.</summary>
    public int Shard { get; init; }

    /// <summary>
    /// Gets the coordinator's ballot if the coordinator owns the shard. Otherwise, gets the highest ballot that the coordinator
    /// has seen for the shard.
    /// </summary>
    public Ballot Ballot { get; init; }

    /// <summary>
    /// Gets a lower bound for the versions of later writes in the shard, which the gateway includes in its later requests.
    /// The bound is the version of the record that produced the result, or else the latest committed version that is known. With
    /// status <see cref="ReplyStatus.BallotMismatch"/>, the bound may be a version that no write has used.
    /// </summary>
    public RecordVersion Chosen { get; init; }

    /// <summary>Gets the outcome of the operation. Set only if the status is <see cref="ReplyStatus.Done"/>.</summary>
    public Outcome Outcome { get; init; }

    /// <summary>
    /// Gets the client-visible version of the value that was returned or written. Set only if the status is
    /// <see cref="ReplyStatus.Done"/>.
    /// </summary>
    public RecordVersion VisibleVersion { get; init; }

    /// <summary>Gets the value that a completed operation returns, or null if there is none.</summary>
    public byte[]? Value { get; init; }

    /// <inheritdoc cref="OperationResult.Records"/>
    public Record[]? Records
    {
        get => _optional.Records;
        init
        {
            if (value != Records)
                _optional = _optional with { Records = value };
        }
    }

    /// <summary>Gets the data type of <see cref="Value"/>.</summary>
    public ValueKind ValueKind { get; init; }

    /// <summary>
    /// Gets a value indicating whether <see cref="Value"/> is available. It can be false for a retried request, because the
    /// record may no longer contain the value that the original attempt returned.
    /// </summary>
    public bool ValueKnown { get; init; }

    /// <summary>
    /// Gets the numeric result of a completed operation, such as the sum of an increment or the value's length after an update.
    /// </summary>
    public long Number { get; init; }

    /// <inheritdoc cref="OperationResult.OwnerWallMs"/>
    internal long OwnerWallMs
    {
        get => Number;
        init => Number = value;
    }

    /// <inheritdoc cref="OperationResult.ClockUncertaintyMs"/>
    public long ClockUncertaintyMs
    {
        get => _optional.ClockUncertaintyMs;
        init
        {
            if (value != ClockUncertaintyMs)
                _optional = _optional with { ClockUncertaintyMs = value };
        }
    }

    /// <summary>
    /// Gets the expiration time of the value in Unix milliseconds, if the operation returns it. The time is 0 if there is no
    /// value or the value never expires.
    /// </summary>
    public long ExpiresAt
    {
        get => _optional.ExpiresAt;
        init
        {
            if (value != ExpiresAt)
                _optional = _optional with { ExpiresAt = value };
        }
    }

    /// <inheritdoc cref="OperationResult.HasExpired"/>
    public bool HasExpired { get; init; }

    /// <summary>Gets the duration of the value's lease or sliding expiration in milliseconds, or 0 if it has neither.</summary>
    public long LeaseMs
    {
        get => _optional.LeaseMs;
        init
        {
            if (value != LeaseMs)
                _optional = _optional with { LeaseMs = value };
        }
    }

    /// <summary>
    /// Gets a value indicating whether the outcome is stored with the key, so that every retry returns the same outcome. If it is
    /// not stored, a conditional write that failed in this attempt could still succeed in another attempt. The gateway can then
    /// report the failure only if it sent a single attempt.
    /// </summary>
    public bool IsOutcomeRecorded { get; init; }

    /// <inheritdoc cref="OperationResult.IsSpeculative"/>
    public bool IsSpeculative { get; init; }

    /// <summary>Gets the time for which the gateway should hold the result back, in order to slow down the writer.</summary>
    public int DelayMs
    {
        get => _optional.DelayMs;
        init
        {
            if (value != DelayMs)
                _optional = _optional with { DelayMs = value };
        }
    }

    /// <summary>
    /// Gets a version whose meaning depends on the reply. With status <see cref="ReplyStatus.Deposed"/>, it is the version that
    /// the coordinator assigned to this attempt before losing its ballot, or none if unknown. For a completed Lock or Peek
    /// operation, it is the version that marks the time of the read.
    /// </summary>
    public RecordVersion AssignedVersion
    {
        get => (RecordVersion?)_assignedVersion ?? RecordVersion.None;
        init => _assignedVersion = value.IsNone ? null : value;
    }

    /// <summary>
    /// Gets the number of votes that are available to the coordinator. Set if the status is <see cref="ReplyStatus.NoQuorum"/> or
    /// <see cref="ReplyStatus.DiskFull"/>.
    /// </summary>
    public int VotesReachable
    {
        get => _optional.VotesReachable;
        init
        {
            if (value != VotesReachable)
                _optional = _optional with { VotesReachable = value };
        }
    }

    /// <summary>
    /// Gets the human-readable error message. Set only if the status is Invalid, Denied, Suspended or SlotUnavailable.
    /// </summary>
    public string Reason
    {
        get => _optional.Reason;
        init
        {
            if (value != Reason)
                _optional = _optional with { Reason = value };
        }
    }

    /// <summary>Gets the other write of the key. Set only if the status is <see cref="ReplyStatus.Overtaken"/>.</summary>
    public LaterWrite? LaterWrite
    {
        get => _optional.LaterWrite;
        init
        {
            if (value != LaterWrite)
                _optional = _optional with { LaterWrite = value };
        }
    }

    /// <summary>Converts this reply into an operation result. The operation must have completed.</summary>
    public OperationResult ToResult() =>
        new(ResultKind.Done)
        {
            Outcome = Outcome,
            Value = Value,
            Records = Records,
            ValueKind = ValueKind,
            ValueKnown = ValueKnown,
            Version = ReportsDeletion ? RecordVersion.None : VisibleVersion,
            LastDeletion = ReportsDeletion ? VisibleVersion : RecordVersion.None,
            Chosen = _assignedVersion is RecordVersion readVersion ? readVersion : Chosen,
            Number = Number,
            ClockUncertaintyMs = ClockUncertaintyMs,
            ExpiresAt = ExpiresAt,
            LeaseMs = LeaseMs,
            HasExpired = HasExpired,
            Backpressure = DelayMs > 0 ? Task.CompletedTask : null,
            IsSpeculative = IsSpeculative,
        };

    // If a Lock or Peek finds no value, the otherwise unused VisibleVersion carries the version of the last deletion.
    private bool ReportsDeletion => _assignedVersion is not null && Value is null;

    // Most replies use none of these fields, and share one instance.
    private sealed record OptionalFields(
        Record[]? Records,
        long ClockUncertaintyMs,
        long ExpiresAt,
        long LeaseMs,
        int DelayMs,
        int VotesReachable,
        string Reason,
        LaterWrite? LaterWrite
    )
    {
        public static readonly OptionalFields None = new(null, 0, 0, 0, 0, 0, "", null);
    }
}

/// <summary>Informs gateways of a shard owner's ballot and of the latest chosen version in the shard.</summary>
/// <param name="Shard">The shard index.</param>
/// <param name="Ballot">The owner's ballot.</param>
/// <param name="Chosen">The latest version that was chosen under the owner's ballot.</param>
internal readonly record struct Announcement(int Shard, Ballot Ballot, RecordVersion Chosen);

/// <summary>A batch of requests from one gateway to one coordinator.</summary>
/// <param name="Gateway">The random ID of the gateway.</param>
/// <param name="Serial">
/// The sequence number of the batch, which increases with each batch of the gateway. The coordinator discards batches that arrive
/// out of order.
/// </param>
/// <param name="Requests">The requests, in execution order.</param>
internal sealed record RequestBatch(ulong Gateway, ulong Serial, IReadOnlyList<Request> Requests);

/// <summary>A batch of replies from one coordinator to one gateway.</summary>
/// <param name="From">The coordinator's member index.</param>
/// <param name="Replies">The replies in the batch.</param>
internal sealed record ReplyBatch(int From, IReadOnlyList<Reply> Replies)
{
    /// <summary>
    /// Gets a value indicating whether any reply reports a moved shard or a node that is not ready. The gateway should then
    /// request the sender's state and cluster map.
    /// </summary>
    public bool IndicatesOutdatedRoute
    {
        get
        {
            for (var i = 0; i < Replies.Count; i++)
            {
                if (Replies[i].Status is ReplyStatus.Moved or ReplyStatus.NotReady)
                    return true;
            }
            return false;
        }
    }
}

/// <summary>A batch of announcements that a shard owner sends to gateways.</summary>
/// <param name="From">The owner's member index.</param>
/// <param name="Announcements">One announcement for each shard whose ballot or latest chosen version has changed.</param>
internal sealed record AnnouncementBatch(int From, IReadOnlyList<Announcement> Announcements);
