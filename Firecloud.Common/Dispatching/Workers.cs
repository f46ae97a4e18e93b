using Akka.Actor;
using Akka.Dispatch;

namespace Firecloud.Common.Dispatching;

/// <summary>
/// The threads that run the timers, the sends and the inline actors of one actor system, apart from its receive thread. This base
/// class uses the .NET thread pool.
/// </summary>
internal class Workers
{
    protected Workers() { }

    /// <summary>Gets the instance that uses the .NET thread pool.</summary>
    public static Workers Pool { get; } = new();

    /// <summary>Gets the system clock, with timers whose callbacks run on these threads.</summary>
    public virtual TimeProvider Timers => TimeProvider.System;

    /// <summary>Returns the threads of the actor system to which a scheduler belongs.</summary>
    public static Workers Of(IScheduler scheduler) => (scheduler as IWorkerSource)?.Workers ?? Pool;

    /// <summary>Queues work.</summary>
    public virtual void Queue(IRunnable work) => ThreadPool.UnsafeQueueUserWorkItem(work, preferLocal: false);

    /// <summary>Queues work. Any further work that it triggers runs inline on the same thread.</summary>
    public virtual void QueueChain(IRunnable work) =>
        ThreadPool.UnsafeQueueUserWorkItem(static work => InlineWorkQueue.RunOnWorker(work, Pool), work, preferLocal: false);
}

/// <summary>A scheduler that selects the <see cref="Dispatching.Workers"/> of its actor system.</summary>
internal interface IWorkerSource
{
    Workers Workers { get; }
}
