using Firecloud.Client.Connections;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Calls;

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
internal class TaskCall<T>(
    Key key,
    Operation operation,
    int timeoutMs,
    Func<OperationResult, T> convert,
    CancellationToken? throwingToken,
    CallDispatcher dispatcher
) : ClientCall(key, operation, timeoutMs)
{
    private readonly BlockingCaller? _caller = BlockingCaller.Current;
    private readonly TaskCompletionSource<T> _completion = new(
        BlockingCaller.Current is null ? TaskCreationOptions.RunContinuationsAsynchronously : TaskCreationOptions.None
    );

    /// <summary>Gets a task that completes with the result of the call.</summary>
    public Task<T> Task => _completion.Task;

    /// <summary>Submits the call to the store. The key must already have been validated.</summary>
    public virtual void Submit(IStore store) => store.Submit(this);

    protected override void SetResult(in OperationResult result)
    {
        dispatcher.OnCompleted(this, result);
        if (_caller is null)
            CompleteTask(result);
        else
            CompleteTaskOnCaller(_caller, result);
    }

    private void CompleteTaskOnCaller(BlockingCaller caller, OperationResult result) => caller.Post(() => CompleteTask(result));

    private void CompleteTask(in OperationResult result)
    {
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
