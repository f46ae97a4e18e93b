// The failure detector of a session. It does no I/O, and the lock of the owning link protects it.
//
// A peer is unreachable if no round trip completes within UnreachableAfterUs. A round trip is an acknowledgement of a packet that
// was not acknowledged before. Merely receiving datagrams is not sufficient, because the link may have failed in one direction.
//
// A peer that is late with an acknowledgement becomes suspected sooner. Suspicion is a hint, and safety does not depend on it.
// The suspicion timeout adapts to recent response times, so that a busy peer is not mistaken for a failed peer.
// Both timeouts are stretched while this process or the peer is starved of CPU time, and both follow the delay of a long queue.
using Firecloud.Common.Timing;
using Firecloud.Transport.Congestion;

namespace Firecloud.Transport.Sessions;

/// <summary>Decides whether a peer is suspected or unreachable, based on the time since the last round trip.</summary>
/// <param name="settings">The session settings, which provide the timeouts.</param>
/// <param name="owner">
/// The link that owns the session. The link reports other signs of life and is notified when a suspicion starts or ends.
/// </param>
/// <param name="rtt">The round-trip time of the path.</param>
/// <param name="nowUs">The current time in microseconds.</param>
internal sealed class FailureDetector(SessionSettings settings, ISessionOwner owner, RttEstimator rtt, long nowUs)
{
    /// <summary>
    /// The number of unacknowledged probe packets after which a peer may be suspected. The second probe is sent over all paths,
    /// including relays, so a single lost packet or failed link does not cause a suspicion.
    /// </summary>
    private const int SuspectAfterFailedProbes = 2;

    /// <summary>The factor by which the longest recent response time is multiplied to obtain the suspicion timeout.</summary>
    private const int ResponseTimeFactor = 2;

    /// <summary>
    /// The normal upper limit of the suspicion timeout, as a multiple of <see cref="SessionSettings.SuspectAfterUs"/>. The limit
    /// prevents one slow response from delaying the detection of the next failure. The timeout can exceed the limit only after a
    /// false suspicion (Chandra and Toueg, 1996).
    /// </summary>
    private const int NormalTimeoutCapFactor = 2;

    /// <summary>
    /// The half-life, in microseconds, with which the suspicion timeout decays after a slow response has raised it.
    /// </summary>
    private const long TimeoutHalfLifeUs = 1_000_000;

    /// <summary>
    /// The half-life, in microseconds, with which the suspicion timeout decays after a false suspicion has raised it. The decay
    /// is slow so that the timeout still covers the peer's next GC pause, which occurs about every ten seconds under load.
    /// </summary>
    private const long FalseSuspicionHalfLifeUs = 20_000_000;

    /// <summary>
    /// The delay, in microseconds, before a postponed failure check is repeated. A check is postponed, for example, while the
    /// socket has unread datagrams.
    /// </summary>
    private const long RecheckDelayUs = 5_000;

    /// <summary>
    /// The maximum time since the session's last acknowledgement, in microseconds, during which link probes (heartbeats) count as
    /// proof of liveness. The limit is needed because a peer keeps sending link probes after it has closed the session.
    /// </summary>
    private const long LinkProbeValidityUs = 1_000_000;

    /// <summary>
    /// The time without a round trip, in microseconds, after which the peer's next messages count as delayed. Clients give up
    /// regardless of the failure detection timeouts, so this time is neither configurable nor stretched.
    /// </summary>
    private const long StallUs = 500_000;

    private const long Never = long.MaxValue / 2;

    private long _lastAckAtUs = nowUs;
    private long _awaitingAckSinceUs = Never; // The time since which an acknowledgement has been outstanding.
    private long _lastCheckAtUs = -Never;
    private long _suspicionTimeoutUs = settings.SuspectAfterUs;
    private long _timeoutUpdatedAtUs;
    private int _multiplier = 1;
    private bool _sawPortUnreachable;
    private bool _hasReportedStall;

    /// <summary>
    /// Gets whether the peer is reachable. The peer becomes unreachable if no round trip completes within
    /// <see cref="SessionSettings.UnreachableAfterUs"/>. The next round trip makes it reachable again.
    /// </summary>
    public bool Reachable { get; private set; } = true;

    /// <summary>
    /// Gets whether the peer is suspected because an acknowledgement is overdue by at least
    /// <see cref="SessionSettings.SuspectAfterUs"/>. The suspicion ends when the peer responds or becomes unreachable.
    /// </summary>
    public bool Suspected { get; private set; }

