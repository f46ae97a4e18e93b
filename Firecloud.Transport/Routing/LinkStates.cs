// Tracks the state of the directed links between members. The link from u to v is up if and only if v reports receiving from u.
// Links are never assumed to be symmetric. This code does no I/O and reads no clock.
//
// An idle member sends probes less often without announcing the change (see Router). The link timeout of a member therefore
// scales with the interval between its last two reports.
//
// A report expires unless it is refreshed. Reports of one process are ordered by sequence number. A report with a lower boot ID
// than the stored report is ignored until the stored report expires.
using Firecloud.Common.Timing;

namespace Firecloud.Transport.Routing;

/// <summary>The timing parameters of link probing and routing, in microseconds.</summary>
/// <param name="IntervalUs">The interval between link probes to the same member while the node is busy.</param>
/// <param name="LinkTimeoutUs">
/// The time without a datagram after which a link is considered down, at the normal probe interval.
/// </param>
/// <param name="HoldDownUs">The time for which a recovered link must stay up before it replaces a working route.</param>
internal sealed record RouteSettings(long IntervalUs, long LinkTimeoutUs, long HoldDownUs)
{
    /// <summary>Gets the maximum interval between link probes, which applies after a long idle period.</summary>
    public long MaxIntervalUs => 4 * IntervalUs;

    /// <summary>
    /// Gets the maximum time for all members to learn of a link failure. It allows for idle members, whose link timeout is four
    /// times longer.
    /// </summary>
    public long ConvergenceUs => 6 * LinkTimeoutUs;

    /// <summary>Gets the maximum jitter of the probe interval, which prevents members from probing in lockstep.</summary>
    public long JitterUs => IntervalUs / 8;
}

internal sealed class LinkStates
{
    private const long Down = long.MinValue;
    private const long Never = long.MinValue / 2;

    private readonly int _self;
    private readonly RouteSettings _settings;
    private readonly long[] _lastReceivedAtUs;
    private readonly LinkReport[] _reports;
    private readonly long[] _upSinceUs; // The time at which each link came up, indexed by from * Count + to.
    private readonly bool[] _wasUp;
    private readonly long[] _knownSinceUs;
    private readonly long[] _linkTimeoutUs; // The link timeout of each member, scaled to that member's probe interval.
    private readonly int[] _reportedMultipliers;

    public LinkStates(int self, int count, RouteSettings settings)
    {
        _self = self;
        Count = count;
        _settings = settings;
        _lastReceivedAtUs = new long[count];
        _reports = new LinkReport[count];
        _upSinceUs = new long[count * count];
        _wasUp = new bool[count * count];
        _knownSinceUs = new long[count];
        _linkTimeoutUs = new long[count];
        _reportedMultipliers = new int[count];
        Array.Fill(_reportedMultipliers, 1);
        Array.Fill(_linkTimeoutUs, settings.LinkTimeoutUs);
        Array.Fill(_lastReceivedAtUs, Never);
        Array.Fill(_knownSinceUs, Never);
        Array.Fill(_upSinceUs, Down);
        Array.Fill(_reports, new LinkReport(0, -1, 0, Never));
    }

    public int Count { get; }

    /// <summary>Gets a bit mask of the members from which this node receives datagrams directly.</summary>
    public uint InboundLinks { get; private set; }

    /// <summary>Gets or sets this node's timeout multiplier. See <see cref="LocalHealth"/>.</summary>
    public int LocalMultiplier { get; set; } = 1;

    /// <summary>
    /// Returns the timeout multiplier that a member last reported, or 1 if the ID is not a member's. This method is thread-safe.
    /// </summary>
    public int GetReportedMultiplier(int member) => (uint)member < Count ? Volatile.Read(ref _reportedMultipliers[member]) : 1;

    /// <summary>Returns the highest timeout multiplier in any unexpired report.</summary>
    public int GetHighestMultiplier()
    {
        var highest = 1;
        for (var member = 0; member < Count; member++)
        {
            if (HasReport(member))
                highest = Math.Max(highest, _reportedMultipliers[member]);
        }
        return highest;
    }

