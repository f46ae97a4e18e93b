using Akka.Actor;

namespace Firecloud.Transport.Remoting;

/// <summary>
/// An encoded message for one or more actors. The bytes are copied into a <see cref="Frame"/> only if the fast path is
/// unavailable.
/// </summary>
/// <param name="bytes">The encoded message. The caller may reuse the buffer after the last call to <see cref="SendTo"/>.</param>
/// <param name="mayBeOvertaken">See <see cref="Frame.MayBeOvertaken"/>.</param>
internal ref struct OutgoingFrame(ReadOnlySpan<byte> bytes, bool mayBeOvertaken = false)
{
    private readonly ReadOnlySpan<byte> _bytes = bytes;
    private Frame? _copy;

    public void SendTo(IActorRef receiver, IActorRef? sender)
    {
        if (receiver is FrameRef remote && remote.TryWrite(_bytes, sender, mayBeOvertaken))
            return;
        _copy ??= new Frame(_bytes.ToArray());
        receiver.Tell(_copy, sender);
    }
}
