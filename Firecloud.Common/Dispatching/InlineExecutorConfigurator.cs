using Akka.Configuration;
using Akka.Dispatch;

namespace Firecloud.Common.Dispatching;

/// <summary>
/// Configures an executor that runs an actor on the thread that received the actor's message. If that thread does not support
/// inline work, the actor runs on a worker thread. With the dispatcher setting <c>receive-thread = off</c>, an actor runs inline
/// only on worker threads.
/// </summary>
/// <remarks>Akka instantiates this type by the name configured in akka.conf.</remarks>
internal sealed class InlineExecutorConfigurator(Config config, IDispatcherPrerequisites prerequisites)
    : ExecutorServiceConfigurator(config, prerequisites)
{
    /// <inheritdoc/>
    public override ExecutorService Produce(string id) =>
        new InlineExecutor(id, Config.GetBoolean("receive-thread", true), Workers.Of(Prerequisites.Scheduler));

    private sealed class InlineExecutor(string id, bool usesReceiveThread, Workers workers) : ExecutorService(id)
    {
        public override void Execute(IRunnable run)
        {
            if (run is Mailbox { MessageQueue: BlockingActorQueue queue })
            {
                if (!InlineWorkQueue.IsInlineThread || !queue.IsNextNonBlocking || !InlineWorkQueue.TryAdd(run))
                    workers.Queue(run);
            }
            else if (!(usesReceiveThread ? InlineWorkQueue.TryAdd(run) : InlineWorkQueue.TryAddOnWorker(run)))
                workers.QueueChain(run);
        }

        public override void Shutdown() { }
    }
}
