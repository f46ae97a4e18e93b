using Firecloud.Protocol;

namespace Firecloud.Actors.Storage;

/// <summary>
/// Runs the writes and syncs of one store on a dedicated thread. A sync blocks, and blocking one of the few thread pool threads
/// would delay responses.
/// </summary>
internal sealed class SyncThread : IDisposable
{
    private readonly object _gate = new();
    private readonly Thread _thread;
    private (Action Work, TaskCompletionSource Done)? _next;
    private bool _ends;

    public SyncThread()
    {
        _thread = new Thread(Run) { IsBackground = true, Name = "firecloud-sync" };
        _thread.Start();
    }

    /// <summary>Runs an action on the sync thread. The task of the previous action must have completed.</summary>
    /// <returns>
    /// A task that completes on the sync thread. Synchronous continuations run on that thread and must be short.
    /// </returns>
    public Task Begin(Action work)
    {
        var done = new TaskCompletionSource();
        lock (_gate)
        {
            Invariant.That(_next is null && !_ends);
            _next = (work, done);
            Monitor.Pulse(_gate);
        }
        return done.Task;
    }

    /// <summary>
    /// Stops the thread after the current action. If this method is called on the sync thread itself, a queued action fails
    /// without running.
    /// </summary>
    public void Dispose()
    {
        (Action Work, TaskCompletionSource Done)? dropped = null;
        lock (_gate)
        {
            _ends = true;
            if (Thread.CurrentThread == _thread)
                (dropped, _next) = (_next, null);
            Monitor.Pulse(_gate);
        }
        if (Thread.CurrentThread != _thread)
            _thread.Join();
        dropped?.Done.SetException(new ObjectDisposedException(nameof(SyncThread)));
    }

    private void Run()
    {
        while (Next() is var (work, done))
        {
            try
            {
                work();
            }
            catch (Exception e)
            {
                done.SetException(e);
                continue;
            }
            done.SetResult();
        }
    }

    private (Action Work, TaskCompletionSource Done)? Next()
    {
        lock (_gate)
        {
            while (_next is null && !_ends)
                Monitor.Wait(_gate);
            var next = _next;
            _next = null;
            return next;
        }
    }
}
