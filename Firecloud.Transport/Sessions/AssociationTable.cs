// The lock of the owning link protects the types in this file.
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

/// <summary>
/// Opens, accepts and closes the associations of one session, accounts for their memory and queues their control frames.
/// </summary>
internal sealed class AssociationTable
{
    private const int MaxControlFrames = 4_096;

    private readonly Session _session;
    private readonly SessionSettings _settings;
    private readonly ISessionOwner _owner;
    private readonly AssociationIds _ids;
    private readonly ReceiveSlab _slab = new();
    private readonly Dictionary<long, Association> _byId = [];
    private readonly List<Association> _all = [];

    /// <summary>Initializes an empty association table.</summary>
    /// <param name="session">The session that owns the associations.</param>
    /// <param name="settings">The limits of the session.</param>
    /// <param name="opensEven">True if the local endpoint uses even association IDs, and false if it uses odd IDs.</param>
    /// <param name="owner">The session owner, which accepts or rejects the associations that the peer opens.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public AssociationTable(Session session, SessionSettings settings, bool opensEven, ISessionOwner owner, long nowUs)
    {
        _session = session;
        _settings = settings;
        _owner = owner;
        LastUsedUs = nowUs;
        _ids = new AssociationIds(opensEven);
    }

    public List<Association> All => _all;

    /// <summary>Gets the queue of OPEN, OPEN_OK and CLOSE frames to send.</summary>
    public Queue<FrameRecord> ControlFrames { get; } = new();

    /// <summary>Gets the time of the last activity on any association (open, close or received data), in microseconds.</summary>
    public long LastUsedUs { get; private set; }

    /// <summary>
    /// Gets whether the session is in use, because it has associations or is kept open permanently. The peer's liveness is
    /// monitored while the session is in use.
    /// </summary>
    public bool AreInUse => _settings.IsPersistent || _all.Count > 0;

    /// <summary>Gets whether any association has data to send.</summary>
    public bool HasData
    {
        get
        {
            foreach (var association in _all)
            {
                if (association.Sender.HasData && association.State != AssociationState.Opening)
                    return true;
            }
            return false;
        }
    }

    public Association? Find(long id) => _byId.TryGetValue(id, out var association) ? association : null;

    /// <summary>Creates an association and queues its OPEN frame.</summary>
    /// <returns>The association, or null if the association limit or the memory budget is exhausted.</returns>
    public Association? Open(long nowUs)
    {
        if (!TryReserveAssociation())
            return null;
        var association = Add(_ids.Next(), AssociationState.Opening, nowUs);
        ControlFrames.Enqueue(new FrameRecord(FrameType.Open, association.Id, association, 0, 0));
        return association;
    }

    /// <summary>Closes an association after its queued data has been sent. This method is idempotent.</summary>
    public void Close(Association association, long nowUs)
    {
        if (association.State is AssociationState.Closing or AssociationState.Closed)
            return;
        association.Sender.Close();
        association.State = AssociationState.Closing;
        association.ClosedAtUs = nowUs;
        LastUsedUs = nowUs;
        ControlFrames.Enqueue(new FrameRecord(FrameType.Close, association.Id, association, association.Sender.End, 0));
        TakeOpenCallback(association)?.Invoke(false);
    }

    /// <summary>Ends all associations and notifies each of them once.</summary>
    public void End()
    {
        foreach (var association in _all.ToArray())
            EndByPeer(association);
        ControlFrames.Clear();
    }

    /// <summary>Processes an OPEN frame from the peer.</summary>
    /// <returns>False if the peer violated the protocol limits.</returns>
    public bool OnOpen(long id, long nowUs)
    {
        // Limit the control queue. Otherwise, a peer could grow the queue without bound by sending OPEN frames and never
        // acknowledging the responses.
        if (_ids.IsLocal(id) || ControlFrames.Count > MaxControlFrames)
            return false;
        if (_byId.ContainsKey(id))
        {
            ControlFrames.Enqueue(new FrameRecord(FrameType.OpenOk, id, null, 0, 0));
            return true;
        }
        if (!_ids.TryRecordPeerId(id, out var isNew))
            return false;
        if (isNew && TryReserveAssociation())
        {
            var association = Add(id, AssociationState.Open, nowUs);
            association.Sink = _owner.OnAccepted(association);
            if (association.Sink is not null)
            {
                ControlFrames.Enqueue(new FrameRecord(FrameType.OpenOk, id, null, 0, 0));
                return true;
            }
            Remove(association);
        }
        ControlFrames.Enqueue(new FrameRecord(FrameType.Close, id, null, 0, 1));
        return true;
    }

    /// <summary>Marks a locally opened association as accepted by the peer.</summary>
    public static void OnAccepted(Association association)
    {
        if (association.State != AssociationState.Opening)
            return;
        association.State = AssociationState.Open;
        TakeOpenCallback(association)?.Invoke(true);
    }

