using Akka.Dispatch;

namespace Firecloud.Common.Dispatching;

/// <summary>
/// A task whose continuations run on the given workers, so that it can be completed while a lock is held. This class is
/// thread-safe.
/// </summary>
internal sealed class WorkerCompletion<T>(Workers workers)
{
    private readonly TaskCompletionSource<T> _source = new();
    private bool _isCompleted;

    public Task<T> Task => _source.Task;

    /// <summary>Completes the task, and returns false if it already has an outcome.</summary>
    public bool TrySetResult(T result) => TryComplete(() => _source.SetResult(result));

    /// <summary>Fails the task, and returns false if it already has an outcome.</summary>
    public bool TrySetException(Exception exception) => TryComplete(() => _source.SetException(exception));

    /// <summary>Completes the task with the outcome of another task.</summary>
    /// <remarks>
    /// An await continues on the thread pool if another thread completes its task at the same moment. A worker avoids that race
    /// by awaiting this task instead.
    /// </remarks>
    public Task<T> Follow(Task<T> source)
    {
        _ = source.ContinueWith(
            completed => TryComplete(() => _source.SetFromTask(completed)),
            CancellationToken.None,
            TaskContinuationOptions.ExecuteSynchronously,
            TaskScheduler.Default
        );
        return Task;
    }

    private bool TryComplete(Action complete)
    {
        if (Interlocked.Exchange(ref _isCompleted, true))
            return false;
        workers.Queue(new ActionRunnable(complete));
        return true;
    }
}