    /// <summary>Gets the time of the last completed round trip, in microseconds.</summary>
    public long LastRoundTripUs { get; private set; } = nowUs;

    /// <summary>
    /// Gets the time at which <see cref="DetectFailure"/> must be called next while the peer is reachable, in microseconds.
    /// </summary>
    public long DeadlineUs =>
        Math.Max(
            _lastCheckAtUs + RecheckDelayUs,
            Math.Min(SilentSinceUs + UnreachableAfterUs, Suspected ? Never : _awaitingAckSinceUs + SuspectAfterUs)
        );

    /// <summary>
    /// Gets or sets whether the unreachability timeout runs only while an acknowledgement is outstanding. This mode is for mostly
    /// idle sessions, which send few keep-alives, so a long silence is normal.
    /// </summary>
    public bool IsOnDemand { get; set; }

    private long SilentSinceUs => IsOnDemand ? Math.Max(LastRoundTripUs, _awaitingAckSinceUs) : LastRoundTripUs;

    private long UnreachableAfterUs => Math.Max(_multiplier * settings.UnreachableAfterUs, 2 * rtt.UpperBoundUs);

    private long SuspectAfterUs => Math.Max(_suspicionTimeoutUs, _multiplier * settings.SuspectAfterUs);

    /// <summary>Restarts the failure detection timeout after an idle period in which no response was expected.</summary>
    public void RestartTimeout(long nowUs)
    {
        if (Reachable)
            LastRoundTripUs = nowUs;
    }

    /// <summary>Extends the timeouts, so that a process pause or CPU starvation is not mistaken for a peer failure.</summary>
    /// <param name="pauseUs">The duration of a local process pause in microseconds, which is excluded from the timeouts.</param>
    /// <param name="multiplier">The new multiplier for the configured timeouts. See <see cref="LocalHealth"/>.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void AllowForLateness(long pauseUs, int multiplier, long nowUs)
    {
        _multiplier = multiplier;
        // Cap the result at the current time, because a round trip may already have been recorded after the pause.
        long Shift(long atUs) => Math.Max(atUs, Math.Min(atUs + pauseUs, nowUs));
        LastRoundTripUs = Shift(LastRoundTripUs);
        _lastAckAtUs = Shift(_lastAckAtUs);
        _awaitingAckSinceUs = Shift(_awaitingAckSinceUs);
    }

    /// <summary>Records that an ack-eliciting packet was sent.</summary>
    public void OnAckElicitingSent(long nowUs) => _awaitingAckSinceUs = Math.Min(_awaitingAckSinceUs, nowUs);

    /// <summary>Notifies the owner of a stall, once. Call this method before the messages of a packet are delivered.</summary>
    public void OnReceiving(long nowUs)
    {
        // Rare keep-alives are no stall.
        if (_hasReportedStall || nowUs - SilentSinceUs < Math.Max(StallUs, 3 * settings.KeepaliveUs))
            return;
        _hasReportedStall = true;
        owner.OnStall();
    }

    /// <summary>Records that the peer has confirmed a link probe, which is a heartbeat sent outside the session.</summary>
    /// <returns>
    /// True if the round trip counts as evidence of liveness. A link probe never clears a suspicion or makes an unreachable peer
    /// reachable.
    /// </returns>
    public bool OnLinkProbeConfirmed(long nowUs)
    {
        if (!Reachable || Suspected || nowUs - _lastAckAtUs > LinkProbeValidityUs)
            return false;
        LastRoundTripUs = nowUs;
        return true;
    }

    /// <summary>
    /// Suspects the peer immediately because its host reported the UDP port as unreachable. The report is only a hint, so the
    /// peer is not declared unreachable.
    /// </summary>
    public void OnPortUnreachable()
    {
        // Trust a port-unreachable error only once per session. If the peer responds after such an error, its process is still
        // running, and the errors come from a firewall.
        if (!Reachable || Suspected || _awaitingAckSinceUs == Never || _sawPortUnreachable)
            return;
        _sawPortUnreachable = true;
        Suspected = true;
        owner.OnSuspicion(true);
    }

    /// <summary>Records a completed round trip.</summary>
    /// <param name="hasUnackedPackets">True if other packets are still unacknowledged.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void OnRoundTrip(bool hasUnackedPackets, long nowUs)
    {
        if (Reachable)
            AdaptTimeout(nowUs);
        _lastAckAtUs = nowUs;
        LastRoundTripUs = nowUs;
        _hasReportedStall = false;
        _awaitingAckSinceUs = hasUnackedPackets ? nowUs : Never;
        if (Suspected)
        {
            Suspected = false;
            owner.OnSuspicion(false);
        }
        if (Reachable)
            return;
        Reachable = true;
        owner.OnReachability(true, TimeSpan.Zero);
    }

