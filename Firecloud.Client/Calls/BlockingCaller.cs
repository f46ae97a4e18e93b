using System.Threading.Channels;

namespace Firecloud.Client.Calls;

/// <summary>
/// Runs an asynchronous operation of the client for a synchronous caller. The calling thread runs the continuations of the
/// operation's requests itself, so the operation completes even if such callers have blocked the whole thread pool.
/// </summary>
internal sealed class BlockingCaller
{
    [ThreadStatic]
    private static BlockingCaller? _current;

    // The only continuation of a write wakes the calling thread, so it may run on any thread.
    private readonly Channel<Action> _completions = Channel.CreateUnbounded<Action>(
        new UnboundedChannelOptions { SingleReader = true, AllowSynchronousContinuations = true }
    );

    /// <summary>Gets the instance that runs an operation on this thread, or null if there is none.</summary>
    public static BlockingCaller? Current => _current;

#pragma warning disable RS0030 // This class exists to block its caller.
    /// <summary>Starts an operation, and blocks until it has completed. Rethrows the exception of the operation.</summary>
    public static T Run<T>(Func<Task<T>> start) => RunToCompletion(start).GetAwaiter().GetResult();

    /// <inheritdoc cref="Run{T}"/>
    public static void Run(Func<Task> start) => RunToCompletion(start).GetAwaiter().GetResult();

    // Waiting for a task, unlike waiting for an event, lets the thread pool replace the blocked thread.
    private bool WaitForCompletion() => _completions.Reader.WaitToReadAsync().AsTask().GetAwaiter().GetResult();
#pragma warning restore RS0030

    /// <summary>Completes a request on the calling thread, or on the thread pool if the request outlives the operation.</summary>
    public void Post(Action complete)
    {
        if (!_completions.Writer.TryWrite(complete))
            ThreadPool.UnsafeQueueUserWorkItem(static action => action(), complete, preferLocal: false);
    }

    private static TTask RunToCompletion<TTask>(Func<TTask> start)
        where TTask : Task
    {
        var outer = _current;
        var context = SynchronizationContext.Current;
        _current = new BlockingCaller();
        // A thread with a synchronization context would move the continuations to the thread pool.
        SynchronizationContext.SetSynchronizationContext(null);
        try
        {
            var operation = start();
            _current.RunCompletions(operation);
            return operation;
        }
        finally
        {
            _current = outer;
            SynchronizationContext.SetSynchronizationContext(context);
        }
    }

    private void RunCompletions(Task operation)
    {
        _ = operation.ContinueWith(
            _ => _completions.Writer.Complete(),
            CancellationToken.None,
            TaskContinuationOptions.ExecuteSynchronously,
            TaskScheduler.Default
        );
        while (WaitForCompletion())
        {
            while (_completions.Reader.TryRead(out var complete))
                complete();
        }
    }
}
