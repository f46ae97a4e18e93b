using Akka.Actor;

namespace Firecloud.Transport.Remoting;

/// <summary>
/// An encoded message for one or more actors. The bytes are copied into a <see cref="Frame"/> only if the fast path is
/// unavailable.
/// </summary>
/// <param name="bytes">The encoded message. The caller may reuse the buffer after the last call to <see cref="SendTo"/>.</param>
/// <param name="minVersion">See <see cref="Frame.MinVersion"/>.</param>
/// <param name="mayBeOvertaken">See <see cref="Frame.MayBeOvertaken"/>.</param>
internal ref struct OutgoingFrame(ReadOnlySpan<byte> bytes, byte minVersion, bool mayBeOvertaken = false)
{
    private readonly ReadOnlySpan<byte> _bytes = bytes;
    private Frame? _copy;

    /// <summary>Sends the frame, unless the receiver may be unable to decode it.</summary>
    /// <returns>False if the frame was not sent. The caller can then send an encoding that all versions can decode.</returns>
    public bool SendTo(IActorRef receiver, IActorRef? sender)
    {
        if (receiver is FrameRef remote && remote.TryWrite(_bytes, sender, mayBeOvertaken, minVersion))
            return true;
        if (minVersion > 0)
            return false;
        _copy ??= new Frame(_bytes.ToArray());
        receiver.Tell(_copy, sender);
        return true;
    }
}