    /// <summary>Checks the timeouts of a reachable peer, and marks the peer as suspected or unreachable.</summary>
    /// <param name="failedProbes">The number of consecutive probes whose acknowledgement is overdue.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>True if the peer has just become unreachable. The caller then cleans up and notifies the session owner.</returns>
    public bool DetectFailure(int failedProbes, long nowUs)
    {
        if (nowUs < DeadlineUs)
            return false;
        var silentUs = nowUs - SilentSinceUs;
        var isUnreachable = silentUs >= UnreachableAfterUs;
        // Suspect the peer only after repeated failed probes. Postpone any state change while the socket has unread datagrams,
        // because they may contain the missing acknowledgement.
        var hasEvidence = isUnreachable || (failedProbes >= SuspectAfterFailedProbes && owner.CanSuspect(nowUs - SuspectAfterUs));
        if (!hasEvidence || !owner.CanDeclareUnreachable(silentUs))
        {
            _lastCheckAtUs = nowUs;
            return false;
        }
        if (isUnreachable)
        {
            Reachable = false;
            Suspected = false;
            return true;
        }
        Suspected = true;
        owner.OnSuspicion(true);
        return false;
    }

    private void AdaptTimeout(long nowUs)
    {
        var normalCapUs = NormalTimeoutCapFactor * settings.SuspectAfterUs;
        var maxUs = Suspected ? settings.UnreachableAfterUs : Math.Max(normalCapUs, _suspicionTimeoutUs);
        var neededUs = Math.Clamp(ResponseTimeFactor * Math.Max(0, nowUs - _awaitingAckSinceUs), settings.SuspectAfterUs, maxUs);
        if (neededUs >= _suspicionTimeoutUs)
        {
            _suspicionTimeoutUs = neededUs;
            _timeoutUpdatedAtUs = nowUs;
        }
        else if (nowUs - _timeoutUpdatedAtUs > (_suspicionTimeoutUs > normalCapUs ? FalseSuspicionHalfLifeUs : TimeoutHalfLifeUs))
        {
            _suspicionTimeoutUs = Math.Max(_suspicionTimeoutUs / 2, neededUs);
            _timeoutUpdatedAtUs = nowUs;
        }
    }
}

/// <summary>Schedules a keep-alive PING when the session has been idle.</summary>
/// <param name="intervalUs">The interval between keep-alives in microseconds.</param>
/// <param name="nowUs">The current time in microseconds.</param>
internal sealed class Keepalive(long intervalUs, long nowUs)
{
    private const int IdleFactor = 10;

    // If more than this many idle sessions share a keep-alive rate, each session's interval grows in proportion to their number.
    private const int FullRateSessions = 4;

    private long _lastUs = nowUs;

    /// <summary>Gets or sets whether keep-alives are sent at a tenth of the normal rate.</summary>
    public bool IsSlow { get; set; }

    /// <summary>
    /// Gets or sets the number of idle sessions that share a fixed total keep-alive rate, or 0 if this session has its own rate.
    /// </summary>
    public int GroupSize { get; set; }

    /// <summary>Gets whether the next packet must contain a PING frame.</summary>
    public bool IsDue { get; private set; }

    /// <summary>Gets the time at which <see cref="OnTimer"/> must be called, in microseconds.</summary>
    public long DeadlineUs => _lastUs + (IsSlow ? SlowIntervalUs : intervalUs);

    private long SlowIntervalUs => IdleFactor * intervalUs * Math.Max(GroupSize, FullRateSessions) / FullRateSessions;

    /// <summary>Makes a keep-alive due immediately.</summary>
    public void Trigger() => IsDue = true;

    public void OnTimer(long nowUs)
    {
        if (nowUs >= DeadlineUs)
        {
            IsDue = true;
            _lastUs = nowUs;
        }
    }

    /// <summary>Postpones the next keep-alive because other traffic has shown that the peer is alive.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="extraDelayUs">The delay to add to the normal keep-alive interval, in microseconds.</param>
    public void Postpone(long nowUs, long extraDelayUs) => _lastUs = nowUs + extraDelayUs;

    /// <summary>Records that a packet with a PING frame was built.</summary>
    public void OnAckElicitingSent(long nowUs)
    {
        IsDue = false;
        _lastUs = nowUs;
    }
}
