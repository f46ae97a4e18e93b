// PeerLink.cs - all that this node has with one peer (one IPv4 address and port), put together, and the lock under which it runs.
//
// PARTS LinkSessions has the session, LinkHandshake comes to the next one, KnownPeer says with whom. Openings are those who wait
//       for an association, AssociationHandles what Akka has of those there are. SendPump sends.
// LOCKS    link before handle. The node's tables are concurrent and need none.
using System.Net;
using Akka.Actor;
using Akka.Event;
using Akka.Remote.Transport;
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Handshakes;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sockets;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport.Links;

/// <summary>Takes a peer's datagrams, and sends what is for it.</summary>
internal sealed class PeerLink
{
    /// <summary>How often rare things are looked at: unclaimed associations, idle sessions. Microseconds.</summary>
    private const long HousekeepingIntervalUs = 500_000;

    private const string GaveWay =
        "the link to it was given up at this moment, unused or for another peer (max-peers); try again";

    private readonly UdpNode _node;
    private readonly Lock _gate = new();
    private readonly SendPump _pump;
    private readonly KnownPeer _peer;
    private readonly AssociationHandles _handles;
    private readonly LinkSessions _sessions;
    private EchoWay _echo = new();
    private long _housekeepingAtUs;
    private bool _isForgotten;
    private long _deadlineUs = long.MaxValue;

    /// <summary>Without a session yet.</summary>
    /// <param name="node">Who has it.</param>
    /// <param name="key">The peer's address as a number.</param>
    /// <param name="remote">The peer's address.</param>
    /// <param name="nowUs">The time, microseconds.</param>
    public PeerLink(UdpNode node, ulong key, IPEndPoint remote, long nowUs)
    {
        _node = node;
        _housekeepingAtUs = nowUs + HousekeepingIntervalUs;
        Budget = new LinkBudget(node.Clients);
        _pump = new SendPump(SendSome, Fail);
        _peer = new KnownPeer(node, key, remote);
        _handles = new AssociationHandles(node, _peer, Budget, _pump);
        _sessions = new LinkSessions(node, this, _peer, _handles, Budget, nowUs);
    }

    public ulong Key => _peer.Key;

    /// <summary>Who pays for it, if it is a client's.</summary>
    public LinkBudget Budget { get; }

    /// <summary>The members' secret that the session agreed on; null for none. Any thread.</summary>
    public SecretKey? Agreed => _peer.Agreed;

    /// <summary>When <see cref="OnTimer"/> must run next, microseconds. Any thread.</summary>
    public long DeadlineUs => Volatile.Read(ref _deadlineUs);

    /// <summary>When it was last of use, microseconds; before everything where there is no session.</summary>
    public long LastUsedUs
    {
        get
        {
            lock (_gate)
                return _sessions.Current?.LastUsedUs ?? long.MinValue;
        }
    }

    /// <summary>Whether nothing is left to flush, or the peer can't be reached.</summary>
    public bool IsFlushed
    {
        get
        {
            lock (_gate)
                return _sessions.Current is not { Reachable: true } session || session.Associations.Count == 0;
        }
    }

    /// <summary>Opens an association, after a handshake if there is no session.</summary>
    /// <returns>The handle; faults within connect-timeout.</returns>
    public Task<AssociationHandle> Associate(Address remote, long nowUs)
    {
        Task<AssociationHandle> handle;
        lock (_gate)
        {
            handle = _sessions.Openings.Add(remote, _sessions.Current, nowUs);
            if (_isForgotten)
                _sessions.Openings.FaultAll(GaveWay);
            else if (_sessions.Current is null)
                _sessions.Handshake.Start(nowUs);
            Rearm();
        }
        _pump.Request(inline: false);
        return handle;
    }

    /// <summary>A datagram of this link's session.</summary>
    /// <param name="header">Its header.</param>
    /// <param name="datagram">Still sealed; opened in place.</param>
    /// <param name="nowUs">The time, microseconds.</param>
    /// <param name="from">Key of the address that it came from, or of the member that made it if it was relayed.</param>
    /// <param name="via">Member that relayed it; -1 if it came directly.</param>
    /// <param name="wants">Whether <see cref="SendWaiting"/> must be called, at the end of the pass.</param>
    /// <returns>Why it was dropped, if it was.</returns>
    public DatagramError OnData(in DatagramHeader header, Span<byte> datagram, long nowUs, ulong from, int via, out bool wants)
    {
        wants = false;
        lock (_gate)
        {
            var error = _sessions.Open(header.Token, datagram, nowUs, out var payload);
            if (payload.IsEmpty || _sessions.Current is not { } session)
                return error;
            var copies = session.Counters.Duplicates;
            var isSound = session.Receive(header.Number, payload, nowUs);
            if (session.Counters.Duplicates == copies)
                NoteWay(nowUs, from, via);
            if (_sessions.CutOffIfGreedy(nowUs))
                return DatagramError.None;
            if (!isSound)
            {
                _node.Log.Warning("F102 {0} broke the transport's limits; its session ends and a new one begins", _peer.Name);
            }
            if (!isSound || session.PeerLeft)
                _sessions.End(reconnect: true, nowUs);
            wants = _sessions.Current is { } still && still.WantsToSend(nowUs);
            Rearm();
        }
        return DatagramError.None;
    }