    /// <summary>
    /// Records that a STREAM or CLOSE frame arrived, and ends the association if the peer's stream is complete.
    /// </summary>
    public void OnFrameReceived(Association association, long nowUs)
    {
        LastUsedUs = nowUs;
        if (association.PeerFinalSize >= 0 && association.Receiver.NextOffset >= association.PeerFinalSize)
            EndByPeer(association);
    }

    /// <summary>Records that the peer has acknowledged a frame.</summary>
    public void OnAcked(in FrameRecord frame)
    {
        if (frame.Association is not { } association || association.State == AssociationState.Closed)
            return;
        if (frame.Type == FrameType.Stream)
            association.Sender.OnAcked(frame.Offset, frame.Length);
        else if (frame.Type == FrameType.Close)
            association.IsCloseAcked = true;
        if (association.IsFinished)
            Remove(association);
    }

    /// <summary>Queues a frame for retransmission.</summary>
    public void QueueRetransmission(in FrameRecord frame)
    {
        if (frame.Type == FrameType.Stream)
            frame.Association!.Sender.OnLost(frame.Offset, frame.Length);
        else
            ControlFrames.Enqueue(frame);
    }

    /// <summary>Drops the unsent messages of all associations after the peer has become unreachable.</summary>
    /// <returns>The number of dropped messages.</returns>
    public int DropUnsent()
    {
        var dropped = 0;
        foreach (var association in _all)
            dropped += association.Sender.DropUnsent();
        return dropped;
    }

    /// <summary>Aborts the closing associations whose remaining data the peer has not acknowledged in time.</summary>
    public void AbortLingering(long nowUs)
    {
        for (var i = _all.Count - 1; i >= 0; i--)
        {
            var association = _all[i];
            if (association.State != AssociationState.Closing || nowUs < association.ClosedAtUs + SessionSettings.LingerUs)
                continue;
            association.Sender.Abandon();
            ControlFrames.Enqueue(new FrameRecord(FrameType.Close, association.Id, null, 0, 1));
            Remove(association);
        }
    }

    // Checks the association limit and reserves the memory of one association from the client budget.
    private bool TryReserveAssociation() =>
        _all.Count < _settings.MaxAssociations && _settings.Account?.TryReserve(PeerMemoryLimit.AssociationBytes) != false;

    private Association Add(long id, AssociationState state, long nowUs)
    {
        var windowBytes = Math.Min(_session.PeerWindowBytes, _settings.ReceiveWindowBytes);
        var sender = new StreamSender(_settings.QueueCapBytes, windowBytes, _settings.Account);
        var receiver = new StreamReceiver(_settings.ReceiveWindowBytes, _settings.MaxMessageBytes, _slab, _settings.Account);
        var association = new Association(id, _session, sender, receiver) { State = state };
        _byId.Add(id, association);
        _all.Add(association);
        LastUsedUs = nowUs;
        return association;
    }

    private void Remove(Association association)
    {
        association.State = AssociationState.Closed;
        association.Sender.Abandon();
        association.Receiver.Release();
        _settings.Account?.Release(PeerMemoryLimit.AssociationBytes);
        _byId.Remove(association.Id);
        _all.Remove(association);
    }

    private void EndByPeer(Association association)
    {
        var wasClosedLocally = association.State == AssociationState.Closing;
        Remove(association);
        var callback = TakeOpenCallback(association);
        if (callback is not null)
            callback(false);
        else if (!wasClosedLocally)
            association.Sink?.OnClosed();
    }

    private static Action<bool>? TakeOpenCallback(Association association)
    {
        var callback = association.OpenCallback;
        association.OpenCallback = null;
        return callback;
    }
}

/// <summary>
/// Allocates association IDs and tracks the IDs that the peer has used. One endpoint uses even IDs and the other uses odd IDs.
/// IDs are never reused.
/// </summary>
/// <param name="opensEven">True if the local endpoint uses even IDs, and false if it uses odd IDs.</param>
internal sealed class AssociationIds(bool opensEven)
{
    // The association IDs that the peer has used. They are all even or all odd, so they are stored divided by two to form
    // contiguous ranges.
    private readonly RangeSet _peerIds = new();
    private long _next = opensEven ? 0 : 1;

    public long Next()
    {
        var id = _next;
        _next += 2;
        return id;
    }

    public bool IsLocal(long id) => (id & 1) == (_next & 1);

    /// <summary>Records an association ID that the peer has used.</summary>
    /// <param name="id">An association ID with the peer's parity.</param>
    /// <param name="isNew">True if the peer has not used the ID before.</param>
    /// <returns>False if the peer's IDs form too many separate ranges to be tracked.</returns>
    public bool TryRecordPeerId(long id, out bool isNew)
    {
        isNew = _peerIds.Add(id >> 1, (id >> 1) + 1) > 0;
        return _peerIds.Count <= AckRanges.MaxTrackedRanges;
    }
}
