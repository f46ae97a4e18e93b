using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>A pending request that exposes its result as a task.</summary>
/// <param name="key">The key to operate on.</param>
/// <param name="operation">The operation to execute.</param>
/// <param name="timeoutMs">The request timeout, in milliseconds.</param>
internal sealed class PendingCall(Key key, Operation operation, int timeoutMs) : PendingRequest(key, operation, timeoutMs)
{
    private readonly TaskCompletionSource<OperationResult> _completion = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Gets a task that completes with the result of the request. The task never faults.</summary>
    public Task<OperationResult> Task => _completion.Task;

    /// <inheritdoc/>
    public override void Complete(in OperationResult result) => _completion.TrySetResult(result);
}
