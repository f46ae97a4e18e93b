// A link-state router that computes the routes from this member to all other members. It does no I/O, takes no locks and reads no
// clock. The host (UdpNode, or a simulated network in tests) provides locking, passes in monotonic time in microseconds and
// transmits the probes.
//
// The inputs are OnTimer, OnProbe and OnReceivedFrom. OnTimer returns whether probes are due, WriteProbe writes their payload,
// Table holds the routes, TryTakeChange returns the route changes to log, and DeadlineUs is the time of the next OnTimer call.
//
// Reports are flooded: every probe carries all reports that its sender knows, and a link change triggers an early probe.
//
// While the node is idle, the probe interval grows by 25 % per probe, up to four times the base interval. Receivers derive their
// timeout from the last two probes. Traffic or a link change resets the interval.
//
// The router selects the shortest working path and prefers lower member IDs. A working path is replaced only by a shorter path
// that has been stable for the hold-down time. A failed path is replaced immediately, preferably by a stable path.
using Firecloud.Common.Primitives;

namespace Firecloud.Transport.Routing;

internal sealed class Router
{
    // The time without datagrams after which a direct link is considered silent. It must elapse before a session's second probe
    // timeout (PTO), because the session then starts to retransmit over two-relay paths.
    private const long SilentAfterUs = 20_000;

    private readonly int _self;
    private readonly int _count;
    private readonly RouteSettings _settings;
    private readonly ulong _bootId;
    private readonly Random _random;
    private readonly LinkStates _links;
    private readonly ProbeLoss[] _losses;
    private readonly RoutePath[] _routes;
    private readonly RoutePath[] _reportedRoutes;
    private readonly Queue<RouteChange> _changes = new();

    // For each member, the highest sequence number of this node's probes that the member is known to have received.
    private readonly long[] _confirmedSequences;
    private uint _pendingConfirmations;
    private volatile RouteTable _table;
    private long _sequence;
    private long _nextProbeAtUs;
    private long _lastProbeAtUs;
    private long _intervalUs;
    private int _rotation;

    /// <summary>Initializes a router without any known links. The first probe is due immediately.</summary>
    /// <param name="self">The member ID of this node.</param>
    /// <param name="count">The length of the member list, from 1 to <see cref="ProbePayload.MaxMembers"/>.</param>
    /// <param name="settings">The timing parameters of link probing.</param>
    /// <param name="bootId">
    /// The ID of this process. The ID is derived from the start time, so it increases with each restart unless the clock has
    /// moved backward.
    /// </param>
    /// <param name="random">The random number generator for the probe jitter.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public Router(int self, int count, RouteSettings settings, ulong bootId, Random random, long nowUs)
    {
        Invariant.That(count is > 0 and <= ProbePayload.MaxMembers && self >= 0 && self < count);
        _self = self;
        _count = count;
        _settings = settings;
        _bootId = bootId;
        _random = random;
        _links = new LinkStates(self, count, settings);
        _losses = new ProbeLoss[count];
        _routes = new RoutePath[count];
        _reportedRoutes = new RoutePath[count];
        _confirmedSequences = new long[count];
        Array.Fill(_routes, RoutePath.None);
        Array.Fill(_reportedRoutes, RoutePath.Direct);
        _nextProbeAtUs = nowUs;
        _lastProbeAtUs = nowUs - settings.IntervalUs;
        _intervalUs = settings.IntervalUs;
        _table = CreateTable();
        DeadlineUs = nowUs;
    }

    /// <summary>Gets the time at which <see cref="OnTimer"/> must be called next, in microseconds.</summary>
    public long DeadlineUs { get; private set; }

    /// <summary>Gets or sets whether the node sends enough traffic that link failures must be detected quickly.</summary>
    public bool IsBusy { get; set; } = true;

    /// <inheritdoc cref="LinkStates.LocalMultiplier"/>
    public int LocalMultiplier
    {
        get => _links.LocalMultiplier;
        set => _links.LocalMultiplier = value;
    }

    /// <summary>Gets the highest timeout multiplier in any unexpired report, as of the last <see cref="OnTimer"/> call.</summary>
    public int HighestMultiplier { get; private set; } = 1;

