// Runs actors inline on the receive thread. At the end of each iteration of the receive loop, the actors process the messages
// received in that iteration, and their responses are sent together with the acknowledgements. No other thread is woken between a
// request and its response.
//
// Each queue belongs to one thread. An actor that receives a local message runs on a worker thread instead. That thread then
// has its own queue, so that the recipients of that actor's messages run on the same thread.
using System.Diagnostics;
using Akka.Actor;
using Akka.Dispatch;

namespace Firecloud.Common.Dispatching;

/// <summary>
/// A per-thread queue of actor work and deferred sends, which is drained at the end of a receive loop iteration.
/// </summary>
internal sealed class InlineWorkQueue
{
    /// <summary>
    /// The maximum time that the thread spends on inline work per iteration. The remaining work moves to the workers.
    /// </summary>
    public static readonly TimeSpan DefaultTimeLimit = TimeSpan.FromMilliseconds(1);

    [ThreadStatic]
    private static InlineWorkQueue? _current;

    [ThreadStatic]
    private static InlineWorkQueue? _workerQueue;

    private readonly Queue<IRunnable> _work = new();
    private readonly List<SendPump> _pumps = [];
    private bool _runsNested;

    /// <summary>
    /// Gets the maximum time that the thread spends on queued work per iteration, before the rest moves to the workers. Tests
    /// use this property to override <see cref="DefaultTimeLimit"/>.
    /// </summary>
    public TimeSpan TimeLimit { get; init; } = DefaultTimeLimit;

    /// <summary>Gets or sets the threads that take over the work that exceeds the time limit.</summary>
    public Workers Workers { get; set; } = Workers.Pool;

    /// <summary>Gets whether the calling thread runs actors inline, and so must not block.</summary>
    public static bool IsInlineThread => _current is not null;

    /// <summary>Binds this queue to the calling receive thread.</summary>
    public void BindToCurrentThread() => _current = this;

    /// <summary>Queues work to run at the end of the calling thread's current iteration.</summary>
    /// <returns>False if the calling thread has no inline work queue.</returns>
    public static bool TryAdd(IRunnable work)
    {
        if (_current is not { } queue)
            return false;
        if (queue._runsNested)
            work.Run();
        else
            queue._work.Enqueue(work);
        return true;
    }

    /// <summary>Runs the work that the calling thread's current work triggers immediately, instead of afterwards.</summary>
    public static void RunNested() => _current?._runsNested = true;

    /// <summary>
    /// Queues work to run on the calling worker thread after its current work, which avoids waking another thread.
    /// </summary>
    /// <returns>False if the calling thread is not a worker thread that runs inline work.</returns>
    public static bool TryAddOnWorker(IRunnable work) => _current == _workerQueue && TryAdd(work);

    /// <summary>Defers a send until the end of the current receive loop iteration.</summary>
    /// <returns>False if the calling thread is not a receive thread.</returns>
    public static bool TryDefer(SendPump pump)
    {
        // Only the receive thread defers sends, in order to combine them with acknowledgements. A worker sends immediately.
        if (_current is not { } queue || queue == _workerQueue)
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
            _runsNested = false;
            if (_work.Count > 0 && Stopwatch.GetElapsedTime(startTimestamp) > TimeLimit)
                MoveToWorkers();
        }
        for (var i = 0; i < _pumps.Count; i++)
            _pumps[i].RequestNow(inline: true);
        _pumps.Clear();
        MoveToWorkers(); // A send can end a session and thereby queue more actor work, which must not stay in this queue.
    }

    /// <summary>Runs work on the calling thread, followed by any inline work that it triggers.</summary>
    /// <param name="work">The work.</param>
    /// <param name="workers">The threads that take over the work that exceeds the time limit.</param>
    public static void RunOnWorker(IRunnable work, Workers workers)
    {
        var queue = Enter(workers);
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

    /// <summary>Sends a message. If the actor is idle and runs inline, the calling thread runs it as a worker.</summary>
    /// <param name="actor">The recipient.</param>
    /// <param name="message">The message.</param>
    /// <param name="workers">The threads that take over the work that exceeds the time limit.</param>
    public static void SendInline(IActorRef actor, object message, Workers workers)
    {
        var queue = IsInlineThread ? null : Enter(workers);
        try
        {
            actor.Tell(message, ActorRefs.NoSender);
            queue?.Run();
        }
        finally
        {
            if (queue is not null)
                _current = null;
        }
    }

    private static InlineWorkQueue Enter(Workers workers)
    {
        var queue = _workerQueue ??= new InlineWorkQueue();
        _current = queue;
        queue.Workers = workers;
        return queue;
    }

    private void MoveToWorkers()
    {
        while (_work.TryDequeue(out var work))
            Workers.Queue(work);
    }
}
