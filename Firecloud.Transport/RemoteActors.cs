using Akka.Actor;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Transport;

/// <summary>
/// Resolves and caches references to an actor that has the same path on every node. This type is not thread-safe.
/// </summary>
/// <param name="system">The local actor system.</param>
/// <param name="remoteSystemName">The name of the nodes' actor systems.</param>
/// <param name="path">The path of the actor, without a leading slash.</param>
internal sealed class RemoteActors(ActorSystem system, string remoteSystemName, string path)
{
    private readonly Dictionary<(string Host, int Port), IActorRef> _actors = [];

    /// <summary>Returns a reference to the actor at a path on a node (host:port). This method is thread-safe.</summary>
    public static IActorRef Resolve(ActorSystem system, string systemName, string node, string path) =>
        ((ExtendedActorSystem)system).Provider.ResolveActorRef($"akka.udp://{systemName}@{node}/{path}");

    /// <summary>Sends an encoded request, and returns the decoded response or null if none arrives in time.</summary>
    public static async Task<object?> AskAsync(
        IActorRef actor,
        byte[] request,
        Func<ReadOnlySpan<byte>, object?> decode,
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    )
    {
        try
        {
            var response = await actor.Ask<Frame>(new Frame(request), timeout, cancellationToken).ConfigureAwait(false);
            return decode(response.Bytes.Span);
        }
        catch (AskTimeoutException)
        {
            return null;
        }
    }

    /// <summary>Returns a reference to the actor on the given node. The reference uses the <see cref="FrameFastPath"/>.</summary>
    public IActorRef Get(string host, int port)
    {
        if (_actors.TryGetValue((host, port), out var actor))
            return actor;
        var root = new RootActorPath(new Address("akka.udp", remoteSystemName, host, port));
        actor = ((ExtendedActorSystem)system).Provider.ResolveActorRef(root / path.Split('/'));
        var wrapped = FrameFastPath.For(system).Wrap(actor);
        _actors[(host, port)] = wrapped;
        return wrapped;
    }

    /// <summary>Returns true if the transport can currently reach a node.</summary>
    public bool IsLinkUp(string host, int port) => PeerDirectory.For(system).IsReachable(Get(host, port).Path.Address);

    /// <inheritdoc cref="FrameRef.IsCongested"/>
    public bool IsCongested(string host, int port) => Get(host, port) is FrameRef { IsCongested: true };

    /// <summary>Returns the stream offset of the message that is arriving from a node, or null if there is none.</summary>
    public long? GetIncomingOffset(string host, int port) =>
        FrameFastPath.For(system).FindHandle(Get(host, port).Path.Address)?.IncomingOffset;

    /// <summary>
    /// Closes and re-establishes the session with a node. Use this method if the node is reachable but its actors do not respond.
    /// </summary>
    public void RenewSession(string host, int port) =>
        _ = UdpTransport.Manage(system, new RenewSession(Get(host, port).Path.Address));
}