    /// <summary>Gets the sequence number of the latest round of probes.</summary>
    public long Sequence => _sequence;

    /// <summary>Gets the current routing table. This property is thread-safe.</summary>
    public RouteTable Table => _table;

    /// <summary>Records that a non-duplicate datagram arrived directly from a member. This method is thread-safe.</summary>
    public void OnReceivedFrom(int member, long nowUs) => _links.OnReceivedFrom(member, nowUs);

    /// <summary>
    /// Returns true if a datagram arrived directly from a member after the given time in microseconds. This method is
    /// thread-safe.
    /// </summary>
    public bool HasReceivedSince(int member, long sinceUs) => _links.HasReceivedSince(member, sinceUs);

    /// <summary>Returns true if no datagram has recently arrived directly from a member. This method is thread-safe.</summary>
    public bool IsDirectLinkSilent(int member, long nowUs) => !HasReceivedSince(member, nowUs - SilentAfterUs);

    /// <summary>
    /// Returns true if a datagram arrived directly from a member within the route convergence time. If the link has failed since,
    /// the routes may still use it. This method is thread-safe.
    /// </summary>
    public bool MayRouteBeStale(int member, long nowUs) =>
        _table.IsDirectLinkUp(member) || HasReceivedSince(member, nowUs - _settings.ConvergenceUs);

    /// <inheritdoc cref="LinkStates.GetReportedMultiplier"/>
    public int GetReportedMultiplier(int member) => _links.GetReportedMultiplier(member);

    /// <summary>Returns the current packet loss on the direct link from a member. This method is thread-safe.</summary>
    public int GetInboundLossPercent(int member) => _losses[member].Percent;

    /// <summary>Applies link timeouts, recomputes the routes and schedules the next probe.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="pauseUs">The duration of a detected process pause in microseconds, or 0 if there was no pause.</param>
    /// <param name="hasUnreadDatagrams">True if the socket has unread datagrams.</param>
    /// <returns>True if the caller must now send a link probe to every other member.</returns>
    public bool OnTimer(long nowUs, long pauseUs = 0, bool hasUnreadDatagrams = false)
    {
        if (pauseUs > 0)
            _links.CompensateForPause(pauseUs, nowUs);
        if (_links.Refresh(nowUs, hasUnreadDatagrams))
            ScheduleEarlyProbe(nowUs);
        HighestMultiplier = _links.GetHighestMultiplier();
        _rotation++;
        UpdateRoutes(nowUs);
        var isProbeDue = nowUs >= _nextProbeAtUs;
        if (isProbeDue)
        {
            // Do not slow down probing while a link between two other members is down. They receive each other's link-state
            // reports through this node's probes, and those reports would expire.
            var maySlowDown = !IsBusy && !_links.HasFailedLink();
            _intervalUs = maySlowDown ? Math.Min(_intervalUs * 5 / 4, _settings.MaxIntervalUs) : _settings.IntervalUs;
            var jitterUs = _settings.JitterUs;
            _lastProbeAtUs = nowUs;
            _nextProbeAtUs = nowUs + _intervalUs + _random.NextInt64(-jitterUs, jitterUs + 1);
            _sequence++;
        }
        UpdateDeadline(nowUs);
        return isProbeDue;
    }

    /// <summary>Writes the payload of a link probe, which is the same for all recipients.</summary>
    /// <param name="to">The destination buffer, which must hold <see cref="ProbePayload.MaxSize"/> bytes.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>The length of the payload in bytes.</returns>
    public int WriteProbe(Span<byte> to, long nowUs)
    {
        to[0] = 0;
        ProbePayload.Add(to, _self, new LinkReport(_bootId, _sequence, _links.InboundLinks, nowUs, LocalMultiplier), nowUs);
        for (var member = 0; member < _count; member++)
        {
            if (member != _self && _links.HasReport(member))
                ProbePayload.Add(to, member, _links.GetReport(member), nowUs);
        }
        return ProbePayload.GetLength(to);
    }

