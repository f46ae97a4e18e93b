using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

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

    /// <summary>Gets or sets a value indicating whether the <see cref="CallDispatcher"/> counts the call as in flight.</summary>
    public bool IsTracked { get; set; }

    /// <summary>Gets the kind of the result. The value is valid only after the call has completed.</summary>
    public ResultKind Kind { get; private set; }

    /// <summary>Gets the refusal reason. The value is valid only if the call was refused.</summary>
    public RefusalCode Reason { get; private set; }

    /// <summary>Completes the call. If the call is already complete, the new result is ignored.</summary>
    public sealed override void Complete(in OperationResult result)
    {
        var previousState = Interlocked.Exchange(ref _state, State.Completed);
        if (previousState == State.Completed)
            return;
        var mayBeApplied = previousState == State.Sent && !Operation.IsRead;
        var reported = result.Kind == ResultKind.Refused && mayBeApplied ? Interrupted : result;
        (Kind, Reason) = (reported.Kind, reported.Reason);
        SetResult(reported);
    }

    private static OperationResult Interrupted { get; } =
        OperationResult.Unknown(
            "The client stopped waiting after the write was sent, for example because it was closed. "
                + "The write may have been applied or may still be applied. Read the key before you retry."
        );

    internal sealed override bool TryMarkSent() =>
        Interlocked.CompareExchange(ref _state, State.Sent, State.NotApplied) == State.NotApplied;

    internal sealed override void MarkNotApplied() => Interlocked.CompareExchange(ref _state, State.NotApplied, State.Sent);

    protected abstract void SetResult(in OperationResult result);
}

/// <summary>A client call that delivers its result through a task.</summary>
/// <typeparam name="T">The type of the result that the caller receives.</typeparam>
/// <param name="key">The key to operate on.</param>
/// <param name="operation">The operation to execute.</param>
/// <param name="timeoutMs">The timeout of the operation, in milliseconds.</param>
/// <param name="convert">
/// A function that converts the gateway's result to the caller's result type. The function must not throw.
/// </param>
/// <param name="throwingToken">
/// The caller's cancellation token if a failure must fault the task, or null if failures are converted like other results.
/// </param>
/// <param name="dispatcher">The dispatcher that tracks the call.</param>
internal sealed class ClientCall<T>(
    Key key,
    Operation operation,
    int timeoutMs,
    Func<OperationResult, T> convert,
    CancellationToken? throwingToken,
    CallDispatcher dispatcher
) : ClientCall(key, operation, timeoutMs)
{
    private readonly TaskCompletionSource<T> _completion = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Gets a task that completes with the result of the call.</summary>
    public Task<T> Task => _completion.Task;

    protected override void SetResult(in OperationResult result)
    {
        dispatcher.OnCompleted(this, result);
        switch (throwingToken is { } token ? ResultConverter.GetException(result, token) : null)
        {
            case null:
                _completion.SetResult(convert(result));
                break;
            case OperationCanceledException cancelled:
                _completion.SetCanceled(cancelled.CancellationToken);
                break;
            case var failure:
                _completion.SetException(failure);
                break;
        }
    }
}
