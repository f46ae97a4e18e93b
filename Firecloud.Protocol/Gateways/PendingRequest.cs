using System.Runtime.CompilerServices;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>
/// A request that has been submitted to a gateway and has not completed yet. Callers derive from this class to receive the
/// result.
/// </summary>
/// <param name="key">The key to operate on.</param>
/// <param name="operation">The operation to execute.</param>
/// <param name="timeoutMs">
/// The request timeout, in milliseconds. A request that times out is refused, or has an unknown outcome if it may have been
/// applied.
/// </param>
internal abstract class PendingRequest(Key key, Operation operation, int timeoutMs) : IScheduledRequest
{
    // The next two fields are large structs that few requests use, so they are boxed to keep each request small.
    private readonly StrongBox<(RequestId, RecordVersion)>? _retryOf;
    private readonly StrongBox<RecordVersion>? _minFloor;

    /// <summary>Gets the key to operate on.</summary>
    public Key Key { get; } = key;

    /// <summary>Gets the operation to execute. The operation does not change after the request has been submitted.</summary>
    public Operation Operation { get; internal set; } = operation;

    /// <summary>Gets the request timeout, in milliseconds.</summary>
    public int TimeoutMs { get; } = timeoutMs;

    /// <summary>
    /// Gets the ID of the original request and the version that the write must exceed, or null if this request is not a retry.
    /// Another gateway may have sent the original request, so the write may have been applied even if the retry is refused.
    /// </summary>
    public (RequestId Id, RecordVersion Floor)? RetryOf
    {
        get => _retryOf?.Value;
        init => _retryOf = value is { } known ? new(known) : null;
    }

    /// <summary>
    /// Gets the earlier write with an unknown outcome that this request prevents from being applied later, or null. The operation
    /// must be <see cref="Operation.Fence"/>.
    /// </summary>
    public UnknownWrite? Fences { get; init; }

    /// <summary>Gets or sets the W3C traceparent value of the caller's activity, or null if the request is not traced.</summary>
    internal string? TraceParent { get; set; }

    /// <summary>Gets the cell that must receive the request, or null if the gateway's map selects the cell.</summary>
    internal virtual int? Cell => null;

    /// <summary>
    /// Gets the lower bound (exclusive) for the version that this request writes. The request runs only in the configuration
    /// epoch of that version or in a later epoch.
    /// </summary>
    internal RecordVersion MinFloor
    {
        get => _minFloor?.Value ?? RecordVersion.None;
        init => _minFloor = new(value);
    }

    /// <summary>
    /// Gets or sets a value indicating whether Firecloud issued this request for its own purposes. The request metrics exclude
    /// such requests.
    /// </summary>
    internal bool IsInternal { get; set; }

    /// <summary>Returns true if the request metrics include this request, given its outcome.</summary>
    internal bool IsMetered(Outcome outcome) => !IsInternal && !LockOperations.IsWait(Operation, outcome);

    /// <summary>
    /// Gets or sets a value indicating whether the request continues a transaction that holds locks. It then overtakes the other
    /// waiting requests of its principal.
    /// </summary>
    internal bool IsUrgent { get; set; }

    /// <summary>Gets or sets the flow to which the request is charged. It must not change after submission.</summary>
    public Flow Flow
    {
        get => field ?? (IsInternal ? Flow.Internal : Flow.Local);
        set;
    }

    /// <inheritdoc/>
    public Charge Charge { get; set; }

    /// <summary>Gets or sets a value indicating whether the request is waiting in the gateway's queue.</summary>
    internal bool IsWaiting { get; set; }

    /// <summary>
    /// Gets or sets the per-cell flow control window to which the request is charged. The gateway's queue sets it on submission.
    /// </summary>
    internal CellWindow Window { get; set; } = null!;

    internal RequestId Id { get; set; }

    internal int Shard { get; set; }