    /// <summary>Processes a link probe that arrived directly from a member.</summary>
    /// <param name="sender">The member ID of the sender, as determined from the source address.</param>
    /// <param name="payload">The decrypted payload, which contains the link-state reports.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>False if the payload is malformed.</returns>
    public bool OnProbe(int sender, ReadOnlySpan<byte> payload, long nowUs)
    {
        if (!ProbePayload.IsValid(payload, sender, _count))
            return false;
        var senderReport = ProbePayload.ReadAt(payload, 0, nowUs).Report;
        _losses[sender].OnProbe(senderReport.BootId, senderReport.Sequence);
        // Ignore the probe unless the sender's own report is new, because a replayed probe does not prove that the link is up.
        if (!_links.TryUpdate(sender, senderReport, nowUs))
            return true;
        _links.OnReceivedFrom(sender, nowUs);
        for (var i = 1; i < payload[0]; i++)
        {
            var (member, report) = ProbePayload.ReadAt(payload, i, nowUs);
            if (member == _self)
                OnReportEchoed(sender, report);
            _links.TryUpdate(member, report, nowUs);
        }
        // Only the timer applies timeouts. After a pause, this method may run before the timer has compensated for the pause.
        if (!_links.RefreshWithoutTimeouts(nowUs))
            return true;
        ScheduleEarlyProbe(nowUs);
        UpdateRoutes(nowUs);
        UpdateDeadline(nowUs);
        return true;
    }

    /// <summary>
    /// Returns true if a member has confirmed receipt of a probe since the previous call. A confirmation proves that the direct
    /// link works in both directions.
    /// </summary>
    public bool TakeConfirmation(int member)
    {
        var bit = 1u << member;
        var isConfirmed = (_pendingConfirmations & bit) != 0;
        _pendingConfirmations &= ~bit;
        return isConfirmed;
    }

    /// <summary>Dequeues the next route change to report, and returns false if there is none.</summary>
    public bool TryTakeChange(out RouteChange change) => _changes.TryDequeue(out change);

    // Handles a probe that echoes this node's own link-state report. The echo confirms the direct link only if the member also
    // lists this node among its inbound links. Otherwise, the report may have reached the member indirectly.
    private void OnReportEchoed(int from, in LinkReport localReport)
    {
        if (localReport.BootId != _bootId || localReport.Sequence <= _confirmedSequences[from])
            return;
        if ((_links.GetReport(from).InboundLinks >> _self & 1) == 0)
            return;
        _confirmedSequences[from] = localReport.Sequence;
        _pendingConfirmations |= 1u << from;
    }

    // Schedules an early probe. At most ten probes are sent per interval, even if links are flapping.
    private void ScheduleEarlyProbe(long nowUs)
    {
        _intervalUs = _settings.IntervalUs;
        _nextProbeAtUs = Math.Min(_nextProbeAtUs, Math.Max(nowUs, _lastProbeAtUs + (_settings.IntervalUs / 10)));
    }

    private void UpdateDeadline(long nowUs) => DeadlineUs = Math.Max(nowUs + 1, Math.Min(_nextProbeAtUs, _links.NextExpiryUs()));

    private void UpdateRoutes(long nowUs)
    {
        for (var member = 0; member < _count; member++)
        {
            if (member != _self)
                _routes[member] = SelectRoute(member, nowUs);
        }
        Publish();
        for (var member = 0; member < _count; member++)
        {
            // Do not report the loss of all routes to a member, because its session already reports it as unreachable.
            if (member == _self || !_routes[member].IsKnown || _routes[member] == _reportedRoutes[member])
                continue;
            _reportedRoutes[member] = _routes[member];
            _changes.Enqueue(new RouteChange(member, _routes[member]));
        }
    }

    private RoutePath SelectRoute(int member, long nowUs)
    {
        var current = _routes[member];
        var stable = FindShortestPath(member, nowUs, stableOnly: true, excludedFirstHop: -1);
        if (current.IsKnown && IsPathUp(current, member, nowUs, stableOnly: false))
        {
            return stable.IsKnown && stable.LinkCount < current.LinkCount ? stable : current;
        }
        var best = stable.IsKnown ? stable : FindShortestPath(member, nowUs, stableOnly: false, excludedFirstHop: -1);
        // Just after a member starts, its direct link may not be reported as up yet. Wait two probe intervals for that link
        // before using a relay.
        var isStartingUp = !current.IsKnown && best.HasRelays && nowUs - _links.KnownSinceUs(member) < 2 * _settings.IntervalUs;
        return isStartingUp ? RoutePath.None : best;
    }

