using Akka.Actor;
using Firecloud.Transport.Remoting;

namespace Firecloud.Transport;

/// <summary>Bytes for one or several actors. They become a <see cref="Frame"/> only where there is no short way.</summary>
/// <param name="bytes">The message; not used after the last <see cref="SendTo"/>.</param>
internal ref struct OutgoingFrame(ReadOnlySpan<byte> bytes)
{
    private readonly ReadOnlySpan<byte> _bytes = bytes;
    private Frame? _copy;

    public void SendTo(IActorRef receiver, IActorRef? sender)
    {
        if (receiver is not FrameRef remote || !remote.TryWrite(_bytes, sender))
            receiver.Tell(_copy ??= new Frame(_bytes.ToArray()), sender);
    }
}
