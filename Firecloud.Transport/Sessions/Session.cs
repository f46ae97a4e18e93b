// A session is a connection between two processes, modeled on QUIC (RFC 9000 and RFC 9002). It does no I/O, takes no locks and
// reads no clock. The owner (PeerLink, or a simulated network in tests) provides locking, passes in monotonic time in
// microseconds and transmits the datagrams.
//
// The inputs are Receive, OnTimer, Open and Close. Build produces one datagram at a time, association sinks receive the messages,
// and NextDeadlineUs returns the time of the next OnTimer call.
//
// FrameReader parses packets and PacketBuilder assembles them. ReceivedPackets schedules acknowledgements, SentPackets handles
// retransmission, and FailureDetector detects an unreachable peer. While the peer is unreachable, associations stay open, new
// messages are dropped, and one probe is sent per probe timeout.
//
// Packet numbers are never reused. Lost frames are retransmitted in new packets.
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;

namespace Firecloud.Transport.Sessions;

/// <summary>Delivers the messages of each association in order and without duplicates over unreliable datagrams.</summary>
internal sealed class Session
{
    /// <summary>
    /// The minimum payload size in bytes. Shorter payloads are padded, so that a Reset is never larger than the datagram to which
    /// it responds.
    /// </summary>
    public const int MinPayload = Gcm.NonceSize + Gcm.TagSize;

    // How long a mostly idle (on-demand) session expects a response after sending data. During this time, it sends keep-alives at
    // the normal rate instead of the reduced rate.
    private const long ResponseExpectedUs = 500_000;

    private readonly ISessionOwner _owner;
    private readonly PacketEnvelope _envelope;
    private readonly AssociationTable _associations;
    private readonly PathState _path;
    private readonly ReceivedPackets _received;
    private readonly SentPackets _sent;
    private readonly FailureDetector _failureDetector;
    private readonly Keepalive _keepalive;
    private readonly long _keepaliveExtraDelayUs;
    private long _lastDataUs;
    private readonly FrameReader _reader;
    private readonly PacketBuilder _builder;