    private RoutePath FindShortestPath(int to, long nowUs, bool stableOnly, int excludedFirstHop)
    {
        if (to != excludedFirstHop && IsPathUp(RoutePath.Direct, to, nowUs, stableOnly))
            return RoutePath.Direct;
        for (var relay = 0; relay < _count; relay++)
        {
            if (relay != excludedFirstHop && IsPathUp(RoutePath.Via(relay), to, nowUs, stableOnly))
                return RoutePath.Via(relay);
        }
        for (var first = 0; first < _count; first++)
        {
            if (first == excludedFirstHop || first == to || !IsLinkUp(_self, first, nowUs, stableOnly))
                continue;
            for (var second = 0; second < _count; second++)
            {
                if (IsPathUp(RoutePath.Via(first, second), to, nowUs, stableOnly))
                    return RoutePath.Via(first, second);
            }
        }
        return RoutePath.None;
    }

    private bool IsPathUp(RoutePath path, int to, long nowUs, bool stableOnly)
    {
        if (path.First < 0)
            return IsLinkUp(_self, to, nowUs, stableOnly);
        if (path.First == to || path.First == _self || !IsLinkUp(_self, path.First, nowUs, stableOnly))
            return false;
        if (path.Second < 0)
            return IsLinkUp(path.First, to, nowUs, stableOnly);
        if (path.Second == to || path.Second == _self || path.Second == path.First)
            return false;
        return IsLinkUp(path.First, path.Second, nowUs, stableOnly) && IsLinkUp(path.Second, to, nowUs, stableOnly);
    }

    private bool IsLinkUp(int from, int to, long nowUs, bool stable) =>
        stable ? _links.IsStable(from, to, nowUs) : _links.IsUp(from, to);

    // Selects the secondary path to a member, preferring a path that is known to work. Otherwise, selects the relay with the most
    // working links to this node and to the member. Ties are broken in round-robin order.
    private RoutePath SelectSecondaryRoute(int member, out bool isUnverified)
    {
        isUnverified = false;
        var excludedFirstHop = _routes[member].FirstHop(member);
        var known = FindShortestPath(member, 0, stableOnly: false, excludedFirstHop);
        if (known.IsKnown)
            return known;
        isUnverified = true;
        var best = RoutePath.None;
        var bestRank = 0;
        for (var i = 0; i < _count; i++)
        {
            var relay = (i + _rotation) % _count;
            if (relay == member || relay == _self || relay == excludedFirstHop)
                continue;
            var rank = 1 + (IsDirectLinkUp(relay) ? 1 : 0) + (_links.IsUp(relay, member) || _links.IsUp(member, relay) ? 1 : 0);
            if (rank > bestRank)
            {
                best = RoutePath.Via(relay);
                bestRank = rank;
            }
        }
        // If the primary path uses the only available relay, choose the direct path as the alternative, even if it may be down.
        return best.IsKnown || excludedFirstHop == member ? best : RoutePath.Direct;
    }

    private bool IsDirectLinkUp(int member) => (_links.InboundLinks >> member & 1) != 0;

    private void Publish()
    {
        var table = _table;
        var isUnchanged = table.InboundLinks == _links.InboundLinks;
        for (var member = 0; isUnchanged && member < _count; member++)
        {
            isUnchanged =
                member == _self
                || (
                    table.Routes[member] == _routes[member]
                    && table.SecondaryRoutes[member] == SelectSecondaryRoute(member, out var isUnverified)
                    && isUnverified == ((table.UnverifiedSecondaries >> member & 1) != 0)
                );
        }
        if (!isUnchanged)
            _table = CreateTable();
    }

    private RouteTable CreateTable()
    {
        var secondaryRoutes = new RoutePath[_count];
        var unverified = 0u;
        for (var member = 0; member < _count; member++)
        {
            var isUnverified = false;
            secondaryRoutes[member] = member == _self ? RoutePath.None : SelectSecondaryRoute(member, out isUnverified);
            if (isUnverified)
                unverified |= 1u << member;
        }
        return new RouteTable(_self, [.. _routes], secondaryRoutes, unverified, _links.InboundLinks);
    }
}
