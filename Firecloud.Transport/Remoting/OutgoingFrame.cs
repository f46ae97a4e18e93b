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
        if (receiver is not FrameRef remote || !remote.TryWrite(_bytes, sender, mayBeOvertaken))
            receiver.Tell(_copy ??= new Frame(_bytes.ToArray()), sender);
    }

    /// <summary>
    /// Sends a frame that only some protocol versions can decode. It is written to the current session or not at all, so it
    /// cannot reach a peer that restarts with an older version.
    /// </summary>
    /// <returns>False if the caller must send an encoding that all versions can decode instead.</returns>
    public readonly bool TrySendTo(IActorRef receiver, IActorRef? sender, byte minVersion) =>
        receiver is FrameRef remote && remote.TryWrite(_bytes, sender, mayBeOvertaken, minVersion);
}
