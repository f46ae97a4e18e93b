// The lock of the owning link protects this class.
using Akka.Actor;
using Akka.Remote.Transport;
using Firecloud.Common.Dispatching;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Sessions;
using Firecloud.Transport.Settings;

namespace Firecloud.Transport.Links;

/// <summary>
/// Tracks pending requests to open an association with a peer, and completes each request with a handle or an error.
/// </summary>
/// <param name="node">The local node, which provides the timeouts and limits.</param>
/// <param name="peer">The remote peer.</param>
/// <param name="handles">The factory for association handles.</param>
internal sealed class PendingAssociations(UdpNode node, KnownPeer peer, AssociationHandles handles)
{
    private sealed class PendingAssociation(Address remote, long deadlineUs, Workers workers)
    {
        public Address Remote { get; } = remote;
        public long DeadlineUs { get; } = deadlineUs;
        public WorkerCompletion<AssociationHandle> Completion { get; } = new(workers);
        public Association? Association { get; set; }
    }

    private readonly List<PendingAssociation> _pending = [];
    private bool _isSessionEnding;

    public bool HasPending => _pending.Count > 0;

    /// <summary>
    /// Gets the time at which <see cref="OnTimer"/> must be called, in microseconds, or long.MaxValue if no timer is needed.
    /// </summary>
    public long DeadlineUs
    {
        get
        {
            var nextUs = long.MaxValue;
            foreach (var pending in _pending)
                nextUs = Math.Min(nextUs, pending.DeadlineUs);
            return nextUs;
        }
    }

    /// <summary>Adds a request to open an association.</summary>
    /// <param name="remote">The Akka address by which the caller refers to the peer.</param>
    /// <param name="session">The current session, or null if there is none.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>
    /// A task that completes with the association handle. The task faults if the association is not open in time.
    /// </returns>
    public Task<AssociationHandle> Add(Address remote, Session? session, long nowUs)
    {
        var pending = new PendingAssociation(remote, nowUs + UdpSettings.ConnectTimeoutUs, node.Workers);
        _pending.Add(pending);
        if (session is not null)
            Open(pending, session, nowUs);
        return pending.Completion.Task;
    }

    /// <summary>Opens an association in a new session for every pending request.</summary>
    public void OnSessionEstablished(Session session, long nowUs)
    {
        foreach (var pending in _pending.ToArray())
            Open(pending, session, nowUs);
    }

    /// <summary>
    /// Ends a session without failing the pending association requests. They are retried in the next session unless their
    /// deadline passes first.
    /// </summary>
    public void EndSession(Session session)
    {
        _isSessionEnding = true;
        session.End();
        _isSessionEnding = false;
    }

    /// <summary>Returns true if a request to open an association with the given address is pending.</summary>
    public bool IsPendingFor(Address? address) => _pending.Exists(pending => KnownPeer.MatchesAddress(address, pending.Remote));

    /// <summary>Fails the requests whose deadline has passed.</summary>
    public void OnTimer(long nowUs)
    {
        for (var i = _pending.Count - 1; i >= 0; i--)
        {
            var pending = _pending[i];
            if (nowUs < pending.DeadlineUs)
                continue;
            _pending.RemoveAt(i);
            node.Events.OnConnectTimeout(pending.Remote);
            // Fail the request before closing the association, because closing would report a rejection by the peer instead of a
            // timeout.
            Fail(pending, $"no response within {UdpSettings.ConnectTimeoutUs / 1_000} ms. {PeerEventPublisher.NoResponseRemedy}");
            if (pending.Association is { } timedOut)
                timedOut.Session.Close(timedOut, nowUs);
        }
    }

    /// <summary>Fails all pending requests with the given reason.</summary>
    public void FailAll(string reason)
    {
        foreach (var pending in _pending.ToArray())
        {
            _pending.Remove(pending);
            Fail(pending, reason);
        }
    }

    private void Open(PendingAssociation pending, Session session, long nowUs)
    {
        if (!KnownPeer.MatchesAddress(peer.Address, pending.Remote))
        {
            _pending.Remove(pending);
            Fail(
                pending,
                $"the peer advertises the address {peer.Address?.ToString() ?? "(invalid)"}, which differs from the requested address. "
                    + "Connect to the advertised address instead."
            );
            return;
        }
        var association = session.Open(nowUs);
        if (association is null)
        {
            _pending.Remove(pending);
            Fail(
                pending,
                $"the peer has reached its limit of {node.Settings.Session.MaxAssociations} associations. "
                    + "For a client, advanced.client-max-associations and the memory budget also apply."
            );
            return;
        }
        pending.Association = association;
        var handle = handles.Create(association, pending.Remote, nowUs);
        association.OpenCallback = accepted => OnOpened(pending, handle, accepted);
    }

    private void OnOpened(PendingAssociation pending, UdpAssociationHandle handle, bool accepted)
    {
        if (!accepted)
            handles.Untrack(handle);
        if (!accepted && _isSessionEnding)
        {
            pending.Association = null;
            return;
        }
        _pending.Remove(pending);
        if (!accepted)
            Fail(pending, "the peer rejected the association. The peer may be starting or may have too many associations.");
        else if (!pending.Completion.TrySetResult(handle))
            AssociationHandles.CloseWithoutListener(handle);
    }

    private void Fail(PendingAssociation pending, string reason) =>
        pending.Completion.TrySetException(
            new InvalidAssociationException($"Failed to associate with {pending.Remote} over UDP ({peer.Remote}): {reason}")
        );
}
