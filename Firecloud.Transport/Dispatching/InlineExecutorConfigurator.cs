using Akka.Configuration;
using Akka.Dispatch;

namespace Firecloud.Transport.Dispatching;

/// <summary>
/// Configures an executor that runs an actor on the thread that received the actor's message. If that thread does not support
/// inline work, the actor runs on the thread pool. With the dispatcher setting <c>receive-thread = off</c>, an actor runs inline
/// only on pool threads.
/// </summary>
/// <remarks>Akka instantiates this type by the name configured in akka.conf.</remarks>
internal sealed class InlineExecutorConfigurator(Config config, IDispatcherPrerequisites prerequisites)
    : ExecutorServiceConfigurator(config, prerequisites)
{
    /// <inheritdoc/>
    public override ExecutorService Produce(string id) => new InlineExecutor(id, Config.GetBoolean("receive-thread", true));

    private sealed class InlineExecutor(string id, bool usesReceiveThread) : ExecutorService(id)
    {
        public override void Execute(IRunnable run)
        {
            if (run is Mailbox { MessageQueue: BlockingActorQueue queue })
            {
                if (!InlineWorkQueue.IsInlineThread || !queue.IsNextNonBlocking || !InlineWorkQueue.TryAdd(run))
                    ThreadPool.UnsafeQueueUserWorkItem(run, preferLocal: false);
            }
            else if (!(usesReceiveThread ? InlineWorkQueue.TryAdd(run) : InlineWorkQueue.TryAddOnPool(run)))
                InlineWorkQueue.QueueOnPool(run);
        }

        public override void Shutdown() { }
    }
}