    /// <summary>Gets or sets the route to the cell of the current attempt. The gateway sets it when the request starts.</summary>
    internal CellRoute Route { get; set; } = null!;

    internal int Attempt { get; set; }

    internal Ballot FirstAttemptBallot { get; set; }

    internal RecordVersion Floor { get; set; }

    internal RequestMode Mode { get; set; }

    /// <summary>
    /// Gets or sets the index of the member that received the current attempt, or -1 while the request waits for a retry.
    /// </summary>
    internal int Target { get; set; } = -1;

    /// <summary>Gets or sets the number of attempts that timed out.</summary>
    internal int TimedOutAttempts { get; set; }

    /// <summary>Gets or sets the number of times that a busy coordinator rejected the request.</summary>
    internal int BusyRejections { get; set; }

    internal bool HasAwaitedEviction { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the request is a step of a transaction that has waited for a lock. It may then use
    /// its whole timeout, because an unknown outcome of such a step is harmless.
    /// </summary>
    internal bool WaitsUntilDeadline { get; set; }

    /// <summary>Gets or sets the number of redirects that the current attempt has followed.</summary>
    internal int Hops { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the attempts of this request can reach the shard owner out of order. This is
    /// possible once a coordinator may have forwarded an attempt.
    /// </summary>
    internal bool MayBeReordered { get; set; }

    /// <summary>Gets or sets the coordinators that have reported during the current attempt that they have no quorum.</summary>
    internal MemberSet MembersWithoutQuorum { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether a coordinator reported that it has no quorum only because it suspects some members
    /// of having failed. Those members may still respond.
    /// </summary>
    internal bool IsQuorumSuspected { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether an earlier attempt may have been applied. If so, a failure must be reported as
    /// unknown instead of refused.
    /// </summary>
    internal bool MayHaveRun { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the remaining attempts are fences, because the client may have left.
    /// </summary>
    internal bool IsFenced { get; set; }

    /// <summary>Gets or sets a value indicating whether a later write of the key has stopped the request.</summary>
    internal bool IsOvertaken { get; set; }

    /// <summary>Gets the scope of the write, which by default is that of its operation.</summary>
    internal virtual WriteScope Scope => WriteScope.Of(Operation);

    /// <inheritdoc cref="WriteArrival.ClearedToken" path="/summary"/>
    internal long ClearedToken { get; set; }

    internal long DeadlineMs { get; set; }

    /// <summary>
    /// Gets or sets the time at which the host of the gateway received the request, as a
    /// <c>Stopwatch.GetTimestamp</c> value.
    /// </summary>
    internal long ReceivedTimestamp { get; set; }

    /// <summary>
    /// Gets or sets the time that the request spent queued before it reached the gateway, in milliseconds. This time counts
    /// towards the timeout.
    /// </summary>
    internal long QueuedMs { get; set; }

    /// <summary>Gets or sets the time of the next attempt, or the latest time for delivering a delayed result.</summary>
    internal long RetryAtMs { get; set; }

    /// <summary>Returns the data that identifies this write if its outcome is still unknown after the last attempt.</summary>
    internal UnknownWrite ToUnknownWrite() => new(Key, Id, Attempt, FirstAttemptBallot, Floor);

    /// <summary>Marks the request as sent. The gateway calls this method before it sends the first attempt.</summary>
    /// <returns>False if another thread has already completed the request. In that case, the request must not be sent.</returns>
    internal virtual bool TryMarkSent() => true;

    /// <summary>
    /// Records that no attempt of the request was or will be applied. The gateway calls this method before it refuses the
    /// request.
    /// </summary>
    internal virtual void MarkNotApplied() { }

    /// <summary>
    /// Delivers the result. The gateway calls this method once, on the thread of the hosting actor, so the implementation must
    /// not block or throw.
    /// </summary>
    /// <param name="result">The result of the request.</param>
    public abstract void Complete(in OperationResult result);
}
