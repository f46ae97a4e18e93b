// Tracks the state of the directed links between members. The link from u to v is up if and only if v reports receiving from u.
// Links are never assumed to be symmetric. This code does no I/O and reads no clock.
//
// An idle member sends probes less often without announcing the change (see Router). The link timeout of a member therefore
// scales with the interval between its last two reports.
//
// A report expires unless it is refreshed. Reports of one process are ordered by sequence number. A report from an older process
// is accepted only after the report of the newer process has expired.
namespace Firecloud.Transport.Routing;

/// <summary>The timing parameters of link probing and routing, in microseconds.</summary>
/// <param name="IntervalUs">The interval between link probes to the same member while the node is busy.</param>
/// <param name="HearingWindowUs">
/// The time without a datagram after which a link is considered down, at the normal probe interval.
/// </param>
/// <param name="HoldDownUs">The time for which a recovered link must stay up before it replaces a working route.</param>
internal sealed record RouteSettings(long IntervalUs, long HearingWindowUs, long HoldDownUs)
{
    /// <summary>Gets the maximum interval between link probes, which applies after a long idle period.</summary>
    public long LongestIntervalUs => 4 * IntervalUs;

    /// <summary>Gets the maximum jitter of the probe interval, which prevents members from probing in lockstep.</summary>
    public long SpreadUs => IntervalUs / 8;
}

internal sealed class LinkStates
{
    private const long Down = long.MinValue;
    private const long Never = long.MinValue / 2;

    private readonly int _self;
    private readonly RouteSettings _settings;
    private readonly long[] _heardAtUs;
    private readonly LinkReport[] _reports;
    private readonly long[] _upSinceUs; // The time at which each link came up, indexed by from * Count + to.
    private readonly bool[] _wasUp;
    private readonly long[] _knownSinceUs;
    private readonly long[] _windowUs; // The link timeout of each member, scaled to that member's probe interval.

    public LinkStates(int self, int count, RouteSettings settings)
    {
        (_self, Count, _settings) = (self, count, settings);
        _heardAtUs = new long[count];
        _reports = new LinkReport[count];
        _upSinceUs = new long[count * count];
        _wasUp = new bool[count * count];
        _knownSinceUs = new long[count];
        _windowUs = new long[count];
        Array.Fill(_windowUs, settings.HearingWindowUs);
        Array.Fill(_heardAtUs, Never);
        Array.Fill(_knownSinceUs, Never);
        Array.Fill(_upSinceUs, Down);
        Array.Fill(_reports, new LinkReport(0, -1, 0, Never));
    }

    public int Count { get; }

    /// <summary>Gets a bit mask of the members from which this node receives datagrams directly.</summary>
    public uint Heard { get; private set; }

    public bool IsUp(int from, int to) => _upSinceUs[(from * Count) + to] != Down;

    /// <summary>Returns true if a link has been up for the hold-down time or has never failed since it was first seen.</summary>
    public bool IsSteady(int from, int to, long nowUs) =>
        IsUp(from, to) && nowUs - _upSinceUs[(from * Count) + to] >= _settings.HoldDownUs;

    /// <summary>Returns true if this node has an unexpired report from a member.</summary>
    public bool IsKnown(int member) => _knownSinceUs[member] != Never;

    /// <summary>
    /// Returns the time since which this node has continuously had an unexpired report from a member, in microseconds.
    /// </summary>
    public long KnownSinceUs(int member) => _knownSinceUs[member];

    public LinkReport ReportOf(int member) => _reports[member];

    /// <summary>Records that a non-duplicate datagram arrived directly from a member. This method is thread-safe.</summary>
    public void OnHeard(int member, long nowUs) => Volatile.Write(ref _heardAtUs[member], nowUs);

    /// <summary>
    /// Returns true if a datagram arrived directly from a member after the given time in microseconds. This method is
    /// thread-safe.
    /// </summary>
    public bool HasHeardSince(int member, long sinceUs) => Volatile.Read(ref _heardAtUs[member]) > sinceUs;

    /// <summary>
    /// Shifts all timestamps by the duration of a local process pause, so that the pause does not cause link timeouts.
    /// </summary>
    public void Excuse(long us)
    {
        for (var member = 0; member < Count; member++)
        {
            if (_heardAtUs[member] != Never)
                _heardAtUs[member] += us;
            _reports[member] = _reports[member] with { BornAtUs = _reports[member].BornAtUs + us };
        }
    }

