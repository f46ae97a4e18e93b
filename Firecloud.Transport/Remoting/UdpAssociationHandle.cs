// Exposes an association to Akka.Remote. Akka's Transport.cs defines the contract. Experiments showed these requirements: Write
// must never throw or block, Disassociated must be delivered exactly once as the last event, and messages that arrive before Akka
// registers a listener must be buffered.
using Akka.Actor;
using Akka.Remote.Transport;
using Firecloud.Common.Timing;
using Firecloud.Transport.Sessions;
using Google.Protobuf;

namespace Firecloud.Transport.Remoting;

internal sealed class UdpAssociationHandle : AssociationHandle, IAssociationSink
{
    // The minimum size of a frame that later frames may overtake. Smaller frames stay in order, because a replica processes
    // deltas and commit log entries most efficiently in the order in which they were sent.
    private const int MinBackgroundBytes = 2 << 20;

    // The limits for the messages of a client that are not permitted frames. Each one costs a log entry or waits in a mailbox of
    // Akka.Remote, whereas a real client sends only a handshake and a rare heartbeat.
    private const int MaxOtherMessagesPerSecond = 256;
    private const int MaxControlMessageBytes = 1024;

    private readonly AssociationChannel _owner;
    private readonly Association _association;
    private readonly int _maxMessageBytes;
    private readonly DisassociateInfo _closeReason;
    private readonly MessageGuard? _guard;
    private readonly FrameFastPath _fastPath;
    private readonly FrameDelivery _frames;
    private readonly ClientRoute? _client;
    private readonly Lock _gate = new();
    private long _otherMessagesSinceUs;
    private int _otherMessages;

    // Buffers events until Akka registers a listener, and is null afterwards.
    private Queue<IHandleEvent>? _bufferedEvents = new();
    private IHandleEventListener? _listener;
    private long _bufferedBytes;

    // True once the handle is registered with the fast path. Only Akka's writer uses this field.
    private bool _isRegistered;
    private bool _hasWritten;
    private volatile bool _isAkkaBackpressured;
    private volatile bool _isClosed;

    public UdpAssociationHandle(
        Address local,
        Address remote,
        AssociationChannel owner,
        Association association,
        int maxMessageBytes,
        DisassociateInfo closeReason,
        long nowUs,
        FrameFastPath fastPath,
        MessageGuard? guard = null,
        AddressTranslation? translation = null,
        bool isClient = false
    )
        : base(local, remote)
    {
        _fastPath = fastPath;
        _client = isClient && fastPath.IsEnabled ? new ClientRoute { Handle = this } : null;
        _frames = new FrameDelivery(fastPath, translation, _client);
        Translation = translation;
        _owner = owner;
        _association = association;
        _maxMessageBytes = maxMessageBytes;
        _closeReason = closeReason;
        OpenedAtUs = nowUs;
        _guard = guard;
        // The continuation runs synchronously on an Akka actor's thread, so it must be short. It only sets the listener and
        // delivers the buffered events.
        ReadHandlerSource.Task.ContinueWith(
            OnListener,
            CancellationToken.None,
            TaskContinuationOptions.ExecuteSynchronously | TaskContinuationOptions.OnlyOnRanToCompletion,
            TaskScheduler.Default
        );
    }

    /// <summary>Gets the time at which the association was opened, in microseconds.</summary>
    public long OpenedAtUs { get; }

    /// <summary>Gets the frames for this association that are queued inside Akka.Remote.</summary>
    public AkkaBacklog Backlog { get; } = new();

    /// <summary>
    /// Gets the mapping between the local address and the NAT address that the peer sees, or null if they are the same.
    /// </summary>
    public AddressTranslation? Translation { get; }

    public bool IsClaimed => ReadHandlerSource.Task.IsCompleted;

    /// <inheritdoc/>
    public override bool Write(ByteString payload)
    {
        var message = Translation?.TranslateOutgoing(payload.Memory) ?? payload.Memory;
        // Akka enforces the size limit itself, so an oversized payload indicates a bug in a higher layer. Drop and count the
        // payload instead of rejecting it, because Akka would retry a rejected write forever.
        if (message.Length > _maxMessageBytes)
            return _owner.CountDropped();
        // If the write is rejected, Akka retries it later.
        _isAkkaBackpressured = !_owner.Write(_association, message, isFrame: false, isHandshake: !_hasWritten);
        // Report Akka's first write (its handshake) as successful even if the association is already closed. Akka ignores the
        // Disassociated event until that write succeeds, and would not reconnect until its handshake timed out.
        if (_isAkkaBackpressured)
            return !_hasWritten && _association.Sender.IsClosed && _owner.CountDropped();
        _hasWritten = true;
        Backlog.OnWritten(payload.Span);
        // Enable the fast path only after Akka has written an actor message to this association. If both endpoints connect
        // concurrently, two associations exist, and the peer reads from only one. Akka sends acknowledgements on both, so only an
        // actor message identifies the right one.
        if (!_isRegistered && FrameEnvelope.IsForActor(payload.Span))
        {
            _isRegistered = true;
            _fastPath.Add(this);
            if (_isClosed)
                _fastPath.Remove(this);
        }
        return true;
    }

