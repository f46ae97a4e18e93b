using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Calls;

/// <summary>
/// A call that changes a hash. If the hash is large enough to be stored as a tree, <see cref="TreeWrites"/> completes the call.
/// </summary>
internal sealed class HashWriteCall<T>(
    Key key,
    Operation operation,
    int timeoutMs,
    Func<OperationResult, T> convert,
    CallDispatcher dispatcher,
    TreeWrites trees,
    CancellationToken cancellationToken
) : TaskCall<T>(key, operation, timeoutMs, convert, cancellationToken, dispatcher)
{
    private readonly long _startMs = trees.NowMs;
    private readonly CancellationToken _cancellationToken = cancellationToken;
    private bool _isAtOwner;

    public override void Submit(IStore store)
    {
        _isAtOwner = !trees.IsLikelyTree(Key);
        if (_isAtOwner)
            store.Submit(this);
        else
            _ = trees.RunAsync(this, _startMs, isFirstAttempt: true, _cancellationToken);
    }

    public override void Complete(in OperationResult result)
    {
        if (!_isAtOwner || !trees.IsNeededAfter(this, result))
        {
            base.Complete(result);
            return;
        }
        _isAtOwner = false;
        MarkNotApplied();
        _ = trees.RunAsync(this, _startMs, isFirstAttempt: false, _cancellationToken);
    }
}
