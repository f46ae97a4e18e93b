using Akka.Actor;

namespace Firecloud.Transport.Remoting;

/// <summary>
/// An encoded message for one or more actors. The bytes are copied into a <see cref="Frame"/> only if the fast path is
/// unavailable.
/// </summary>
/// <param name="bytes">The encoded message. The caller may reuse the buffer after the last call to <see cref="SendTo"/>.</param>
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
