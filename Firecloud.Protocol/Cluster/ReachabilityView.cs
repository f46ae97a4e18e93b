// Tracks which members a node or client can reach. It combines the transport's link events with the members' heartbeat responses.
//
// The class performs no I/O and reads no clock. MembershipTracker and CellLinks supply its inputs.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cluster;

/// <summary>The reachability of the cluster's members as seen by one node or client.</summary>
/// <param name="memberCount">The number of member slots.</param>
/// <param name="self">The member index of the local node, or -1 for a client.</param>
/// <param name="timeoutMs">
/// The time without a response, in milliseconds, after which a member counts as unresponsive even though its link is up.
/// </param>
internal sealed class ReachabilityView(int memberCount, int self, int timeoutMs)
{
    private const long NoPendingRequest = long.MaxValue;

    // For each member, the send time of the oldest request that has no response yet.
    private readonly long[] _oldestPendingRequestMs = [.. Enumerable.Repeat(NoPendingRequest, memberCount)];
    private MemberSet _linksUp; // The members whose link is up.

    // The members whose link is known to be down. Until a link's state is known, it is neither up nor down.
    private MemberSet _linksDown;
    private MemberSet _responding;
    private MemberSet _suspected;
    private long? _nextTickMs;
    private int _multiplier = 1;

    /// <summary>Gets the members that respond, including the local node.</summary>
    public MemberSet Reachable => _responding.With(self);

    /// <summary>
    /// Gets the members that are slow to respond but have not been declared unreachable yet. Requests are routed to other members
    /// where possible, but the votes of suspected members still count as available.
    /// </summary>
    public MemberSet Suspected => _suspected & _responding;

    /// <summary>Gets or sets the members that responded in the previous epoch, until they respond or their link fails.</summary>
    public MemberSet Installing
    {
        get => field - _suspected - _linksDown;
        set;
    }

    /// <summary>Returns true if the member responds to requests.</summary>
    public bool IsReachable(int member) => Reachable.Contains(member);

    /// <summary>Records that the transport's link to a member is up (a new or resumed session) or down.</summary>
    /// <remarks>
    /// A member becomes reachable only when it responds. A working link is not enough, because Akka.Remote may not have connected
    /// over it yet.
    /// </remarks>
    public void SetLinkState(int member, bool isUp)
    {
        _suspected = _suspected.Without(member);
        // Requests from before the link changed state may never have been sent, so stop waiting for their responses.
        _oldestPendingRequestMs[member] = NoPendingRequest;
        (_linksUp, _linksDown) = isUp
            ? (_linksUp.With(member), _linksDown.Without(member))
            : (_linksUp.Without(member), _linksDown.With(member));
        _responding -= _linksDown;
    }

    /// <summary>Records whether the transport suspects a member because no round trip has completed recently.</summary>
    public void SetSuspected(int member, bool suspected) =>
        _suspected = suspected ? _suspected.With(member) : _suspected.Without(member);

    /// <summary>
    /// Records that a request was sent to a member, and starts the response timeout unless it is already running.
    /// </summary>
    public void OnRequestSent(int member, long nowMs) =>
        _oldestPendingRequestMs[member] = Math.Min(_oldestPendingRequestMs[member], nowMs);

    /// <summary>Restarts the response timeouts of the members whose requests may still be queued behind other data.</summary>
    public void OnCongested(MemberSet members, long nowMs)
    {
        foreach (var member in members)
        {
            if (_oldestPendingRequestMs[member] != NoPendingRequest)
                _oldestPendingRequestMs[member] = nowMs;
        }
    }

    /// <summary>Records a response from a member, which proves that the link works in both directions.</summary>
    /// <returns>
    /// False if the response was ignored because the link is down. The caller must send another request when the link is up
    /// again.
    /// </returns>
    public bool OnResponseReceived(int member)
    {
        if (_linksDown.Contains(member))
            return false;
        _oldestPendingRequestMs[member] = NoPendingRequest;
        _linksUp = _linksUp.With(member);
        _responding = _responding.With(member);
        Installing = Installing.Without(member);
        return true;
    }

    /// <summary>
    /// Records a run of the caller's periodic timer. The time by which the timer is late does not count towards the response
    /// timeout, because responses may be waiting in the caller's mailbox.
    /// </summary>
    /// <param name="nowMs">The current time in milliseconds.</param>
    /// <param name="intervalMs">The interval of the timer in milliseconds.</param>
    /// <param name="multiplier">The factor for the response timeout, which exceeds 1 while processes are starved of CPU.</param>
    public void OnTick(long nowMs, int intervalMs, int multiplier)
    {
        var lateMs = Math.Max(0, nowMs - (_nextTickMs ?? nowMs));
        _nextTickMs = nowMs + intervalMs;
        _multiplier = multiplier;
        foreach (ref var sentMs in _oldestPendingRequestMs.AsSpan())
        {
            if (sentMs != NoPendingRequest)
                sentMs = Math.Min(sentMs + lateMs, nowMs);
        }
    }

    /// <summary>
    /// Returns the members that do not respond although their link is up, which indicates a stale Akka association. The method
    /// marks these members as unreachable, and the caller must reset their sessions. A member is returned at most once per
    /// timeout.
    /// </summary>
    public MemberSet TakeUnresponsive(long nowMs)
    {
        var unresponsive = MemberSet.Empty;
        for (var member = 0; member < _oldestPendingRequestMs.Length; member++)
        {
            var isUnresponsive = _linksUp.Contains(member) && _oldestPendingRequestMs[member] <= nowMs - GetTimeoutMs(member);
            if (!isUnresponsive)
                continue;
            unresponsive = unresponsive.With(member);
            _oldestPendingRequestMs[member] = NoPendingRequest;
        }
        _responding -= unresponsive;
        return unresponsive;
    }

    // The two ends of a link use different timeouts, so that they do not both reset the session at the same moment.
    private long GetTimeoutMs(int member) => (long)_multiplier * (self > member ? timeoutMs + timeoutMs / 2 : timeoutMs);
}
