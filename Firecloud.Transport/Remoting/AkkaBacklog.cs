// Tracks the frames that wait inside Akka.Remote for one association. Akka keeps messages to one address in order, so the backlog
// is empty once the most recent frame has been written. That frame is recognized by its content, so it does not matter which
// threads Akka uses to serialize and to write it.
using Akka.Actor;

namespace Firecloud.Transport.Remoting;

/// <summary>
/// Tracks the outgoing frames that Akka.Remote has queued but not yet written to the transport. This class is thread-safe.
/// </summary>
internal sealed class AkkaBacklog
{
    private readonly Lock _gate = new();
    private readonly Queue<Frame> _unserialized = [];
    private volatile Frame? _last;
    private long _bytes;

    /// <summary>
    /// Gets whether Akka has written all queued frames. If so, a new frame can bypass Akka without overtaking earlier frames.
    /// </summary>
    public bool IsEmpty => _last is null;

    /// <summary>Gets an upper bound on the total size, in bytes, of the queued frames that Akka has not serialized yet.</summary>
    /// <remarks>
    /// A frame is subtracted from the total when Akka serializes it, rather than when Akka writes it. Otherwise, an oversized
    /// frame, which Akka drops after serialization, would be counted forever.
    /// </remarks>
    public long Bytes
    {
        get
        {
            if (IsEmpty)
                return 0;
            lock (_gate)
            {
                RemoveSerialized();
                return _bytes;
            }
        }
    }

    /// <summary>Sends a frame through Akka.Remote and adds it to the backlog.</summary>
    /// <param name="recipient">Akka's unwrapped reference to the remote actor.</param>
    /// <param name="frame">The frame to send. The instance must not be sent more than once.</param>
    /// <param name="sender">The sender, or null.</param>
    public void Send(IActorRef recipient, Frame frame, IActorRef? sender)
    {
        // Enqueue and send under one lock, so that the backlog has the same order as Akka's mailbox.
        lock (_gate)
        {
            RemoveSerialized();
            _unserialized.Enqueue(frame);
            _bytes += frame.Bytes.Length;
            _last = frame;
            recipient.Tell(frame, sender);
        }
    }

    /// <summary>
    /// Records that Akka.Remote has passed a message to the transport. If the message contains the last frame that was queued in
    /// Akka.Remote, no frames remain in the backlog.
    /// </summary>
    public void OnWritten(ReadOnlySpan<byte> message)
    {
        if (_last is not { IsSerialized: true } last || message.IndexOf(last.Bytes.Span) < 0)
            return;
        lock (_gate)
        {
            RemoveSerialized();
            if (ReferenceEquals(_last, last))
                _last = null;
        }
    }

    // Akka serializes frames in order. Once it has serialized the last frame, it has serialized or dropped every earlier one.
    private void RemoveSerialized()
    {
        while (_unserialized.TryPeek(out var frame) && (frame.IsSerialized || _last is { IsSerialized: true }))
            _bytes -= _unserialized.Dequeue().Bytes.Length;
    }
}
