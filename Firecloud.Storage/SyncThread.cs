using Firecloud.Common.Primitives;

namespace Firecloud.Storage;

/// <summary>
/// Runs the writes and syncs of one store on a dedicated thread. A sync blocks, and blocking one of the few thread pool threads
/// would delay responses.
/// </summary>
internal sealed class SyncThread : IDisposable
{
    private readonly object _gate = new();
    private readonly Thread _thread;
    private (Action Work, TaskCompletionSource Completion)? _pendingWork;
    private bool _isStopping;

    public SyncThread()
    {
        _thread = new Thread(Run) { IsBackground = true, Name = "firecloud-sync" };
        _thread.Start();
    }

    /// <summary>Runs an action on the sync thread. Call this method only after the previous action has completed.</summary>
    /// <returns>
    /// A task that completes on the sync thread. Synchronous continuations run on that thread and must be short.
    /// </returns>
    public Task RunAsync(Action work)
    {
        var completion = new TaskCompletionSource();
        lock (_gate)
        {
            Invariant.That(_pendingWork is null && !_isStopping);
            _pendingWork = (work, completion);
            Monitor.Pulse(_gate);
        }
        return completion.Task;
    }

    /// <summary>
    /// Stops the thread after the current action. If this method is called on the sync thread itself, a queued action fails
    /// without running.
    /// </summary>
    public void Dispose()
    {
        (Action Work, TaskCompletionSource Completion)? dropped = null;
        lock (_gate)
        {
            _isStopping = true;
            if (Thread.CurrentThread == _thread)
            {
                dropped = _pendingWork;
                _pendingWork = null;
            }
            Monitor.Pulse(_gate);
        }
        if (Thread.CurrentThread != _thread)
            _thread.Join();
        dropped?.Completion.SetException(new ObjectDisposedException(nameof(SyncThread)));
    }

    private void Run()
    {
        while (WaitForWork() is var (work, completion))
        {
            try
            {
                work();
            }
            catch (Exception e)
            {
                completion.SetException(e);
                continue;
            }
            completion.SetResult();
        }
    }

    private (Action Work, TaskCompletionSource Completion)? WaitForWork()
    {
        lock (_gate)
        {
            while (_pendingWork is null && !_isStopping)
                Monitor.Wait(_gate);
            var next = _pendingWork;
            _pendingWork = null;
            return next;
        }
    }
}
