using Akka.Actor;
using Firecloud.Transport.Sessions;

namespace Firecloud.Transport.Remoting;

/// <summary>
/// Delivers the frames received on one association directly to their actors. The caller must hold the link lock.
/// </summary>
/// <param name="fastPath">The fast path of the local actor system.</param>
/// <param name="translation">The mapping between the local address and its NAT address, or null if none is needed.</param>
/// <param name="client">The route for responses if the peer is a client, whose frames also reach unregistered actors.</param>
internal sealed class FrameDelivery(FrameFastPath fastPath, AddressTranslation? translation, ClientRoute? client)
{
    private const int CacheSize = 6; // The cache only needs to hold a few actors, such as a node's replica and coordinator.

    private readonly (byte[] Path, IActorRef Actor)[] _receivers = new (byte[], IActorRef)[CacheSize];
    private readonly (byte[] Path, IActorRef Actor)[] _senders = new (byte[], IActorRef)[CacheSize];
    private int _next;
    private int _unregisterCount;

    /// <summary>Delivers a frame to its recipient if the recipient is registered for the fast path.</summary>
    /// <param name="message">
    /// An authorized message in the Akka.Remote wire format. The delivered frame references this memory.
    /// </param>
    /// <param name="envelope">The envelope that was decoded from <paramref name="message"/>.</param>
    /// <returns>False if the message must be passed to Akka.Remote instead.</returns>
    public bool TryDeliver(ReadOnlyMemory<byte> message, in FrameEnvelope envelope)
    {
        if (_unregisterCount != fastPath.UnregisterCount)
        {
            _unregisterCount = fastPath.UnregisterCount;
            Array.Clear(_receivers);
        }
        if (!TryFind(_receivers, envelope.To, out var receiver))
        {
            var path = translation is null ? envelope.To : translation.ToLocalPath(envelope.To);
            if (fastPath.Find(path) is { } registered)
                receiver = AddToCache(_receivers, envelope.To, registered);
            else if (client is not null)
                receiver = fastPath.ResolveLocal(path);
            else
                return false;
        }
        var sender = fastPath.DeadLetters;
        if (!envelope.From.IsEmpty && !TryFind(_senders, envelope.From, out sender))
            sender = AddToCache(_senders, envelope.From, fastPath.ResolveSender(envelope.From, client));
        message.Span.Overlaps(envelope.Frame, out var offset);
        receiver.Tell(new Frame(message.Slice(offset, envelope.Frame.Length), ReceiveSlab.GetPooledArray(message)), sender);
        return true;
    }

    private static bool TryFind((byte[] Path, IActorRef Actor)[] cache, ReadOnlySpan<byte> path, out IActorRef actor)
    {
        foreach (var entry in cache)
        {
            if (entry.Path is null || !path.SequenceEqual(entry.Path))
                continue;
            actor = entry.Actor;
            return true;
        }
        actor = ActorRefs.Nobody;
        return false;
    }

    private IActorRef AddToCache((byte[] Path, IActorRef Actor)[] cache, ReadOnlySpan<byte> path, IActorRef actor)
    {
        cache[_next++ % CacheSize] = (path.ToArray(), actor);
        return actor;
    }
}