    /// <summary>Gets whether frames may currently bypass Akka.Remote.</summary>
    /// <remarks>
    /// Frames must not bypass Akka while it is waiting for send buffer space. They would take that space and starve Akka's queued
    /// messages.
    /// </remarks>
    public bool CanUseFastPath => !_isClosed && !_isAkkaBackpressured && Backlog.IsEmpty;

    /// <summary>Returns true if the association can accept more data.</summary>
    /// <param name="maxBacklogBytes">The maximum number of bytes that may be queued inside Akka.Remote.</param>
    public bool HasCapacity(long maxBacklogBytes) =>
        _isClosed || (!_isAkkaBackpressured && _association.Sender.HasCapacity && Backlog.Bytes <= maxBacklogBytes);

    /// <summary>Gets the result of <see cref="Session.EstimateSendDelayUs"/> for this association.</summary>
    public long SendDelayUs => _association.Session.EstimateSendDelayUs(_association.Sender.QueuedBytes);

    /// <summary>Gets <see cref="SendDelayUs"/> without the large frames that later frames overtake.</summary>
    public long ForegroundDelayUs => _association.Session.EstimateSendDelayUs(_association.Sender.ForegroundBytes);

    /// <inheritdoc cref="StreamReceiver.IncomingOffset"/>
    public long? IncomingOffset => _association.Receiver.IncomingOffset;

    /// <inheritdoc cref="StreamSender.HasBackground"/>
    public bool HasBackground => _association.Sender.HasBackground;

    /// <summary>Sends a message from the calling thread, bypassing Akka.Remote.</summary>
    /// <param name="message">A message created by <see cref="FrameEnvelope.Write"/>.</param>
    /// <param name="mayBeOvertaken">True if later messages may arrive before this one.</param>
    /// <returns>False if the message was not accepted and must go through Akka.Remote.</returns>
    public bool TryWrite(ArraySegment<byte> message, bool mayBeOvertaken)
    {
        var isBackground = mayBeOvertaken && message.Count > MinBackgroundBytes;
        return message.Count <= _maxMessageBytes
            && _owner.Write(_association, message, isFrame: true, isHandshake: false, isBackground);
    }

    /// <inheritdoc/>
    [Obsolete("Obsolete in Akka.Remote. Use the overload that takes a reason.")]
    public override void Disassociate()
    {
        lock (_gate)
        {
            _isClosed = true;
            _bufferedEvents?.Clear();
        }
        _client?.Handle = null;
        _fastPath.Remove(this);
        _owner.CloseLater(_association);
    }

    public void Deliver(ReadOnlyMemory<byte> message)
    {
        if (_otherMessages > MaxOtherMessagesPerSecond)
            return;
        var isFrame = FrameEnvelope.TryRead(message.Span, out var envelope);
        var error = isFrame ? _guard?.Check(envelope) : _guard?.Check(message.Span);
        if (error is { } violation and not MessageError.None)
        {
            _owner.CountRejected(violation);
            CountOtherMessage();
            return;
        }
        if (!isFrame && _client is not null)
            isFrame = FrameEnvelope.TryReadChecked(message.Span, out envelope);
        if (isFrame && _frames.TryDeliver(message, envelope))
            return;
        CountOtherMessage();
        if (_client is not null && message.Length > MaxControlMessageBytes)
        {
            _owner.CountRejected(MessageError.NotAllowed);
            return;
        }
        var payload = new InboundPayload(UnsafeByteOperations.UnsafeWrap(Translation?.TranslateIncoming(message) ?? message));
        lock (_gate)
        {
            if (_isClosed)
                return;
            if (_listener is not null)
                _listener.Notify(payload);
            else
            {
                // Only Akka's handshake messages are expected before a listener exists. Close the association if the peer sends
                // more than twice the maximum message size.
                _bufferedBytes += message.Length;
                if (_bufferedBytes <= 2L * _maxMessageBytes)
                    _bufferedEvents!.Enqueue(payload);
                else
                    _owner.CloseLater(_association);
            }
        }
    }

    public void OnClosed()
    {
        var disassociated = new Disassociated(_closeReason);
        _client?.Handle = null;
        _fastPath.Remove(this);
        lock (_gate)
        {
            if (_isClosed)
                return;
            _isClosed = true;
            if (_listener is not null)
                _listener.Notify(disassociated);
            else
                _bufferedEvents!.Enqueue(disassociated);
        }
    }

    /// <summary>
    /// Compares by reference, because two distinct associations between the same addresses can exist at the same time.
    /// </summary>
    public override bool Equals(object? obj) => ReferenceEquals(this, obj);

    /// <inheritdoc/>
    public override int GetHashCode() => System.Runtime.CompilerServices.RuntimeHelpers.GetHashCode(this);

    // Closes the association of a client that exceeds the rate.
    private void CountOtherMessage()
    {
        if (_client is null)
            return;
        var nowUs = MonotonicClock.NowUs;
        if (nowUs - _otherMessagesSinceUs >= 1_000_000)
        {
            _otherMessagesSinceUs = nowUs;
            _otherMessages = 0;
        }
        _otherMessages++;
        if (_otherMessages <= MaxOtherMessagesPerSecond)
            return;
        OnClosed();
        _owner.CloseLater(_association);
    }

    private void OnListener(Task<IHandleEventListener> listener)
    {
        lock (_gate)
        {
            _listener = listener.Result;
            while (_bufferedEvents!.TryDequeue(out var buffered))
                _listener.Notify(buffered);
            _bufferedEvents = null;
        }
    }
}
