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
namespace Firecloud.Transport.Routing;

internal sealed class Router
{
    private readonly int _self;
    private readonly int _count;
    private readonly RouteSettings _settings;
    private readonly ulong _boot;
    private readonly Random _random;
    private readonly LinkStates _links;
    private readonly RoutePath[] _routes;
    private readonly RoutePath[] _told;
    private readonly Queue<RouteChange> _changes = new();
    // For each member, the highest local probe sequence number that the member has confirmed.
    private readonly long[] _answered;
    private uint _answers;
    private volatile RouteTable _table;
    private long _sequence;
    private long _probeAtUs;
    private long _probedAtUs;
    private long _intervalUs;
    private int _turn;

    /// <summary>Initializes a router without any known links. The first probe is due immediately.</summary>
    /// <param name="self">The member ID of this node.</param>
    /// <param name="count">The number of member slots, from 1 to <see cref="ProbePayload.MaxMembers"/>.</param>
    /// <param name="settings">The timing parameters of link probing.</param>
    /// <param name="boot">
    /// The ID of this process, which is greater than the ID of earlier processes unless the clock has moved backward.
    /// </param>
    /// <param name="random">The random number generator for the probe jitter.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public Router(int self, int count, RouteSettings settings, ulong boot, Random random, long nowUs)
    {
        Invariant.That(count is > 0 and <= ProbePayload.MaxMembers && self >= 0 && self < count);
        (_self, _count, _settings, _boot, _random) = (self, count, settings, boot, random);
        _links = new LinkStates(self, count, settings);
        _routes = new RoutePath[count];
        _told = new RoutePath[count];
        _answered = new long[count];
        Array.Fill(_routes, RoutePath.None);
        Array.Fill(_told, RoutePath.Direct);
        (_probeAtUs, _probedAtUs) = (nowUs, nowUs - settings.IntervalUs);
        _intervalUs = settings.IntervalUs;
        _table = NewTable();
        DeadlineUs = nowUs;
    }

    /// <summary>Gets the time at which <see cref="OnTimer"/> must be called next, in microseconds.</summary>
    public long DeadlineUs { get; private set; }

    /// <summary>Gets or sets whether the node sends enough traffic that link failures must be detected quickly.</summary>
    public bool IsBusy { get; set; } = true;

    /// <summary>Gets the sequence number of the latest round of probes.</summary>
    public long Sequence => _sequence;

    /// <summary>Gets the current routing table. This property is thread-safe.</summary>
    public RouteTable Table => _table;

    /// <summary>Records that a non-duplicate datagram arrived directly from a member. This method is thread-safe.</summary>
    public void OnHeard(int member, long nowUs) => _links.OnHeard(member, nowUs);

    /// <summary>
    /// Returns true if a datagram arrived directly from a member after the given time in microseconds. This method is
    /// thread-safe.
    /// </summary>
    public bool HasHeardSince(int member, long sinceUs) => _links.HasHeardSince(member, sinceUs);

    /// <summary>Applies link timeouts, recomputes the routes and schedules the next probe.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="excuseUs">The duration of a detected process pause in microseconds, or 0 if there was no pause.</param>
    /// <param name="datagramsWait">True if the socket has unread datagrams.</param>
    /// <returns>True if the caller must now send a link probe to every other member.</returns>
    public bool OnTimer(long nowUs, long excuseUs = 0, bool datagramsWait = false)
    {
        if (excuseUs > 0)
            _links.Excuse(excuseUs);
        if (_links.Refresh(nowUs, datagramsWait))
            Hurry(nowUs);
        _turn++;
        Choose(nowUs);
        var probe = nowUs >= _probeAtUs;
        if (probe)
        {
            _intervalUs = IsBusy ? _settings.IntervalUs : Math.Min(_intervalUs * 5 / 4, _settings.LongestIntervalUs);
            var spreadUs = _settings.SpreadUs;
            (_probedAtUs, _probeAtUs) = (nowUs, nowUs + _intervalUs + _random.NextInt64(-spreadUs, spreadUs + 1));
            _sequence++;
        }
        Rearm(nowUs);
        return probe;
    }

