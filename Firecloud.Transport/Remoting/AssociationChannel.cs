// Thread safety: the caller of CloseScheduled must hold the lock of the peer link that owns this channel. Write, CountDropped and
// CloseLater may be called from any thread, whichever locks that thread holds.
using System.Collections.Concurrent;
using Akka.Remote.Transport;
using Firecloud.Common.Dispatching;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Sessions;

namespace Firecloud.Transport.Remoting;

/// <summary>
/// Connects association handles to the link that owns them. The handles use this class to write messages, close associations and
/// report rejected messages.
/// </summary>
/// <param name="budget">The memory budget that is charged for data queued for a client.</param>
/// <param name="pump">The send pump that transmits the queued messages.</param>
/// <param name="onRejected">The callback that counts a rejected message.</param>
internal sealed class AssociationChannel(LinkBudget budget, SendPump pump, Action<MessageError> onRejected)
{
    private readonly ConcurrentQueue<Association> _toClose = new();
    private long _dropped;

    /// <summary>Gets the number of outgoing messages that were deliberately dropped.</summary>
    public long Dropped => Interlocked.Read(ref _dropped);

    /// <summary>Queues a message on an association. See <see cref="AssociationHandle.Write"/>.</summary>
    /// <param name="association">An association of this link.</param>
    /// <param name="message">The message, which must not be modified afterwards.</param>
    /// <param name="isFrame">
    /// True if the message bypasses Akka.Remote. In that case, the calling thread sends the message itself unless another
    /// thread is already sending.
    /// </param>
    /// <param name="isHandshake">
    /// True for Akka's handshake, which is queued even if the peer is unreachable, because Akka does not repeat it.
    /// </param>
    /// <param name="isBackground">True to send the message at low priority, so that later messages can overtake it.</param>
    public bool Write(
        Association association,
        ReadOnlyMemory<byte> message,
        bool isFrame,
        bool isHandshake,
        bool isBackground = false
    )
    {
        if (association.Sender.IsClosed)
            return false;
        if (!association.Session.Reachable && !isHandshake)
            return CountDropped();
        var isPooled = isFrame && message.Length <= FrameEnvelope.MaxPooledBytes;
        var isQueued = association.Sender.TryWrite(message, isPooled, isBackground);
        // Drop the message if the client has exceeded its memory budget, because the session is about to be closed. Rejecting the
        // write would make Akka buffer the message.
        if (!isQueued && !budget.IsExceeded)
            return false;
        pump.Request(inline: isFrame);
        return isQueued || CountDropped();
    }

    /// <summary>Counts a message that is deliberately dropped.</summary>
    /// <returns>Always true, so that the caller treats the message as sent.</returns>
    public bool CountDropped()
    {
        Interlocked.Increment(ref _dropped);
        return true;
    }

    /// <summary>Schedules an association to be closed by the send pump.</summary>
    public void CloseLater(Association association)
    {
        _toClose.Enqueue(association);
        pump.Request(inline: false);
    }

    /// <summary>Counts a received message that the peer was not allowed to send.</summary>
    /// <param name="error">The reason why the message was dropped.</param>
    public void CountRejected(MessageError error) => onRejected(error);

    /// <summary>Closes the associations that were passed to <see cref="CloseLater"/>.</summary>
    public void CloseScheduled(long nowUs)
    {
        while (_toClose.TryDequeue(out var association))
            association.Session.Close(association, nowUs);
    }
}
