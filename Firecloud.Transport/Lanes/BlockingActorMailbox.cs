// BlockingActorMailbox.cs - for an actor of the lane that may wait for a disk. The lane hands it only the messages that it has
// called quick; at the first other one the actor moves to the thread pool. Their order stays as it is.
using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Configuration;
using Akka.Dispatch;
using Akka.Dispatch.MessageQueues;

namespace Firecloud.Transport.Lanes;

/// <summary>Keeps what may block away from the thread that receives.</summary>
/// <remarks>Akka makes it by its name in akka.conf.</remarks>
internal sealed class BlockingActorMailbox(Settings settings, Config config)
    : MailboxType(settings, config),
        IProducesMessageQueue<BlockingActorQueue>
{
    /// <summary>Akka's name of it.</summary>
    public const string Id = "akka.actor.firecloud-blocking-mailbox";

    /// <summary>Says which messages an actor handles without waiting; none until then. Other mailboxes ignore it.</summary>
    /// <param name="actor">The actor's own context.</param>
    /// <param name="isQuick">Called on any thread; must not throw.</param>
    public static void SetQuick(IActorContext actor, Predicate<object> isQuick)
    {
        if (((ActorCell)actor).Mailbox?.MessageQueue is BlockingActorQueue queue)
            queue.IsQuick = isQuick;
    }

    public override IMessageQueue Create(IActorRef owner, ActorSystem system) => new BlockingActorQueue();
}

/// <summary>Looks empty to a lane while its next message is not quick; Akka then schedules the actor again.</summary>
internal sealed class BlockingActorQueue : IMessageQueue, IUnboundedMessageQueueSemantics
{
    private readonly ConcurrentQueue<Envelope> _queue = new();

    // Taken out to be looked at, by who has scheduled or runs the actor. After a TryPeek the queue would keep all its messages
    // from the garbage collector, and grow.
    private Envelope _next;
    private volatile bool _hasNext;

    public Predicate<object> IsQuick { get; set; } = _ => false;

    public bool IsNextQuick => TryTakeNext() && IsQuick(_next.Message);

    public bool HasMessages => _hasNext || !_queue.IsEmpty;

    public int Count => _queue.Count + (_hasNext ? 1 : 0);

    public void Enqueue(IActorRef receiver, Envelope envelope) => _queue.Enqueue(envelope);

    public bool TryDequeue(out Envelope envelope)
    {
        envelope = default;
        if (!(ReceiveLane.IsHere ? IsNextQuick : TryTakeNext()))
            return false;
        (envelope, _next, _hasNext) = (_next, default, false);
        return true;
    }

    public void CleanUp(IActorRef owner, IMessageQueue deadletters)
    {
        for (; TryTakeNext(); _hasNext = false)
            deadletters.Enqueue(owner, _next);
    }

    private bool TryTakeNext() => _hasNext = _hasNext || _queue.TryDequeue(out _next);
}
