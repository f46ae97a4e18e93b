using System.Collections.Concurrent;
using Firecloud.Protocol;

namespace Firecloud.Client;

/// <summary>A request of this client.</summary>
/// <remarks>
/// Any thread may complete a call, for example when the client closes. To keep such races from producing a false Refused result,
/// this class enforces two rules. A call that is refused before it is sent is never sent. A write that was sent is reported as
/// Refused only if its gateway confirms that no attempt was applied; otherwise it is reported as Unknown.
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

    /// <summary>It has its answer; any thread.</summary>
    public bool IsAnswered => _state == State.Completed;

    /// <summary>Of the answer, once it is there.</summary>
    public ResultKind Kind { get; private set; }

    /// <summary>Of a refusal.</summary>
    public RefusalReason Reason { get; private set; }

    /// <summary>Completes the call with the first result. Later results are ignored.</summary>
    public sealed override void Complete(in OperationResult result)
    {
        var before = Interlocked.Exchange(ref _state, State.Completed);
        if (before == State.Completed)
            return;
        var mayBeApplied = before == State.Sent && !Operation.IsGet;
        var reported = result.Kind == ResultKind.Refused && mayBeApplied ? Interrupted : result;
        (Kind, Reason) = (reported.Kind, reported.Reason);
        Answer(reported);
    }

    private static OperationResult Interrupted { get; } =
        OperationResult.Unknown(
            "The client stopped waiting after the write was sent, for example because it was closed. "
                + "The write may have been applied or may still be applied. Read the key before you retry."
        );

    internal sealed override bool TryMarkSent() =>
        Interlocked.CompareExchange(ref _state, State.Sent, State.NotApplied) == State.NotApplied;

    internal sealed override void MarkNotApplied() => Interlocked.CompareExchange(ref _state, State.NotApplied, State.Sent);

    protected abstract void Answer(in OperationResult result);
}

/// <summary>A request of this client, whose answer is a task.</summary>
/// <typeparam name="T">The answer as its caller sees it.</typeparam>
/// <param name="key">The key.</param>
/// <param name="operation">What to do.</param>
/// <param name="timeoutMs">Time to answer, in milliseconds.</param>
/// <param name="convert">Makes the answer of the gateway's; must not throw.</param>
/// <param name="underWay">Where it is while it has no answer.</param>
internal sealed class ClientCall<T>(
    Key key,
    Operation operation,
    int timeoutMs,
    Func<OperationResult, T> convert,
    ConcurrentDictionary<PendingRequest, bool> underWay
) : ClientCall(key, operation, timeoutMs)
{
    private readonly TaskCompletionSource<T> _done = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Completes with the answer; never fails.</summary>
    public Task<T> Task => _done.Task;

    protected override void Answer(in OperationResult result)
    {
        underWay.TryRemove(this, out _);
        _done.SetResult(convert(result));
    }
}
