using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.PubSub;

/// <summary>
/// Queues one user's Pub/Sub messages until the receiving member acknowledges them. Only one batch is in flight at a time, which
/// keeps the messages in order and limits how long they can delay replication traffic on the same connection.
/// </summary>
/// <param name="member">The index of the receiving member.</param>
internal sealed class PublishStream(int member)
{
    /// <summary>The time after which an unacknowledged batch is retransmitted, in milliseconds.</summary>
    public const int RetransmitMs = 250;

    /// <summary>
    /// The time after which publishers stop waiting for a member that does not respond to a batch, in milliseconds.
    /// </summary>
    public const int AckTimeoutMs = 1000;

    // The assumed maximum delay of a response. A member's start time is computed from the uptime in its response, so the result
    // can be too late by this much.
    private const int MaxResponseDelayMs = 1000;
    private const int MaxIdleCapacity = 4096;

    private readonly Queue<(Publication Source, int Index)> _unsent = [];
    private readonly List<(Publication Source, int Index)> _sent = []; // One entry for each part of the batch.
    private PublishBatch? _batch;
    private int _offset; // How many bytes of the first queued message were already sent in earlier batches.
    private ulong _receiverBoot;
    private int _transmissions;
    private long _firstSentMs;
    private long _lastSentMs;
    private long _silentSinceMs;
    private long _lastDroppedMs; // The publish time of the newest discarded message.
    private long _droppedBeforeBatch;
    private long _reportedDropped; // The number of discarded messages that no longer have to be reported to the member.

    /// <summary>Gets the total size of the messages that have not been sent completely, in bytes.</summary>
    public long UnsentBytes { get; private set; }

    public bool IsEmpty => _batch is null && _unsent.Count == 0 && !HasUnreportedLoss;

    /// <summary>Gets a value indicating whether a response was overdue and none has arrived since.</summary>
    public bool IsOverdue { get; private set; }

    /// <summary>Gets the number of messages that were discarded without an acknowledgement.</summary>
    public long Dropped { get; private set; }

    private bool HasUnreportedLoss => Dropped > _reportedDropped;

    public void Add(Publication publication)
    {
        for (var i = 0; i < publication.Messages.Count; i++)
        {
            _unsent.Enqueue((publication, i));
            UnsentBytes += publication.Messages[i].Size;
        }
    }

    /// <summary>
    /// Starts the next batch if none is in flight and there are messages to send or discarded messages to report.
    /// </summary>
    /// <param name="from">The index of the local member.</param>
    /// <param name="id">The ID of the batch, whose sequence number must exceed all earlier ones.</param>
    /// <param name="maxBytes">The approximate maximum size of the batch, in bytes.</param>
    public void StartBatch(int from, PublishBatchId id, int maxBytes)
    {
        if (_batch is not null || IsEmpty)
            return;
        var parts = new List<MessagePart>();
        for (var remainingBytes = maxBytes; _unsent.TryPeek(out var next); )
        {
            var message = next.Source.Messages[next.Index];
            remainingBytes -= message.Size - _offset;
            if (remainingBytes < 0 && parts.Count > 0)
                break;
            var payload = message.Payload;
            var length = Math.Min(maxBytes, message.Payload.Length - _offset);
            var bytes = length == payload.Length ? payload : payload[_offset..(_offset + length)];
            parts.Add(new MessagePart(message.Channel, payload.Length, _offset, bytes));
            _sent.Add(next);
            _offset += length;
            if (!parts[^1].IsLast)
                break;
            RemoveFirstUnsent();
        }
        _batch = new PublishBatch(from, id, _receiverBoot, parts) { FollowsLoss = HasUnreportedLoss };
        _transmissions = 0;
        _droppedBeforeBatch = Dropped;
    }

    /// <summary>Returns the batch if it must be sent or retransmitted now, and null otherwise.</summary>
    public PublishBatch? TakeTransmission(long nowMs)
    {
        if (_batch is null || (_transmissions > 0 && nowMs - _lastSentMs < RetransmitMs))
            return null;
        if (_transmissions++ == 0)
        {
            _firstSentMs = nowMs;
            _silentSinceMs = nowMs;
        }
        _lastSentMs = nowMs;
        if (!IsOverdue && nowMs - _silentSinceMs >= AckTimeoutMs)
        {
            IsOverdue = true;
            StopAwaiting();
        }
        return _batch;
    }

