using System.Text;
using Akka.Actor;

namespace Firecloud.Transport.Remoting;

/// <summary>An actor of another system: frames go to it on the short way, whatever else by Akka.</summary>
/// <param name="ways">Those of this system.</param>
/// <param name="actor">As Akka has it.</param>
internal sealed class FrameRef(FrameWays ways, IActorRef actor) : ActorRefBase
{
    private readonly byte[] _path = Encoding.UTF8.GetBytes(actor.Path.ToSerializationFormat());
    private Known? _sender;
    private Frame? _atAkka;

    /// <inheritdoc/>
    public override ActorPath Path => actor.Path;

    /// <summary>Sends a frame on the short way; false where Akka has to take it.</summary>
    /// <remarks>What Akka was given before must not be overtaken: coordinators drop what comes out of order.</remarks>
    public bool TryWrite(ReadOnlySpan<byte> frame, IActorRef? sender) =>
        ways.HandleTo(actor.Path.Address) is { TakesFrames: true } handle
        && Volatile.Read(ref _atAkka) is not { IsWritten: false }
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
        var own = new Frame(frame.Bytes);
        Volatile.Write(ref _atAkka, own);
        ways.HandleTo(actor.Path.Address)?.LineUpBehind(own);
        actor.Tell(own, sender);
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
