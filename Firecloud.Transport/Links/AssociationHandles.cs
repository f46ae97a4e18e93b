// AssociationHandles is not thread-safe. Its state is protected by the lock of the PeerLink that owns the instance.
using Akka.Actor;
using Akka.Event;
using Akka.Remote.Transport;
using Firecloud.Common.Dispatching;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Sessions;

namespace Firecloud.Transport.Links;

/// <summary>
/// Creates the Akka association handles of a link. A handle is closed if Akka does not register a listener for it in time.
/// </summary>
/// <param name="node">The local node, which provides the limits and permissions.</param>
/// <param name="peer">The remote peer.</param>
/// <param name="budget">The memory budget that is charged for data queued for a client.</param>
/// <param name="pump">The send pump that transmits the queued messages.</param>
internal sealed class AssociationHandles(UdpNode node, KnownPeer peer, LinkBudget budget, SendPump pump)
{
    private readonly List<UdpAssociationHandle> _unclaimed = [];

    /// <summary>
    /// Gets the state that all association handles for this peer share, such as the memory budget and the send pump.
    /// </summary>
    public AssociationChannel Channel { get; } = new(budget, pump, peer.OnMessageRejected);

    // Shutdown makes Akka discard its endpoint, which must not outlive the peer's process. Unknown keeps the endpoint and its
    // unacknowledged system messages. See docs/internals/transport.md, "An endpoint ends with its session".
    private DisassociateInfo CloseReason =>
        node.Settings.MemberPermissions.AllowsSystemMessages ? DisassociateInfo.Unknown : DisassociateInfo.Shutdown;

    /// <summary>Creates the handle for a new association.</summary>
    public UdpAssociationHandle Create(Association association, Address remote, long nowUs)
    {
        var handle = new UdpAssociationHandle(
            node.LocalAddress,
            remote,
            Channel,
            association,
            node.Settings.Session.MaxMessageBytes,
            CloseReason,
            nowUs,
            node.FastPath,
            CreateGuard(),
            peer.CreateTranslation(),
            peer.IsClient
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