    /// <summary>Stores a member's report if it is newer than the current report.</summary>
    /// <returns>True if the report was stored.</returns>
    public bool Take(int member, in LinkReport report, long nowUs)
    {
        var known = _reports[member];
        if (member == _self || nowUs - report.BornAtUs >= ExpiryUs(member))
            return false;
        var sameBoot = report.Boot == known.Boot;
        if (sameBoot ? report.Sequence <= known.Sequence : report.Boot < known.Boot && IsKnown(member))
            return false;
        if (!sameBoot)
        {
            // The member has restarted. Its inbound links count as new rather than recovered, so the hold-down time does not
            // apply.
            for (var from = 0; from < Count; from++)
                _wasUp[(from * Count) + member] = false;
        }
        if (!sameBoot || !IsKnown(member))
            _knownSinceUs[member] = nowUs;
        // Reduce the timeout gradually, because several reports are read at the same time after a local process pause.
        _windowUs[member] = sameBoot
            ? Math.Max(
                WindowFor((report.BornAtUs - known.BornAtUs) / (report.Sequence - known.Sequence)),
                _windowUs[member] * 3 / 4
            )
            : _settings.HearingWindowUs;
        _reports[member] = report;
        return true;
    }

    /// <summary>Applies timeouts and report expiry, and recomputes the state of all links.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="datagramsWait">
    /// True if the socket has unread datagrams, which may come from a member that is about to time out.
    /// </param>
    /// <returns>True if the state of any link changed.</returns>
    public bool Refresh(long nowUs, bool datagramsWait)
    {
        var heard = 0u;
        for (var member = 0; member < Count; member++)
        {
            // Unread datagrams extend the timeout of a link that is up, but do not restore a link that is already down.
            var patient = datagramsWait && (Heard >> member & 1) != 0;
            var windowUs = patient ? 2 * _windowUs[member] : _windowUs[member];
            if (member != _self && nowUs - Volatile.Read(ref _heardAtUs[member]) < windowUs)
                heard |= 1u << member;
        }
        Heard = heard;
        var changed = Apply(_self, heard, nowUs);
        for (var member = 0; member < Count; member++)
        {
            if (member == _self)
                continue;
            if (nowUs - _reports[member].BornAtUs >= ExpiryUs(member))
                _knownSinceUs[member] = Never;
            changed |= Apply(member, IsKnown(member) ? _reports[member].Hears : 0, nowUs);
        }
        return changed;
    }

    /// <summary>Returns the time of the next link timeout or report expiry, in microseconds.</summary>
    public long NextExpiryUs()
    {
        var nextUs = long.MaxValue;
        for (var member = 0; member < Count; member++)
        {
            var isHeard = (Heard >> member & 1) != 0;
            if (isHeard)
                nextUs = Math.Min(nextUs, Volatile.Read(ref _heardAtUs[member]) + _windowUs[member]);
            if (IsKnown(member))
                nextUs = Math.Min(nextUs, _reports[member].BornAtUs + ExpiryUs(member));
        }
        return nextUs;
    }

    // A report expires after two link timeouts, because it may be forwarded twice and a probe may be lost on each hop.
    private long ExpiryUs(int member) => 2 * _windowUs[member];

    // Scales the link timeout so that the same number of probes may be lost at any probe interval.
    private long WindowFor(long intervalUs)
    {
        // If the member is slowing down, its next probe interval may be 25 % longer.
        var isSlowing = intervalUs > _settings.IntervalUs + (2 * _settings.SpreadUs);
        var paceUs = isSlowing ? Math.Min(intervalUs * 5 / 4, _settings.LongestIntervalUs) : _settings.IntervalUs;
        return _settings.HearingWindowUs * paceUs / _settings.IntervalUs;
    }

    private bool Apply(int to, uint hears, long nowUs)
    {
        var changed = false;
        for (var from = 0; from < Count; from++)
        {
            var at = (from * Count) + to;
            var up = from != to && (hears >> from & 1) != 0;
            if (up == (_upSinceUs[at] != Down))
                continue;
            changed = true;
            _upSinceUs[at] =
                !up ? Down
                : _wasUp[at] ? nowUs
                : nowUs - _settings.HoldDownUs;
            _wasUp[at] |= up;
        }
        return changed;
    }
}
