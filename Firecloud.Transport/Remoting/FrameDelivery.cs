using Akka.Actor;
using Firecloud.Transport.Sessions;

namespace Firecloud.Transport.Remoting;

/// <summary>
/// Delivers the frames received on one association directly to their actors. The caller must hold the link lock.
/// </summary>
/// <param name="ways">The fast path of the local actor system.</param>
internal sealed class FrameDelivery(FrameWays ways)
{
    private const int Kept = 4; // Enough for the replica and coordinator actors of a node, with spare entries.

    private readonly (byte[] Path, IActorRef Actor)[] _receivers = new (byte[], IActorRef)[Kept];
    private readonly (byte[] Path, IActorRef Actor)[] _senders = new (byte[], IActorRef)[Kept];
    private int _next;
    private int _closings;

    /// <summary>
    /// Delivers a message to its recipient if the message is a frame for an actor that is registered for the fast path.
    /// </summary>
    /// <param name="message">
    /// An authorized message in the Akka.Remote wire format. The delivered frame references this memory.
    /// </param>
    /// <returns>False if the message must be passed to Akka.Remote instead.</returns>
    public bool TryDeliver(ReadOnlyMemory<byte> message)
    {
        if (!FrameEnvelope.TryRead(message.Span, out var envelope))
            return false;
        if (_closings != ways.Closings)
        {
            _closings = ways.Closings;
            Array.Clear(_receivers);
        }
        if (!TryFind(_receivers, envelope.To, out var receiver))
        {
            if (ways.Find(envelope.To) is not { } door)
                return false;
            receiver = Keep(_receivers, envelope.To, door);
        }
        var sender = ways.Nobody;
        if (!envelope.From.IsEmpty && !TryFind(_senders, envelope.From, out sender))
            sender = Keep(_senders, envelope.From, ways.Sender(envelope.From));
        message.Span.Overlaps(envelope.Frame, out var offset);
        receiver.Tell(new Frame(message.Slice(offset, envelope.Frame.Length), ReceiveSlab.PooledArrayOf(message)), sender);
        return true;
    }

    private static bool TryFind((byte[] Path, IActorRef Actor)[] known, ReadOnlySpan<byte> path, out IActorRef actor)
    {
        foreach (var each in known)
        {
            if (each.Path is null || !path.SequenceEqual(each.Path))
                continue;
            actor = each.Actor;
            return true;
        }
        actor = ActorRefs.Nobody;
        return false;
    }

    private IActorRef Keep((byte[] Path, IActorRef Actor)[] known, ReadOnlySpan<byte> path, IActorRef actor)
    {
        known[_next++ % Kept] = (path.ToArray(), actor);
        return actor;
    }
}
