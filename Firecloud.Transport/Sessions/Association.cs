// An association is a bidirectional stream within a session that carries one Akka.Remote connection. The lock of the owning link
// protects its state.
namespace Firecloud.Transport.Sessions;

internal enum AssociationState
{
    Opening, // The local endpoint has requested the association and is waiting for the peer's response.
    Open,
    Closing, // The local endpoint has closed the association and is sending the remaining data.
    Closed,
}

/// <summary>
/// Receives the messages of an association. Implementations must return quickly and must not throw, because they are called under
/// the link lock.
/// </summary>
internal interface IAssociationSink
{
    void Deliver(ReadOnlyMemory<byte> message);

    /// <summary>
    /// Called when the peer closes the association or the session ends. This is the last call and occurs at most once.
    /// </summary>
    void OnClosed();
}

internal sealed class Association(long id, Session session, StreamSender sender, StreamReceiver receiver)
{
    public long Id { get; } = id;

    public Session Session { get; } = session;

    public StreamSender Sender { get; } = sender;

    public StreamReceiver Receiver { get; } = receiver;

    public AssociationState State { get; set; }

    /// <summary>Gets or sets the receiver of incoming messages, which must be set before the first message can arrive.</summary>
    public IAssociationSink? Sink { get; set; }

    /// <summary>
    /// Gets or sets the callback for a locally opened association. The callback is invoked once, with true if the peer accepts
    /// the association and false otherwise.
    /// </summary>
    public Action<bool>? OpenCallback { get; set; }

    /// <summary>Gets or sets the final size of the peer's stream, or -1 if the peer has not closed the stream.</summary>
    public long PeerFinalSize { get; set; } = -1;

    /// <summary>Gets or sets the time at which the local endpoint closed the association, in microseconds.</summary>
    public long ClosedAtUs { get; set; }

    /// <summary>Gets or sets whether the peer has acknowledged the local CLOSE frame.</summary>
    public bool IsCloseAcked { get; set; }

    /// <summary>
    /// Gets whether the association was closed locally and the peer has acknowledged all data and the CLOSE frame.
    /// </summary>
    public bool IsFinished => State == AssociationState.Closing && IsCloseAcked && Sender.IsFlushed;
}
