using Akka.Configuration;
using Akka.Dispatch;

namespace Firecloud.Transport.Lanes;

/// <summary>Runs actors on the thread that received something for them, else on the thread pool.</summary>
/// <remarks>Akka makes it by its name in akka.conf.</remarks>
public sealed class LaneExecutorConfigurator(Config config, IDispatcherPrerequisites prerequisites)
    : ExecutorServiceConfigurator(config, prerequisites)
{
    /// <inheritdoc/>
    public override ExecutorService Produce(string id) => new LaneExecutor(id);

    private sealed class LaneExecutor(string id) : ExecutorService(id)
    {
        public override void Execute(IRunnable run)
        {
            if (run is Mailbox { MessageQueue: BlockingActorQueue queue })
            {
                if (!ReceiveLane.IsHere || !queue.IsNextQuick || !ReceiveLane.TryAdd(run))
                    ThreadPool.UnsafeQueueUserWorkItem(run, preferLocal: false);
            }
            else if (!ReceiveLane.TryAdd(run))
                ReceiveLane.BeginOnPool(run);
        }

        public override void Shutdown() { }
    }
}