    /// <summary>Writes the payload of a link probe, which is the same for all recipients.</summary>
    /// <param name="to">The destination buffer, which must hold <see cref="ProbePayload.MaxSize"/> bytes.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>The length of the payload in bytes.</returns>
    public int WriteProbe(Span<byte> to, long nowUs)
    {
        to[0] = 0;
        ProbePayload.Add(to, _self, new LinkReport(_boot, _sequence, _links.Heard, nowUs), nowUs);
        for (var member = 0; member < _count; member++)
        {
            if (member != _self && _links.IsKnown(member))
                ProbePayload.Add(to, member, _links.ReportOf(member), nowUs);
        }
        return ProbePayload.Length(to);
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
        // Ignore the probe unless the sender's own report is new, because a replayed probe does not prove that the link is up.
        if (!_links.Take(sender, ProbePayload.At(payload, 0, nowUs).Report, nowUs))
            return true;
        _links.OnHeard(sender, nowUs);
        for (var i = 1; i < payload[0]; i++)
        {
            var (member, report) = ProbePayload.At(payload, i, nowUs);
            if (member == _self)
                OnAnswer(sender, report);
            _links.Take(member, report, nowUs);
        }
        if (!_links.Refresh(nowUs, datagramsWait: true))
            return true;
        Hurry(nowUs);
        Choose(nowUs);
        Rearm(nowUs);
        return true;
    }

    /// <summary>
    /// Returns true if a member has confirmed a newer probe since the last call, which proves that the direct link works in both
    /// directions.
    /// </summary>
    public bool TakeAnswer(int member)
    {
        var bit = 1u << member;
        var isAnswered = (_answers & bit) != 0;
        _answers &= ~bit;
        return isAnswered;
    }

    /// <summary>Dequeues the next route change to report, and returns false if there is none.</summary>
    public bool TryTakeChange(out RouteChange change) => _changes.TryDequeue(out change);

    // A received probe echoes the latest local report that its sender knows. That report may have been forwarded by other
    // members, so it confirms the link only if the sender also lists this node as a direct inbound link.
    private void OnAnswer(int from, in LinkReport own)
    {
        if (own.Boot != _boot || own.Sequence <= _answered[from])
            return;
        if ((_links.ReportOf(from).Hears >> _self & 1) == 0)
            return;
        _answered[from] = own.Sequence;
        _answers |= 1u << from;
    }

    // Schedules an early probe. At most ten probes are sent per interval, even if links are flapping.
    private void Hurry(long nowUs)
    {
        _intervalUs = _settings.IntervalUs;
        _probeAtUs = Math.Min(_probeAtUs, Math.Max(nowUs, _probedAtUs + (_settings.IntervalUs / 10)));
    }

    private void Rearm(long nowUs) => DeadlineUs = Math.Max(nowUs + 1, Math.Min(_probeAtUs, _links.NextExpiryUs()));

    private void Choose(long nowUs)
    {
        for (var member = 0; member < _count; member++)
        {
            if (member != _self)
                _routes[member] = RouteTo(member, nowUs);
        }
        Publish();
        for (var member = 0; member < _count; member++)
        {
            // A missing route is not reported here, because the session reports the peer as unreachable.
            if (member == _self || !_routes[member].IsKnown || _routes[member] == _told[member])
                continue;
            _told[member] = _routes[member];
            _changes.Enqueue(new RouteChange(member, _routes[member]));
        }
    }

    private RoutePath RouteTo(int member, long nowUs)
    {
        var current = _routes[member];
        var steady = Shortest(member, nowUs, onlySteady: true, notBy: -1);
        if (current.IsKnown && Works(current, member, nowUs, onlySteady: false))
        {
            return steady.IsKnown && steady.Links < current.Links ? steady : current;
        }
        var best = steady.IsKnown ? steady : Shortest(member, nowUs, onlySteady: false, notBy: -1);
        // A member that has just started has not received from every node yet. Wait for the direct link to come up before using a
        // relay.
        var early = !current.IsKnown && best.HasRelays && nowUs - _links.KnownSinceUs(member) < 2 * _settings.IntervalUs;
        return early ? RoutePath.None : best;
    }