    /// <summary>Sends what waits.</summary>
    public void SendWaiting() => _pump.Request(inline: true);

    /// <summary>A Hello whose cookie proves its source.</summary>
    /// <param name="hello">What it says.</param>
    /// <param name="secret">The one that sealed it.</param>
    /// <param name="nowUs">The time, microseconds.</param>
    /// <param name="via">Member that relayed it; -1 if it came directly.</param>
    public void OnHello(in Hello hello, SecretKey? secret, long nowUs, int via)
    {
        lock (_gate)
        {
            // It comes again, and finds another link then.
            if (_isForgotten || !_sessions.Handshake.OnHello(hello, secret, nowUs, via))
                return;
            Rearm();
        }
        _pump.Request(inline: true);
    }

    /// <summary>The peer agreed to our Hello, or answers what it was asked about the session.</summary>
    public void OnHelloAck(in Hello hello, SecretKey? secret, long nowUs)
    {
        lock (_gate)
        {
            if (!_sessions.Handshake.OnHelloAck(hello, secret, nowUs))
                return;
            Rearm();
        }
        _pump.Request(inline: true);
    }

    /// <summary>The peer wants our Hello again, with its cookie.</summary>
    public void OnRetry(in Hello hello, SecretKey? secret)
    {
        lock (_gate)
            _sessions.Handshake.OnRetry(hello, secret);
    }

    /// <inheritdoc cref="LinkHandshake.OnVersionMismatch"/>
    public void OnVersionMismatch(in Hello hello, string error, long nowUs)
    {
        lock (_gate)
            _sessions.Handshake.OnVersionMismatch(hello, error, nowUs);
    }

    /// <summary>The peer, or somebody in its name, knows nothing of our session.</summary>
    /// <param name="header">The Reset's.</param>
    /// <param name="secret">The one that sealed it.</param>
    /// <param name="from">Where it came from.</param>
    /// <param name="nowUs">The time, microseconds.</param>
    /// <returns>Whether it was about our session, and about a packet that nobody answered yet.</returns>
    public bool OnReset(in DatagramHeader header, SecretKey? secret, ulong from, long nowUs)
    {
        lock (_gate)
        {
            if (_sessions.Current is not { } session || session.Token != header.Token || from != Key)
                return false;
            if (!session.IsUnanswered(header.Number) || !_peer.IsUnder(secret))
                return false;
            _sessions.Handshake.OnReset(session, nowUs);
            Rearm();
            return true;
        }
    }

    /// <summary>Data came whose token we don't know yet.</summary>
    /// <returns>Whether a handshake is under way, so that the session is not to be denied.</returns>
    public bool HurryHandshake(long nowUs)
    {
        lock (_gate)
            return _sessions.Handshake.Hurry(nowUs);
    }

    /// <summary>The peer has shown that a probe of this node reached it.</summary>
    public void OnProbeAnswered(long nowUs)
    {
        lock (_gate)
            _sessions.Current?.OnProbeAnswered(nowUs);
    }

    /// <summary>The peer's machine says that nobody listens there.</summary>
    public void OnRefused()
    {
        lock (_gate)
            _sessions.Current?.OnRefused();
    }

    /// <summary>Datagrams to the peer take another route from now on.</summary>
    public void OnPathChanged()
    {
        lock (_gate)
            _sessions.Current?.OnPathChanged();
    }

    /// <summary>Does what is due.</summary>
    /// <param name="nowUs">The time, microseconds.</param>
    /// <param name="excuseUs">How long this process was stopped, microseconds; 0 normally.</param>
    public void OnTimer(long nowUs, long excuseUs)
    {
        lock (_gate)
        {
            if (excuseUs > 0)
                _sessions.Current?.Excuse(excuseUs);
            _sessions.Current?.OnTimer(nowUs);
            _sessions.Openings.OnTimer(nowUs);
            var isAlone = _sessions.Handshake.OnTimer(nowUs) && _sessions.Current is null && !_sessions.Openings.Any;
            if (isAlone && _peer.Address is null)
                Forget(nowUs);
            if (nowUs >= _housekeepingAtUs)
                Housekeep(nowUs);
            Rearm();
        }
        _pump.Request(inline: true);
    }

    /// <summary>Begins a graceful end: all associations are closed, what they hold is flushed.</summary>
    public void BeginShutdown()
    {
        lock (_gate)
        {
            if (_sessions.Current is not { } session)
                return;
            foreach (var association in session.Associations.ToArray())
                session.Close(association, MonotonicClock.NowUs);
        }
        _pump.Request(inline: false);
    }

