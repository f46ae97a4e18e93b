using Firecloud.Protocol.Fairness;

namespace Firecloud.Actors.Node;

/// <summary>Limits the key scans that a node runs at a time, and lets the principals take turns. It is thread-safe.</summary>
internal sealed class ScanLimiter
{
    /// <summary>
    /// The number of scans that may run at a time. A scan has one request in flight per member, so the scans of all nodes
    /// together fit into the queue of a <see cref="ScanActor"/>.
    /// </summary>
    public const int MaxRunning = 3;

    private readonly Lock _lock = new();
    private readonly FairQueue<TaskCompletionSource<bool>> _waiting = new();
    private int _running;

    /// <summary>Waits until a scan may run.</summary>
    /// <returns>True if the scan may run and must call <see cref="Exit"/>, or false if the timeout has passed.</returns>
    /// <exception cref="OperationCanceledException">The token was cancelled.</exception>
    public async Task<bool> TryEnterAsync(Flow flow, TimeSpan timeout, CancellationToken cancellationToken)
    {
        var turn = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_lock)
        {
            if (_running < MaxRunning)
            {
                _running++;
                return true;
            }
            _waiting.Enqueue(flow, turn, cost: 1);
        }
        using var deadline = new CancellationTokenSource(timeout);
        using var onTimeout = deadline.Token.Register(() => turn.TrySetResult(false));
        using var onCancel = cancellationToken.Register(() => turn.TrySetCanceled(cancellationToken));
        return await turn.Task.ConfigureAwait(false);
    }

    /// <summary>Ends a scan, and starts the next one that is still waiting.</summary>
    public void Exit()
    {
        lock (_lock)
        {
            while (_waiting.TryDequeue(out var turn))
            {
                if (turn.TrySetResult(true))
                    return;
            }
            _running--;
        }
    }
}