    private RoutePath Shortest(int to, long nowUs, bool onlySteady, int notBy)
    {
        if (to != notBy && Works(RoutePath.Direct, to, nowUs, onlySteady))
            return RoutePath.Direct;
        for (var relay = 0; relay < _count; relay++)
        {
            if (relay != notBy && Works(RoutePath.By(relay), to, nowUs, onlySteady))
                return RoutePath.By(relay);
        }
        for (var first = 0; first < _count; first++)
        {
            if (first == notBy || first == to || !LinkWorks(_self, first, nowUs, onlySteady))
                continue;
            for (var second = 0; second < _count; second++)
            {
                if (Works(RoutePath.By(first, second), to, nowUs, onlySteady))
                    return RoutePath.By(first, second);
            }
        }
        return RoutePath.None;
    }

    private bool Works(RoutePath path, int to, long nowUs, bool onlySteady)
    {
        if (path.First < 0)
            return LinkWorks(_self, to, nowUs, onlySteady);
        if (path.First == to || path.First == _self || !LinkWorks(_self, path.First, nowUs, onlySteady))
            return false;
        if (path.Second < 0)
            return LinkWorks(path.First, to, nowUs, onlySteady);
        if (path.Second == to || path.Second == _self || path.Second == path.First)
            return false;
        return LinkWorks(path.First, path.Second, nowUs, onlySteady) && LinkWorks(path.Second, to, nowUs, onlySteady);
    }

    private bool LinkWorks(int from, int to, long nowUs, bool steady) =>
        steady ? _links.IsSteady(from, to, nowUs) : _links.IsUp(from, to);

    // Selects the secondary path. A path that is known to work is preferred, then the most promising relay. Equally ranked relays
    // are used in rotation.
    private RoutePath SecondTo(int member, out bool guess)
    {
        guess = false;
        var notBy = _routes[member].FirstHop(member);
        var known = Shortest(member, 0, onlySteady: false, notBy);
        if (known.IsKnown)
            return known;
        guess = true;
        var (best, bestRank) = (RoutePath.None, 0);
        for (var i = 0; i < _count; i++)
        {
            var relay = (i + _turn) % _count;
            if (relay == member || relay == _self || relay == notBy)
                continue;
            var rank = 1 + (IsHeard(relay) ? 1 : 0) + (_links.IsUp(relay, member) || _links.IsUp(member, relay) ? 1 : 0);
            if (rank > bestRank)
                (best, bestRank) = (RoutePath.By(relay), rank);
        }
        // If the primary path uses a relay and no other relay exists, try the direct path even though it is not known to work.
        return best.IsKnown || notBy == member ? best : RoutePath.Direct;
    }

    private bool IsHeard(int member) => (_links.Heard >> member & 1) != 0;

    private void Publish()
    {
        var table = _table;
        var same = table.Heard == _links.Heard;
        for (var member = 0; same && member < _count; member++)
        {
            same =
                member == _self
                || (
                    table.Routes[member] == _routes[member]
                    && table.Seconds[member] == SecondTo(member, out var guess)
                    && guess == ((table.Guessed >> member & 1) != 0)
                );
        }
        if (!same)
            _table = NewTable();
    }

    private RouteTable NewTable()
    {
        var (seconds, guessed) = (new RoutePath[_count], 0u);
        for (var member = 0; member < _count; member++)
        {
            var guess = false;
            seconds[member] = member == _self ? RoutePath.None : SecondTo(member, out guess);
            if (guess)
                guessed |= 1u << member;
        }
        return new RouteTable(_self, [.. _routes], seconds, guessed, _links.Heard);
    }
}
