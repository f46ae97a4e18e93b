// A mailbox for actors that run inline on the receive thread but may block on disk I/O. The actor declares which messages are
// non-blocking, and only those are handled inline. When the next message may block, the actor moves to the thread pool. Message
// order is preserved.
using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Configuration;
using Akka.Dispatch;
using Akka.Dispatch.MessageQueues;

namespace Firecloud.Common.Dispatching;

/// <summary>A mailbox type that keeps potentially blocking messages off the receive thread.</summary>
/// <remarks>Akka instantiates this type by the name configured in akka.conf.</remarks>
internal sealed class BlockingActorMailbox(Akka.Actor.Settings settings, Config config)
    : MailboxType(settings, config),
        IProducesMessageQueue<BlockingActorQueue>
{
    /// <summary>The ID of this mailbox type in the Akka configuration.</summary>
    public const string Id = "akka.actor.firecloud-blocking-mailbox";

    /// <summary>
    /// Sets the predicates that classify an actor's messages. They may be called on any thread and must not throw. The call has
    /// no effect if the actor uses another mailbox type.
    /// </summary>
    /// <param name="actor">The context of the calling actor.</param>
    /// <param name="isNonBlocking">Returns true for a message that does not block. By default, every message blocks.</param>
    /// <param name="mustDrop">Returns true for an arriving message that must not be queued.</param>
    public static void SetFilters(IActorContext actor, Predicate<object> isNonBlocking, Predicate<object> mustDrop)
    {
        if (((ActorCell)actor).Mailbox?.MessageQueue is not BlockingActorQueue queue)
            return;
        queue.IsNonBlocking = isNonBlocking;
        queue.MustDrop = mustDrop;
    }

    public override IMessageQueue Create(IActorRef owner, ActorSystem system) => new BlockingActorQueue();
}

/// <summary>
/// A message queue that keeps blocking messages off threads that run actors inline. If the next message may block, the queue
/// appears empty to such a thread, and Akka reschedules the actor on the thread pool.
/// </summary>
internal sealed class BlockingActorQueue : IMessageQueue, IUnboundedMessageQueueSemantics
{
    private readonly ConcurrentQueue<Envelope> _queue = new();

    // The next message, dequeued early so that it can be inspected. ConcurrentQueue.TryPeek is not used, because it makes the
    // queue grow and retain references to dequeued messages.
    private Envelope _next;
    private volatile bool _hasNext;

    public Predicate<object> IsNonBlocking { get; set; } = _ => false;

    public Predicate<object> MustDrop { get; set; } = _ => false;

    public bool IsNextNonBlocking => TryTakeNext() && IsNonBlocking(_next.Message);

    public bool HasMessages => _hasNext || !_queue.IsEmpty;

    public int Count => _queue.Count + (_hasNext ? 1 : 0);

    public void Enqueue(IActorRef receiver, Envelope envelope)
    {
        if (!MustDrop(envelope.Message))
            _queue.Enqueue(envelope);
    }

    public bool TryDequeue(out Envelope envelope)
    {
        envelope = default;
        if (!(InlineWorkQueue.IsInlineThread ? IsNextNonBlocking : TryTakeNext()))
            return false;
        envelope = _next;
        _next = default;
        _hasNext = false;
        return true;
    }

    public void CleanUp(IActorRef owner, IMessageQueue deadletters)
    {
        for (; TryTakeNext(); _hasNext = false)
            deadletters.Enqueue(owner, _next);
    }

    private bool TryTakeNext() => _hasNext = _hasNext || _queue.TryDequeue(out _next);
}
