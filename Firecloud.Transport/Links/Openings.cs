// The lock of the owning link protects this class.
using Akka.Actor;
using Akka.Remote.Transport;
using Firecloud.Transport.Handshakes;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Sessions;

namespace Firecloud.Transport.Links;

/// <summary>
/// Tracks pending requests to open an association with a peer, and completes each request with a handle or an error.
/// </summary>
/// <param name="node">The local node, which provides the timeouts and limits.</param>
/// <param name="peer">The remote peer.</param>
/// <param name="handles">The factory for association handles.</param>
internal sealed class Openings(UdpNode node, KnownPeer peer, AssociationHandles handles)
{
    private sealed class Opening(Address remote, long deadlineUs)
    {
        public Address Remote { get; } = remote;
        public long DeadlineUs { get; } = deadlineUs;
        public TaskCompletionSource<AssociationHandle> Done { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
        public Association? Association { get; set; }
    }

    private readonly List<Opening> _all = [];
    private bool _isSessionEnding;

    public bool Any => _all.Count > 0;

    /// <summary>
    /// Gets the time at which <see cref="OnTimer"/> must be called, in microseconds, or long.MaxValue if no timer is needed.
    /// </summary>
    public long DeadlineUs
    {
        get
        {
            var nextUs = long.MaxValue;
            foreach (var opening in _all)
                nextUs = Math.Min(nextUs, opening.DeadlineUs);
            return nextUs;
        }
    }

    /// <summary>Adds a request to open an association.</summary>
    /// <param name="remote">The Akka address by which the caller refers to the peer.</param>
    /// <param name="session">The current session, or null if there is none.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>A task that completes with the association handle, or faults no later than connect-timeout.</returns>
    public Task<AssociationHandle> Add(Address remote, Session? session, long nowUs)
    {
        var opening = new Opening(remote, nowUs + node.Settings.ConnectTimeoutUs);
        _all.Add(opening);
        if (session is not null)
            Open(opening, session, nowUs);
        return opening.Done.Task;
    }

    /// <summary>Opens an association in a new session for every pending request.</summary>
    public void OnSession(Session session, long nowUs)
    {
        foreach (var opening in _all.ToArray())
            Open(opening, session, nowUs);
    }

    /// <summary>
    /// Ends a session. Requests that were pending in that session wait for the next session until their deadline.
    /// </summary>
    public void End(Session session)
    {
        _isSessionEnding = true;
        session.End();
        _isSessionEnding = false;
    }

    /// <summary>Returns true if a pending request is for the given address.</summary>
    public bool AskFor(Address? address) => _all.Exists(opening => KnownPeer.IsCalled(address, opening.Remote));

    /// <summary>Fails the requests whose deadline has passed.</summary>
    public void OnTimer(long nowUs)
    {
        for (var i = _all.Count - 1; i >= 0; i--)
        {
            var opening = _all[i];
            if (nowUs < opening.DeadlineUs)
                continue;
            _all.RemoveAt(i);
            // Fail the request before closing the association, because closing would report a rejection by the peer instead of a
            // timeout.
            Fault(
                opening,
                $"no response within {node.Settings.ConnectTimeoutUs / 1_000} ms. Check that the peer is running, that its UDP port is reachable, "
                    + "and that it uses the same secret."
            );
            if (opening.Association is { } late)
                late.Session.Close(late, nowUs);
        }
    }

    /// <summary>Fails all pending requests with the given reason.</summary>
    public void FaultAll(string reason)
    {
        foreach (var opening in _all.ToArray())
        {
            _all.Remove(opening);
            Fault(opening, reason);
        }
    }

    private void Open(Opening opening, Session session, long nowUs)
    {
        if (!KnownPeer.IsCalled(peer.Address, opening.Remote))
        {
            _all.Remove(opening);
            Fault(opening, $"the peer advertises the address {peer.Address?.ToString() ?? "(invalid)"}; use exactly that address");
            return;
        }
        var association = session.Open(nowUs);
        if (association is null)
        {
            _all.Remove(opening);
            Fault(opening, $"the limit of {node.Settings.MaxAssociations} associations per peer is reached (max-associations)");
            return;
        }
        opening.Association = association;
        var handle = handles.New(association, opening.Remote, nowUs);
        association.Opened = accepted => OnOpened(opening, handle, accepted);
    }

    private void OnOpened(Opening opening, UdpAssociationHandle handle, bool accepted)
    {
        if (!accepted)
            handles.Forget(handle);
        if (!accepted && _isSessionEnding)
        {
            opening.Association = null;
            return;
        }
        _all.Remove(opening);
        if (!accepted)
            Fault(opening, "the peer rejected the association");
        else if (!opening.Done.TrySetResult(handle))
            AssociationHandles.CloseUnheard(handle);
    }

    private void Fault(Opening opening, string reason) =>
        opening.Done.TrySetException(
            new InvalidAssociationException($"Failed to associate with {opening.Remote} over UDP ({peer.Remote}): {reason}")
        );
}
