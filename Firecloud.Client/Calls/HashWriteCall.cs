using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Calls;

/// <summary>
/// A call that changes a hash. If the hash is large enough to be stored as a tree, <see cref="GroupCommits"/> completes the call.
/// </summary>
internal sealed class HashWriteCall<T>(
    Key key,
    Operation operation,
    int timeoutMs,
    Func<OperationResult, T> convert,
    CallDispatcher dispatcher,
    GroupCommits groups,
    CancellationToken cancellationToken
) : TaskCall<T>(key, operation, timeoutMs, convert, cancellationToken, dispatcher)
{
    private readonly long _startMs = groups.NowMs;
    private readonly CancellationToken _cancellationToken = cancellationToken;
    private bool _isAtOwner;

    public override void Submit(IStore store)
    {
        _isAtOwner = !groups.IsLikelyTree(Key);
        if (_isAtOwner)
            store.Submit(this);
        else
            _ = groups.RunAsync(this, GroupWrite.For(Key, Operation), _startMs, isReported: true, _cancellationToken);
    }

    public override void Complete(in OperationResult result)
    {
        if (!_isAtOwner || !groups.IsNeededAfter(this, result))
        {
            base.Complete(result);
            return;
        }
        _isAtOwner = false;
        MarkNotApplied();
        groups.OnTreeFound(Key);
        _ = groups.RunAsync(this, GroupWrite.For(Key, Operation), _startMs, isReported: false, _cancellationToken);
    }
}
