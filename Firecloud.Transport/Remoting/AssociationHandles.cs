// Write, CountDropped and CloseLater may be called from any thread while holding any lock. The lock of the owning link protects
// the remaining state.
using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Event;
using Akka.Remote.Transport;
using Firecloud.Transport.Handshakes;
using Firecloud.Transport.Links;
using Firecloud.Transport.Sessions;

namespace Firecloud.Transport.Remoting;

/// <summary>Creates the Akka association handles of a link, and queues the messages that Akka writes to them.</summary>
/// <param name="node">The local node, which provides the limits and permissions.</param>
/// <param name="peer">The remote peer.</param>
/// <param name="budget">The memory budget that is charged for data queued for a client.</param>
/// <param name="pump">The send pump that transmits the queued messages.</param>
internal sealed class AssociationHandles(UdpNode node, KnownPeer peer, LinkBudget budget, SendPump pump)
{
    private readonly ConcurrentQueue<Association> _toClose = new();
    private readonly List<UdpAssociationHandle> _unclaimed = [];
    private long _dropped;

    /// <summary>Gets the number of outgoing messages that were deliberately dropped.</summary>
    public long Dropped => Interlocked.Read(ref _dropped);

    /// <summary>Queues a message on an association. See <see cref="AssociationHandle.Write"/>.</summary>
    /// <param name="association">An association of this link.</param>
    /// <param name="message">The message, which must not be modified afterwards.</param>
    /// <param name="isFrame">
    /// True if <see cref="FrameEnvelope.Write"/> created the message. The calling thread then sends the message unless another
    /// thread is already sending.
    /// </param>
    public bool Write(Association association, ReadOnlyMemory<byte> message, bool isFrame)
    {
        if (association.Sender.IsClosed)
            return false;
        if (!association.Session.Reachable)
            return CountDropped();
        var isQueued = association.Sender.TryWrite(message, isPooled: isFrame && message.Length <= FrameEnvelope.MaxPooledBytes);
        // Akka would buffer a rejected message. If a client has exceeded its memory budget, drop the message instead, because its
        // session is about to be closed.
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
    public void CountRejected(MessageError error) =>
        node.Rejections.CountMessage($"{peer.Name} {MessageGuard.Describe(error, peer.IsClient)}");

    /// <summary>Closes the associations that were passed to <see cref="CloseLater"/>.</summary>
    public void CloseScheduled(long nowUs)
    {
        while (_toClose.TryDequeue(out var association))
            association.Session.Close(association, nowUs);
    }

    /// <summary>Creates the handle for a new association.</summary>
    public UdpAssociationHandle Create(Association association, Address remote, long nowUs)
    {
        var maxMessageBytes = node.Settings.MaximumFrameBytes + UdpSettings.FrameSlackBytes;
        var handle = new UdpAssociationHandle(
            node.LocalAddress,
            remote,
            this,
            association,
            maxMessageBytes,
            nowUs,
            node.FastPath,
            CreateGuard()
        );
        association.Sink = handle;
        _unclaimed.Add(handle);
        return handle;
    }

    /// <summary>Stops tracking a handle that will never be passed to Akka.</summary>
    public void Untrack(UdpAssociationHandle handle) => _unclaimed.Remove(handle);

    /// <summary>Closes the handles for which Akka has not registered a listener in time.</summary>
    public void CloseUnclaimed(long nowUs) => _unclaimed.RemoveAll(handle => handle.IsClaimed || CloseIfUnclaimed(handle, nowUs));

    /// <summary>Closes a handle for which Akka never registered a listener.</summary>
    public static void CloseWithoutListener(UdpAssociationHandle handle) =>
        handle.Disassociate("Akka did not register a listener for the association", NoLogger.Instance);

    private bool CloseIfUnclaimed(UdpAssociationHandle handle, long nowUs)
    {
        if (nowUs - handle.OpenedAtUs < node.Settings.UnclaimedAfterUs)
            return false;
        CloseWithoutListener(handle);
        return true;
    }

    private MessageGuard? CreateGuard()
    {
        var permissions = peer.IsClient ? node.Settings.ClientPermissions : node.Settings.MemberPermissions;
        return permissions.IsUnrestricted || peer.Address is null ? null : new MessageGuard(permissions, peer.Address);
    }
}