    /// <summary>Initializes a session with the parameters negotiated in the handshake.</summary>
    /// <param name="settings">The limits and timeouts of the session.</param>
    /// <param name="token">The session token, which both endpoints derive and write into every datagram.</param>
    /// <param name="opensEven">
    /// True if the local endpoint uses even association IDs. The value must be true on exactly one endpoint.
    /// </param>
    /// <param name="peerWindowBytes">
    /// The peer's receive window: the number of stream bytes that it accepts beyond the acknowledged offset.
    /// </param>
    /// <param name="seal">The cipher or checksum that protects the packets of the session.</param>
    /// <param name="owner">The session owner, which receives incoming associations and reachability changes.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public Session(
        SessionSettings settings,
        ulong token,
        bool opensEven,
        long peerWindowBytes,
        ISeal seal,
        ISessionOwner owner,
        long nowUs
    )
    {
        _owner = owner;
        PeerWindowBytes = peerWindowBytes;
        _envelope = new PacketEnvelope(token, seal, Counters);
        _associations = new AssociationTable(this, settings, opensEven, owner, nowUs);
        _path = new PathState(settings);
        var loss = new LossDetection(
            _path.Rtt,
            SessionSettings.AckDelayUs,
            SessionSettings.InitialProbeUs,
            SessionSettings.MinProbeUs,
            settings.MaxProbeUs
        );
        _received = new ReceivedPackets(SessionSettings.AckDelayUs);
        _sent = new SentPackets(loss, _path, _associations, owner, Counters);
        _failureDetector = new FailureDetector(settings, owner, _path.Rtt, nowUs);
        _keepalive = new Keepalive(settings.KeepaliveUs, nowUs);
        // Each confirmed link probe (a heartbeat between members) postpones the next keep-alive. The two intervals are similar,
        // so a keep-alive would often be sent just before the next probe. An extra delay avoids that. The delay is capped so that
        // two keep-alives can still be sent before the peer is declared unreachable.
        _keepaliveExtraDelayUs = Math.Clamp(
            (settings.UnreachableAfterUs - settings.KeepaliveUs) / 2 - settings.KeepaliveUs,
            0,
            settings.KeepaliveUs
        );
        _reader = new FrameReader(_associations, _sent, _envelope, _failureDetector, Counters);
        _builder = new PacketBuilder(_envelope, _associations, _received, _sent, _path, _failureDetector, _keepalive);
    }

    public ulong Token => _envelope.Token;

    /// <summary>Gets the cipher or checksum that protects the datagrams of this session.</summary>
    public ISeal Seal => _envelope.Seal;

    /// <summary>
    /// Gets or sets the sender's and receiver's member IDs for datagram headers. The IDs can change, because a member's host name
    /// may be resolved only after the handshake.
    /// </summary>
    public (ushort Origin, ushort Destination) Ids
    {
        get => _envelope.Ids;
        set => _envelope.Ids = value;
    }

    public long PeerWindowBytes { get; }

    /// <inheritdoc cref="Keepalive.GroupSize"/>
    public int KeepaliveGroupSize
    {
        get => _keepalive.GroupSize;
        set => _keepalive.GroupSize = value;
    }

    /// <summary>
    /// Gets whether the peer is reachable. The peer becomes unreachable if no round trip completes within
    /// <see cref="SessionSettings.UnreachableAfterUs"/>. The next round trip makes it reachable again.
    /// </summary>
    public bool Reachable => _failureDetector.Reachable;

    /// <summary>
    /// Gets whether the peer is suspected because no round trip completed within <see cref="SessionSettings.SuspectAfterUs"/>. A
    /// suspected peer still counts as reachable, but callers prefer other peers.
    /// </summary>
    public bool Suspected => _failureDetector.Suspected;

    /// <summary>Gets the time of the last activity on any association (open, close or received data), in microseconds.</summary>
    public long LastUsedUs => _associations.LastUsedUs;

    /// <summary>Gets the time of the last completed round trip, in microseconds.</summary>
    public long LastRoundTripUs => _failureDetector.LastRoundTripUs;

    /// <summary>Gets whether the peer has sent a BYE frame. If so, the caller must end the session.</summary>
    public bool IsClosedByPeer => _reader.IsClosedByPeer;

    public IReadOnlyList<Association> Associations => _associations.All;

    public SessionCounters Counters { get; } = new();

    public RttEstimator Rtt => _path.Rtt;

    public long BytesInFlight => _sent.BytesInFlight;

    public long CongestionWindowBytes => _path.Congestion.WindowBytes;

    /// <summary>Gets the current maximum datagram size in bytes.</summary>
    public int DatagramSize => _path.Mtu.Size;

    /// <summary>Gets the paths over which the most recently built datagram must be sent.</summary>
    public PathSelection Paths => _builder.Paths;

    /// <summary>Opens an association. <see cref="Association.OpenCallback"/> is invoked when the peer responds.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>The association, or null if the association limit or the memory budget is exhausted.</returns>
    public Association? Open(long nowUs)
    {
        var wasInUse = _associations.AreInUse;
        var association = _associations.Open(nowUs);
        // An unused session sends no keep-alives, so the time since its last round trip does not indicate a failure.
        if (association is not null && !wasInUse)
            _failureDetector.RestartTimeout(nowUs);
        return association;
    }

    /// <summary>Closes an association after its queued data has been sent. This method is idempotent.</summary>
    /// <param name="association">An association of this session.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void Close(Association association, long nowUs) => _associations.Close(association, nowUs);

    /// <summary>Ends the session and notifies each association once. The session must not be used afterwards.</summary>
    public void End() => _associations.End();

    /// <summary>Processes an authenticated and decrypted packet of this session.</summary>
    /// <param name="number">The packet number.</param>
    /// <param name="payload">The payload that contains the frames.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <param name="waitUs">
    /// The time for which the packet has waited for the receive thread, in microseconds. It does not count as queueing delay.
    /// </param>
    /// <returns>False if the peer violated the protocol limits, in which case the caller must end the session.</returns>
    public bool Receive(long number, ReadOnlySpan<byte> payload, long nowUs, long waitUs = 0)
    {
        Counters.PacketsIn++;
        Counters.BytesIn += payload.Length + _envelope.Overhead;
        var arrivedUs = nowUs - waitUs;
        if (!_received.Add(number, arrivedUs, out var inOrder))
        {
            Counters.Duplicates++;
            return true;
        }
        _failureDetector.OnReceiving(nowUs);
        var result = _reader.Read(payload, arrivedUs, nowUs, out var isAckEliciting);
        if (result == FrameResult.Ok)
        {
            if (isAckEliciting)
                _received.OnAckEliciting(inOrder, nowUs);
            return true;
        }
        Counters.Malformed++;
        return result != FrameResult.Violation;
    }

    /// <summary>Returns true if <see cref="Build"/> would produce a datagram now.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    public bool WantsToSend(long nowUs) => _builder.WantsToSend(nowUs);

    /// <summary>Builds the next datagram.</summary>
    /// <param name="datagram">
    /// The destination buffer, which must hold <see cref="SessionSettings.MaxDatagramBytes"/> bytes and at least
    /// <see cref="PathMtu.BaseSize"/> bytes.
    /// </param>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>The length of the datagram in bytes, or 0 if there is nothing to send.</returns>
    public int Build(Span<byte> datagram, long nowUs)
    {
        if (_failureDetector.IsOnDemand && _associations.HasData)
            _lastDataUs = nowUs;
        _keepalive.IsSlow = _failureDetector.IsOnDemand && Reachable && nowUs - _lastDataUs > ResponseExpectedUs;
        return _builder.Build(datagram, nowUs);
    }

    /// <summary>
    /// Enables or disables on-demand mode, which reduces the keep-alive rate unless the session has recently sent data. This
    /// makes it cheap to keep sessions with many rarely used peers.
    /// </summary>
    public void SetOnDemand(bool isOnDemand, long nowUs)
    {
        if (_failureDetector.IsOnDemand && !isOnDemand)
            _failureDetector.RestartTimeout(nowUs);
        _failureDetector.IsOnDemand = isOnDemand;
    }

    /// <summary>
    /// Builds a datagram with a BYE frame. The frame is not retransmitted, so the peer falls back to its timeout if the datagram
    /// is lost.
    /// </summary>
    /// <param name="datagram">
    /// The destination buffer, which must hold the header, <see cref="MinPayload"/> bytes and the trailer.
    /// </param>
    /// <returns>The length of the datagram in bytes.</returns>
    public int BuildBye(Span<byte> datagram)
    {
        var writer = new FrameWriter(_envelope.GetPayloadBuffer(datagram, datagram.Length));
        writer.WriteBye();
        writer.PadTo(MinPayload);
        return _envelope.Finish(datagram, writer.Length);
    }

    /// <summary>
    /// Returns the time at which <see cref="OnTimer"/> must be called next, in microseconds, or long.MaxValue if no timer is
    /// needed.
    /// </summary>
    public long NextDeadlineUs()
    {
        var nextUs = Math.Min(_sent.DeadlineUs, _received.DeadlineUs);
        if (!_associations.AreInUse)
            return nextUs;
        nextUs = Math.Min(Math.Min(nextUs, _path.Mtu.DeadlineUs), _keepalive.DeadlineUs);
        return Reachable ? Math.Min(nextUs, _failureDetector.DeadlineUs) : nextUs;
    }

    /// <summary>Runs the expired timers. The caller must call <see cref="Build"/> afterwards.</summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    public void OnTimer(long nowUs)
    {
        var timeouts = _sent.ProbeTimeouts;
        _sent.OnTimer(Reachable, nowUs);
        if (_sent.ProbeTimeouts > timeouts && Reachable && !Suspected)
            _owner.OnProbeTimeout();
        if (!_associations.AreInUse)
            return;
        _path.Mtu.OnTimer(nowUs);
        _keepalive.OnTimer(nowUs);
        if (Reachable && _failureDetector.DetectFailure(_sent.CountFailedProbes(nowUs), nowUs))
            OnPeerUnreachable(nowUs);
        _associations.AbortLingering(nowUs);
    }

    /// <summary>
    /// Confirms the handshake by scheduling an immediate PING. This first authenticated packet proves to the peer that the Hello
    /// was not a replay.
    /// </summary>
    public void ConfirmHandshake() => _keepalive.Trigger();

    /// <summary>
    /// Postpones the keep-alive because link probes have confirmed that the link works in both directions. Has no effect if a
    /// probe timeout has occurred since the last acknowledgement.
    /// </summary>
    public void OnLinkProbeConfirmed(long nowUs)
    {
        if (_sent.ProbeTimeouts == 0 && _failureDetector.OnLinkProbeConfirmed(nowUs))
            _keepalive.Postpone(nowUs, _keepaliveExtraDelayUs);
    }

    /// <summary>
    /// Reduces timer wake-ups after an idle session receives a packet. The acknowledgement is sent without the usual delay, and
    /// the next keep-alive is postponed until the peer's keep-alive is overdue.
    /// </summary>
    public void OnReceivedWhileIdle(long nowUs)
    {
        if (!_keepalive.IsSlow)
            return;
        _received.SkipAckDelay();
        _keepalive.Postpone(nowUs, _keepaliveExtraDelayUs);
    }

    /// <summary>Records that the peer's host reported the UDP port as unreachable.</summary>
    public void OnPortUnreachable() => _failureDetector.OnPortUnreachable();

    /// <summary>Counts a duplicate packet.</summary>
    public void CountDuplicate() => Counters.Duplicates++;

    /// <summary>
    /// Returns true if a packet number has been sent and is higher than the largest acknowledged packet number.
    /// </summary>
    public bool IsUnacknowledged(long number) => number > _sent.LargestAcked && number < _envelope.NextNumber;

    /// <inheritdoc cref="FailureDetector.AllowForLateness"/>
    public void AllowForLateness(long pauseUs, int multiplier, long nowUs) =>
        _failureDetector.AllowForLateness(pauseUs, multiplier, nowUs);

    /// <summary>
    /// Measures the path again after a route change. Datagrams are limited to 1,200 bytes until a probe confirms the new path
    /// MTU. The caller must call <see cref="Build"/> afterwards.
    /// </summary>
    public void OnPathChanged() => _path.OnPathChanged();

    /// <summary>
    /// Estimates how long the session's own traffic delays a new message, in the send queue and in the network. Any thread may
    /// call this method, because the result is only a hint.
    /// </summary>
    /// <param name="queuedBytes">The number of bytes that are queued or unacknowledged.</param>
    /// <returns>The delay in microseconds, or 0 if the peer has stopped responding, which no queue explains.</returns>
    public long EstimateSendDelayUs(long queuedBytes)
    {
        if (_sent.ProbeTimeouts > 1)
            return 0;
        var unsentBytes = Math.Max(0, queuedBytes - BytesInFlight);
        return _path.Queue.OwnUs + (unsentBytes * Rtt.SmoothedUs / CongestionWindowBytes);
    }

    private void OnPeerUnreachable(long nowUs)
    {
        _sent.OnPeerUnreachable(nowUs);
        Counters.Dropped += _associations.DropUnsent();
        _keepalive.Trigger();
        _owner.OnReachability(false, TimeSpan.FromMicroseconds(nowUs - LastRoundTripUs));
    }
}
