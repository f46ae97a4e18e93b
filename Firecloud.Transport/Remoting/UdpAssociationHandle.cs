// UdpAssociationHandle.cs - an association as Akka sees it: the contract is in Akka's Transport.cs, what it really needs was
// measured: Write must never throw or block, Disassociated comes once and last, messages that come before Akka listens wait.
using Akka.Actor;
using Akka.Remote.Transport;
using Firecloud.Transport.Sessions;
using Google.Protobuf;

namespace Firecloud.Transport.Remoting;

internal sealed class UdpAssociationHandle : AssociationHandle, IAssociationSink
{
    private readonly AssociationHandles _owner;
    private readonly Association _association;
    private readonly int _maxMessageBytes;
    private readonly MessageGuard? _guard;
    private readonly FrameWays _ways;
    private readonly FrameDelivery _frames;
    private readonly Lock _gate = new();
    private Queue<IHandleEvent>? _early = new(); // null once there is a listener
    private IHandleEventListener? _listener;
    private long _earlyBytes;
    private bool _isOpen; // for frames; only Akka's writer
    private volatile bool _akkaWaits;
    private volatile bool _ended;

    public UdpAssociationHandle(
        Address local,
        Address remote,
        AssociationHandles owner,
        Association association,
        int maxMessageBytes,
        long nowUs,
        FrameWays ways,
        MessageGuard? guard = null
    )
        : base(local, remote)
    {
        (_ways, _frames) = (ways, new FrameDelivery(ways));
        (_owner, _association, _maxMessageBytes, OpenedAtUs, _guard) = (owner, association, maxMessageBytes, nowUs, guard);
        // Runs on the thread of the actor that completes it, so it only swaps the listener and hands over what waits.
        ReadHandlerSource.Task.ContinueWith(
            OnListener,
            CancellationToken.None,
            TaskContinuationOptions.ExecuteSynchronously | TaskContinuationOptions.OnlyOnRanToCompletion,
            TaskScheduler.Default
        );
    }

    /// <summary>Microseconds.</summary>
    public long OpenedAtUs { get; }

    /// <summary>The frames for this association that wait inside Akka.Remote.</summary>
    public AkkaBacklog Backlog { get; } = new();

    public bool IsClaimed => ReadHandlerSource.Task.IsCompleted;

    /// <inheritdoc/>
    public override bool Write(ByteString payload)
    {
        // Akka checked its limit before it wrapped the message. More than the slack is a bug above; refusing would make Akka
        // try for ever, so it is dropped and counted like any message that is too long.
        if (payload.Length > _maxMessageBytes)
            return _owner.CountDropped();
        // Akka tries again later.
        _akkaWaits = !_owner.Write(_association, payload.Memory, isFrame: false);
        if (_akkaWaits)
            return false;
        Backlog.OnWritten(payload.Span);
        // Of two associations that were opened at the same time Akka reads only the one that the other side writes to. It
        // acknowledges on either.
        if (!_isOpen && FrameEnvelope.IsForActor(payload.Span))
        {
            _isOpen = true;
            _ways.Add(this);
            if (_ended)
                _ways.Remove(this);
        }
        return true;
    }

    /// <summary>Whether frames may go past Akka now.</summary>
    /// <remarks>Not while Akka waits for room: they would take it, and what Akka holds would come too late or never.</remarks>
    public bool TakesFrames => !_ended && !_akkaWaits && Backlog.IsEmpty;

    /// <summary>See <see cref="FrameWays.HasRoom"/>.</summary>
    /// <param name="maxBacklogBytes">The max number of bytes that may wait inside Akka.Remote.</param>
    public bool HasRoom(long maxBacklogBytes) =>
        _ended || (!_akkaWaits && _association.Sender.HasRoom && Backlog.Bytes <= maxBacklogBytes);

    /// <summary>Sends a message past Akka, from the calling thread.</summary>
    /// <param name="message">Of <see cref="FrameEnvelope.Write"/>.</param>
    /// <returns>False where only Akka can say what is to be done with it.</returns>
    public bool TryWrite(ArraySegment<byte> message) =>
        message.Count <= _maxMessageBytes && _owner.Write(_association, message, isFrame: true);

    /// <inheritdoc/>
    [Obsolete("Akka's own; use the overload with a reason")]
    public override void Disassociate()
    {
        lock (_gate)
        {
            _ended = true;
            _early?.Clear();
        }
        _ways.Remove(this);
        _owner.CloseLater(_association);
    }

    public void Deliver(ReadOnlyMemory<byte> message)
    {
        if (!_owner.Allows(_guard, message.Span) || _frames.TryDeliver(message))
            return;
        var payload = new InboundPayload(UnsafeByteOperations.UnsafeWrap(message));
        lock (_gate)
        {
            if (_ended)
                return;
            if (_listener is not null)
                _listener.Notify(payload);
            else
            {
                // Only handshakes come this early. A peer that sends more than one largest message is cut off.
                _earlyBytes += message.Length;
                if (_earlyBytes <= 2L * _maxMessageBytes)
                    _early!.Enqueue(payload);
                else
                    _owner.CloseLater(_association);
            }
        }
    }

    public void Closed()
    {
        // Unknown keeps Akka's resend state; Shutdown and Quarantined would drop or poison it.
        var end = new Disassociated(DisassociateInfo.Unknown);
        _ways.Remove(this);
        lock (_gate)
        {
            if (_ended)
                return;
            _ended = true;
            if (_listener is not null)
                _listener.Notify(end);
            else
                _early!.Enqueue(end);
        }
    }

    /// <summary>By reference: two associations between the same addresses are normal and must not be mixed up.</summary>
    public override bool Equals(object? obj) => ReferenceEquals(this, obj);

    /// <inheritdoc/>
    public override int GetHashCode() => System.Runtime.CompilerServices.RuntimeHelpers.GetHashCode(this);

    private void OnListener(Task<IHandleEventListener> listener)
    {
        lock (_gate)
        {
            _listener = listener.Result;
            while (_early!.TryDequeue(out var waiting))
                _listener.Notify(waiting);
            _early = null;
        }
    }
}