    /// <summary>Says goodbye, so that the peer need not wait for the silence, and ends.</summary>
    public void EndShutdown()
    {
        lock (_gate)
            _sessions.EndWithBye(reconnect: false, MonotonicClock.NowUs);
    }

    /// <summary>Ends the session on both sides and begins a new one: every association with the peer ends.</summary>
    public void Renew()
    {
        lock (_gate)
        {
            if (_sessions.Current is null)
                return;
            _sessions.EndWithBye(reconnect: true, MonotonicClock.NowUs);
            Rearm();
        }
        _pump.Request(inline: false);
    }

    /// <summary>Makes room for another one.</summary>
    public void GiveWay(long nowUs)
    {
        lock (_gate)
        {
            _sessions.EndWithBye(reconnect: false, nowUs);
            Forget(nowUs);
        }
    }

    /// <summary>A bug showed itself in this link: it starts anew, the others go on.</summary>
    public void Fail(Exception cause)
    {
        _node.News.OnInternalError(cause, _peer.Name);
        lock (_gate)
            _sessions.End(reconnect: true, MonotonicClock.NowUs);
    }

    /// <summary>A snapshot of this peer's numbers.</summary>
    public PeerStatistics Snapshot()
    {
        lock (_gate)
            return _sessions.Snapshot();
    }

    // Nothing may begin here any more: no timer ends it, nobody pays for it, and it counts as nobody's.
    private void Forget(long nowUs)
    {
        _isForgotten = true;
        _sessions.Handshake.Abandon(nowUs);
        _sessions.Openings.FaultAll(GaveWay);
        _node.Links.Forget(this);
    }

    private void NoteWay(long nowUs, ulong from, int via)
    {
        var member = _peer.Member;
        if (member < 0)
            return;
        if (via >= 0)
            _echo.OnRelayed(via, _node.Network.Hears(member), nowUs);
        else if (from == Key)
            _node.Network.OnHeard(member);
    }

    /// <summary>Sends until nothing is left (true) or the limit is reached (false).</summary>
    private bool SendSome(int limit)
    {
        var pass = _node.Network.Sender.BeginPass();
        try
        {
            return SendSome(DatagramSender.ThreadBuffer, limit);
        }
        finally
        {
            // Also within a greater pass: another thread may send for this peer next, and must not overtake.
            _node.Network.Sender.EndPass(pass);
        }
    }

    private bool SendSome(byte[] buffer, int limit)
    {
        for (var sent = 0; sent < limit; sent++)
        {
            int length;
            SentWay way;
            int echo;
            lock (_gate)
            {
                var nowUs = MonotonicClock.NowUs;
                _sessions.CutOffIfGreedy(nowUs);
                _handles.CloseTold(nowUs);
                var session = _sessions.Current;
                length = session?.Build(buffer, nowUs) ?? 0;
                way = session?.Way ?? SentWay.Route;
                echo = _echo.For(length, nowUs);
                if (length == 0)
                    Rearm();
            }
            if (length == 0)
                return true;
            _node.Network.Send(buffer.AsSpan(0, length), _peer.Target, Key, way, echo);
        }
        lock (_gate)
            Rearm();
        return false;
    }

    private void Rearm()
    {
        var nextUs = Math.Min(_housekeepingAtUs, _sessions.Current?.NextDeadlineUs() ?? long.MaxValue);
        nextUs = Math.Min(nextUs, Math.Min(_sessions.Handshake.DeadlineUs, _sessions.Openings.DeadlineUs));
        Volatile.Write(ref _deadlineUs, nextUs);
        _node.Alarm.Set(nextUs);
    }

    private void Housekeep(long nowUs)
    {
        _housekeepingAtUs = nowUs + HousekeepingIntervalUs;
        _sessions.Handshake.Candidates.DropOld(nowUs);
        _handles.CloseUnclaimed(nowUs);
        if (_sessions.Current is { } current)
            current.Ids = _node.Network.IdsTo(_peer.Member);
        if (_peer.IsKept)
            return;
        var reapUs = _node.Settings.IdleReapUs;
        if (_sessions.Current is { } session)
        {
            var unusedUs = session.Associations.Count == 0 ? nowUs - session.LastUsedUs : 0;
            if (Math.Max(unusedUs, session.Reachable ? 0 : nowUs - session.LastRoundTripUs) < reapUs)
                return;
            _sessions.EndWithBye(reconnect: false, nowUs);
            _node.Log.Info("F103 Session with {0} forgotten after {1} s without use", _peer.Name, reapUs / 1_000_000);
        }
        else if (!_sessions.Handshake.IsAsking && nowUs - _sessions.Handshake.IdleSinceUs >= reapUs)
            Forget(nowUs);
    }
}
