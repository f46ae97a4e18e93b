// Runs actors inline on the receive thread. At the end of each iteration of the receive loop, the actors process the messages
// received in that iteration, and their responses are sent together with the acknowledgements. No other thread is woken between a
// request and its response.
//
// Each queue belongs to one thread. An actor that receives a local message runs on the thread pool instead. The pool thread then
// has its own queue, so that the recipients of that actor's messages run on the same thread.
using System.Diagnostics;
using Akka.Dispatch;

namespace Firecloud.Transport.Dispatching;

/// <summary>
/// A per-thread queue of actor work and deferred sends, which is drained at the end of a receive loop iteration.
/// </summary>
internal sealed class InlineWorkQueue
{
    /// <summary>
    /// The maximum time that the thread spends on inline work per iteration. The remaining work moves to the thread pool.
    /// </summary>
    public static readonly TimeSpan DefaultTimeLimit = TimeSpan.FromMilliseconds(1);

    [ThreadStatic]
    private static InlineWorkQueue? _current;

    [ThreadStatic]
    private static InlineWorkQueue? _poolThreadQueue;

    private readonly Queue<IRunnable> _work = new();
    private readonly List<SendPump> _pumps = [];

    /// <summary>
    /// Gets the maximum time that the thread spends on queued work per iteration, before the rest moves to the thread pool. Tests
    /// use this property to override <see cref="DefaultTimeLimit"/>.
    /// </summary>
    public TimeSpan TimeLimit { get; init; } = DefaultTimeLimit;

    /// <summary>Gets whether the calling thread runs actors inline, bypassing the thread pool, and so must not block.</summary>
    public static bool IsInlineThread => _current is not null;

    /// <summary>Binds this queue to the calling receive thread.</summary>
    public void BindToCurrentThread() => _current = this;

    /// <summary>Queues work to run at the end of the calling thread's current iteration.</summary>
    /// <returns>False if the calling thread has no inline work queue.</returns>
    public static bool TryAdd(IRunnable work)
    {
        if (_current is not { } queue)
            return false;
        queue._work.Enqueue(work);
        return true;
    }

    /// <summary>
    /// Queues work to run on the calling pool thread after its current work, which avoids waking another thread.
    /// </summary>
    /// <returns>False if the calling thread is not a pool thread that runs inline work.</returns>
    public static bool TryAddOnPool(IRunnable work) => _current == _poolThreadQueue && TryAdd(work);

    /// <summary>Queues work on the thread pool. Any further work that it triggers runs inline on the same pool thread.</summary>
    public static void QueueOnPool(IRunnable work) => ThreadPool.UnsafeQueueUserWorkItem(RunOnPool, work, preferLocal: false);

    /// <summary>Defers a send until the end of the current receive loop iteration.</summary>
    /// <returns>False if the calling thread is not a receive thread.</returns>
    public static bool TryDefer(SendPump pump)
    {
        // Only the receive thread defers sends, in order to combine them with acknowledgements. A pool thread sends immediately.
        if (_current is not { } queue || queue == _poolThreadQueue)
            return false;
        if (!queue._pumps.Contains(pump))
            queue._pumps.Add(pump);
        return true;
    }

    /// <summary>Runs the queued work and then the deferred sends.</summary>
    public void Run()
    {
        var startTimestamp = _work.Count == 0 ? 0 : Stopwatch.GetTimestamp();
        while (_work.TryDequeue(out var work))
        {
            work.Run();
            if (_work.Count > 0 && Stopwatch.GetElapsedTime(startTimestamp) > TimeLimit)
                MoveToThreadPool();
        }
        for (var i = 0; i < _pumps.Count; i++)
            _pumps[i].RequestNow(inline: true);
        _pumps.Clear();
        MoveToThreadPool(); // A send can end a session and thereby queue more actor work, which must not stay in this queue.
    }

    /// <summary>Runs work on the calling pool thread, followed by any inline work that it triggers.</summary>
    public static void RunOnPool(IRunnable work)
    {
        var queue = _current = _poolThreadQueue ??= new InlineWorkQueue();
        try
        {
            queue._work.Enqueue(work);
            queue.Run();
        }
        finally
        {
            _current = null;
        }
    }

    private void MoveToThreadPool()
    {
        while (_work.TryDequeue(out var work))
            ThreadPool.UnsafeQueueUserWorkItem(work, preferLocal: false);
    }
}