    public void OnAck(PublishAck ack)
    {
        if (ack.Id != _batch?.Id)
            return;
        // Match the counts to the messages from the end, because the receiver omits the count of the first message if it has
        // missed that message's beginning.
        for (int i = _sent.Count - 1, counted = ack.Receivers.Count; i >= 0; i--)
        {
            if (_batch.Parts[i].IsLast)
                _sent[i].Source.AddReceivers(member, _sent[i].Index, --counted >= 0 ? ack.Receivers[counted] : 0);
        }
        for (var i = 0; i < _sent.Count; i++)
        {
            if (_batch.Parts[i].IsLast && _sent[i].Index == _sent[i].Source.Messages.Count - 1)
                _sent[i].Source.StopAwaiting(member);
        }
        IsOverdue = false;
        _reportedDropped = Math.Max(_reportedDropped, _droppedBeforeBatch);
        EndBatch();
    }

    /// <summary>
    /// Handles a rejected batch. If the member reports a new boot ID, the stream switches to that ID. Otherwise, the member is
    /// still delivering the batch, and publishers keep waiting so that the stream does not overflow.
    /// </summary>
    public void OnRejection(PublishRejection rejection, long nowMs)
    {
        if (rejection.Id != _batch?.Id)
            return;
        _silentSinceMs = nowMs;
        IsOverdue = false;
        if (rejection.Boot == _receiverBoot)
            return;
        // Drop a batch that the member may have delivered before its restart, so that no message is delivered twice.
        var startedMs = nowMs - rejection.UptimeMs;
        if (_receiverBoot != 0 && _transmissions > 1 && _firstSentMs < startedMs)
            DropBatch();
        DropOlderThan(startedMs - MaxResponseDelayMs);
        // Do not report the loss of messages from before the member started, because its subscribers cannot have missed them.
        if (_lastDroppedMs < startedMs)
            _reportedDropped = Dropped;
        _receiverBoot = rejection.Boot;
        _transmissions = 0;
        if (_batch is not null)
            _batch = _batch with { ReceiverBoot = _receiverBoot, FollowsLoss = _batch.FollowsLoss && HasUnreportedLoss };
    }

    /// <summary>Stops publishers from waiting for this member's acknowledgements. Their queued messages are still sent.</summary>
    public void StopAwaiting()
    {
        foreach (var (source, _) in _sent.Concat(_unsent))
            source.StopAwaiting(member);
    }

    /// <summary>Discards the messages that were published before a time. A batch is discarded only as a whole.</summary>
    public void DropOlderThan(long limitMs)
    {
        if (_sent.Count > 0 && _sent[^1].Source.PublishedMs < limitMs)
            DropBatch();
        while (_unsent.TryPeek(out var next) && next.Source.PublishedMs < limitMs)
            DropFirstUnsent();
    }

    /// <summary>Discards the oldest message that has not been sent completely. There must be such a message.</summary>
    public void DropFirstUnsent() => CountDropped(RemoveFirstUnsent());

    private void CountDropped(Publication source)
    {
        source.StopAwaiting(member);
        Dropped++;
        _lastDroppedMs = Math.Max(_lastDroppedMs, source.PublishedMs);
    }

    // Discards the current batch. If the batch ends in the middle of a message, the rest of that message is discarded too,
    // because the receiver could append it to another message.
    private void DropBatch()
    {
        for (var i = 0; i < _sent.Count; i++)
        {
            if (_batch!.Parts[i].IsLast)
                CountDropped(_sent[i].Source);
        }
        if (_offset > 0)
            DropFirstUnsent();
        EndBatch();
    }

    private void EndBatch()
    {
        _batch = null;
        _sent.Clear();
    }

    private Publication RemoveFirstUnsent()
    {
        var (source, index) = _unsent.Dequeue();
        UnsentBytes -= source.Messages[index].Size;
        _offset = 0;
        if (_unsent.Count == 0 && _unsent.Capacity > MaxIdleCapacity)
            _unsent.TrimExcess();
        return source;
    }
}