    public bool IsUp(int from, int to) => _upSinceUs[(from * Count) + to] != Down;

    /// <summary>
    /// Returns true if a link between two other members is down. Members without a current link-state report are ignored.
    /// </summary>
    public bool HasFailedLink()
    {
        for (var from = 0; from < Count; from++)
        {
            for (var to = 0; to < Count; to++)
            {
                if (from != to && HasReport(from) && HasReport(to) && !IsUp(from, to))
                    return true;
            }
        }
        return false;
    }

    /// <summary>
    /// Returns true if a link has never failed, or has stayed up for <see cref="RouteSettings.HoldDownUs"/> since it recovered.
    /// </summary>
    public bool IsStable(int from, int to, long nowUs) =>
        IsUp(from, to) && nowUs - _upSinceUs[(from * Count) + to] >= _settings.HoldDownUs;

    /// <summary>Returns true if this node has an unexpired link-state report from a member.</summary>
    public bool HasReport(int member) => _knownSinceUs[member] != Never;

    /// <summary>
    /// Returns the time, in microseconds, since which this node has continuously had a valid report from a member.
    /// </summary>
    public long KnownSinceUs(int member) => _knownSinceUs[member];

    public LinkReport GetReport(int member) => _reports[member];

    /// <summary>Records that a non-duplicate datagram arrived directly from a member. This method is thread-safe.</summary>
    public void OnReceivedFrom(int member, long nowUs) => Volatile.Write(ref _lastReceivedAtUs[member], nowUs);

    /// <summary>
    /// Returns true if a datagram arrived directly from a member after the given time in microseconds. This method is
    /// thread-safe.
    /// </summary>
    public bool HasReceivedSince(int member, long sinceUs) => Volatile.Read(ref _lastReceivedAtUs[member]) > sinceUs;

    /// <summary>
    /// Shifts all timestamps by the duration of a local process pause, so that the pause does not cause link timeouts.
    /// </summary>
    public void CompensateForPause(long pauseUs, long nowUs)
    {
        // Cap the result at the current time, because a datagram may already have been recorded after the pause.
        long Shift(long atUs) => atUs == Never ? Never : Math.Max(atUs, Math.Min(atUs + pauseUs, nowUs));
        for (var member = 0; member < Count; member++)
        {
            _lastReceivedAtUs[member] = Shift(_lastReceivedAtUs[member]);
            _reports[member] = _reports[member] with { CreatedAtUs = Shift(_reports[member].CreatedAtUs) };
        }
    }

    /// <summary>Stores a member's report if it is newer than the current report.</summary>
    /// <returns>True if the report was stored.</returns>
    public bool TryUpdate(int member, in LinkReport report, long nowUs)
    {
        var current = _reports[member];
        if (member == _self || nowUs - report.CreatedAtUs >= ExpiryUs(member))
            return false;
        var sameBoot = report.BootId == current.BootId;
        if (sameBoot ? report.Sequence <= current.Sequence : report.BootId < current.BootId && HasReport(member))
            return false;
        if (!sameBoot)
        {
            // The member has restarted, so treat its inbound links as new. A new link is used immediately, whereas a recovered
            // link must first stay up for a while.
            for (var from = 0; from < Count; from++)
                _wasUp[(from * Count) + member] = false;
        }
        if (!sameBoot || !HasReport(member))
            _knownSinceUs[member] = nowUs;
        // Lower the link timeout by at most 25 % per report. After a local process pause, queued reports are read in a burst,
        // which makes the member's probe interval appear too short.
        _linkTimeoutUs[member] = sameBoot
            ? Math.Max(
                GetLinkTimeoutUs((report.CreatedAtUs - current.CreatedAtUs) / (report.Sequence - current.Sequence)),
                _linkTimeoutUs[member] * 3 / 4
            )
            : _settings.LinkTimeoutUs;
        _reports[member] = report;
        Volatile.Write(ref _reportedMultipliers[member], report.Multiplier);
        return true;
    }

