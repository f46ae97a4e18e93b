using System.Text;
using Akka.Actor;

namespace Firecloud.Transport.Remoting;

/// <summary>
/// A reference to a remote actor that sends frames over the fast path and all other messages through Akka.Remote.
/// </summary>
/// <param name="ways">The fast path of the local actor system.</param>
/// <param name="actor">Akka's unwrapped reference to the remote actor.</param>
internal sealed class FrameRef(FrameWays ways, IActorRef actor) : ActorRefBase
{
    private readonly byte[] _path = PathOfRecipient(actor);
    private readonly bool _isEnabled = ways.IsEnabled;
    private Known? _sender;

    // The backlog that took this reference's most recent frame through Akka, or null if no frame has gone through Akka.
    private volatile AkkaBacklog? _backlog;

    /// <inheritdoc/>
    public override ActorPath Path => actor.Path;

    /// <summary>Returns the path of a remote actor as an envelope contains it.</summary>
    public static byte[] PathOfRecipient(IActorRef remote) => Encoding.UTF8.GetBytes(remote.Path.ToSerializationFormat());

    /// <summary>Sends a frame over the fast path. Returns false if the frame must go through Akka.Remote instead.</summary>
    /// <remarks>
    /// A frame must not overtake frames that are still queued in Akka.Remote, because coordinators drop reordered messages.
    /// </remarks>
    public bool TryWrite(ReadOnlySpan<byte> frame, IActorRef? sender) =>
        _isEnabled
        && ways.HandleTo(actor.Path.Address) is { TakesFrames: true } handle
        && (_backlog is not { } backlog || backlog == handle.Backlog)
        && handle.TryWrite(FrameEnvelope.Write(_path, sender is null ? [] : PathOf(sender), frame));

    /// <inheritdoc/>
    protected override void TellInternal(object message, IActorRef? sender)
    {
        if (message is not Frame frame)
        {
            actor.Tell(message, sender);
            return;
        }
        if (TryWrite(frame.Bytes.Span, sender))
            return;
        // Without an association, Akka never reports that this frame was written. The frame then goes into a new backlog that
        // never empties, so that the next frame also goes through Akka and cannot overtake this one.
        var backlog = ways.HandleTo(actor.Path.Address)?.Backlog ?? new AkkaBacklog();
        backlog.Send(actor, new Frame(frame.Bytes), sender);
        _backlog = backlog;
    }

    private byte[] PathOf(IActorRef sender)
    {
        var known = Volatile.Read(ref _sender);
        if (!ReferenceEquals(known?.Actor, sender))
            Volatile.Write(ref _sender, known = new Known(sender, ways.PathOf(sender)));
        return known!.Path;
    }

    private sealed record Known(IActorRef Actor, byte[] Path);
}
