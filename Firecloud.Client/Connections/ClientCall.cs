using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Connections;

/// <summary>An operation that the client has submitted, together with its completion state.</summary>
/// <remarks>
/// Any thread may complete a call, for example when the client closes. Two rules ensure that a Refused result is correct despite
/// such races. First, a call is never sent after it has been refused. Second, a sent write is reported as Refused only if the
/// gateway confirms that it was not applied. Without that confirmation, the write is reported as Unknown.
/// </remarks>
internal abstract class ClientCall(Key key, Operation operation, int timeoutMs) : PendingRequest(key, operation, timeoutMs)
{
    private volatile State _state;

    private enum State
    {
        NotApplied,
        Sent,
        Completed,
    }

    /// <summary>Gets a value indicating whether the call has a result. This property is thread-safe.</summary>
    public bool IsCompleted => _state == State.Completed;

    /// <summary>Gets or sets a value indicating whether the dispatcher counts the call as in flight.</summary>
    public bool IsTracked { get; set; }

    /// <summary>Gets the kind of the result. The value is valid only after the call has completed.</summary>
    public ResultKind Kind { get; private set; }

    /// <summary>Gets the refusal reason. The value is valid only if the call was refused.</summary>
    public RefusalCode Reason { get; private set; }

    /// <summary>Completes the call. If the call is already complete, the new result is ignored.</summary>
    public override void Complete(in OperationResult result)
    {
        var previousState = Interlocked.Exchange(ref _state, State.Completed);
        if (previousState == State.Completed)
            return;
        var mayBeApplied = previousState == State.Sent && !Operation.IsRead;
        var reported = result.Kind == ResultKind.Refused && mayBeApplied ? Interrupted : result;
        Kind = reported.Kind;
        Reason = reported.Reason;
        SetResult(reported);
    }

    private static OperationResult Interrupted { get; } =
        OperationResult.Unknown(
            "The client stopped waiting after the write was sent, for example because it was closed or the call timed out. "
                + "The write may have been applied or may still be applied. A completed write of the key settles it."
        );

    internal sealed override bool TryMarkSent() =>
        Interlocked.CompareExchange(ref _state, State.Sent, State.NotApplied) == State.NotApplied;

    internal sealed override void MarkNotApplied() => Interlocked.CompareExchange(ref _state, State.NotApplied, State.Sent);

    protected abstract void SetResult(in OperationResult result);
}