    /// <summary>Applies timeouts and report expiry, and recomputes the state of all links.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="hasUnreadDatagrams">
    /// True if the socket has unread datagrams, which may come from a member that is about to time out.
    /// </param>
    /// <returns>True if the state of any link changed.</returns>
    public bool Refresh(long nowUs, bool hasUnreadDatagrams)
    {
        for (var member = 0; member < Count; member++)
        {
            // Double the timeout of a working link while the socket has unread datagrams, because one of them may come from this
            // member.
            if (GetSilenceUs(member, nowUs) >= (hasUnreadDatagrams ? 2 : 1) * TimeoutUs(member))
                InboundLinks &= ~(1u << member);
            if (nowUs - _reports[member].CreatedAtUs >= ExpiryUs(member))
                _knownSinceUs[member] = Never;
        }
        return RefreshWithoutTimeouts(nowUs);
    }

    /// <summary>Recomputes the state of all links from the datagrams and reports that have arrived.</summary>
    /// <returns>True if the state of any link changed.</returns>
    public bool RefreshWithoutTimeouts(long nowUs)
    {
        for (var member = 0; member < Count; member++)
        {
            // Use the link timeout without the overload multiplier. Otherwise, raising the multiplier could mark a link as up
            // again after it has timed out.
            if (member != _self && GetSilenceUs(member, nowUs) < _linkTimeoutUs[member])
                InboundLinks |= 1u << member;
        }
        var changed = Apply(_self, InboundLinks, nowUs);
        for (var member = 0; member < Count; member++)
        {
            if (member != _self)
                changed |= Apply(member, HasReport(member) ? _reports[member].InboundLinks : 0, nowUs);
        }
        return changed;
    }

    /// <summary>Returns the next time at which a link times out or a link-state report expires, in microseconds.</summary>
    public long NextExpiryUs()
    {
        var nextUs = long.MaxValue;
        for (var member = 0; member < Count; member++)
        {
            var isUp = (InboundLinks >> member & 1) != 0;
            if (isUp)
                nextUs = Math.Min(nextUs, Volatile.Read(ref _lastReceivedAtUs[member]) + TimeoutUs(member));
            if (HasReport(member))
                nextUs = Math.Min(nextUs, _reports[member].CreatedAtUs + ExpiryUs(member));
        }
        return nextUs;
    }

    // A link-state report stays valid for twice the link timeout, because it may travel two hops, and packet loss can delay it
    // on each hop.
    private long ExpiryUs(int member) => 2 * TimeoutUs(member);

    private long TimeoutUs(int member) =>
        Math.Max(_linkTimeoutUs[member], _settings.LinkTimeoutUs * Math.Max(LocalMultiplier, _reportedMultipliers[member]));

    private long GetSilenceUs(int member, long nowUs) => nowUs - Volatile.Read(ref _lastReceivedAtUs[member]);

    // Scales the link timeout so that the same number of probes may be lost at any probe interval.
    private long GetLinkTimeoutUs(long intervalUs)
    {
        // An idle member lengthens its probe interval by 25 % with each probe, so expect the next interval to be that much
        // longer.
        var isSlowing = intervalUs > _settings.IntervalUs + (2 * _settings.JitterUs);
        var expectedIntervalUs = isSlowing ? Math.Min(intervalUs * 5 / 4, _settings.MaxIntervalUs) : _settings.IntervalUs;
        return _settings.LinkTimeoutUs * expectedIntervalUs / _settings.IntervalUs;
    }

    private bool Apply(int to, uint inboundLinks, long nowUs)
    {
        var changed = false;
        for (var from = 0; from < Count; from++)
        {
            var index = (from * Count) + to;
            var up = from != to && (inboundLinks >> from & 1) != 0;
            if (up == (_upSinceUs[index] != Down))
                continue;
            changed = true;
            _upSinceUs[index] =
                !up ? Down
                : _wasUp[index] ? nowUs
                : nowUs - _settings.HoldDownUs;
            _wasUp[index] |= up;
        }
        return changed;
    }
}
