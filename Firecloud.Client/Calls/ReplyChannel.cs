using Akka.Actor;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Client.Calls;

/// <summary>
/// Sends one request at a time to a node and receives the response. Unlike the temporary actor of an Ask, a channel is reused and
/// both directions use the fast path, so a request needs no actor path parsing and passes through no mailbox of Akka.Remote.
/// </summary>
/// <remarks>
/// Responses carry no request ID. A channel whose request was abandoned must therefore be closed, because the late response would
/// be mistaken for the response to the next request.
/// </remarks>
internal sealed class ReplyChannel : MinimalActorRef
{
    private readonly FrameFastPath _fastPath;
    private readonly PeerDirectory _peers;
    private readonly IActorRef _target;
    private volatile TaskCompletionSource<Frame>? _response;

    /// <param name="system">The actor system that communicates with the node.</param>
    /// <param name="systemName">The name of the node's actor system.</param>
    /// <param name="node">The member's own address, as host:port.</param>
    public ReplyChannel(ExtendedActorSystem system, string systemName, string node)
    {
        Node = node;
        Provider = system.Provider;
        Path = system.Provider.TempPath();
        _fastPath = FrameFastPath.For(system);
        _peers = PeerDirectory.For(system);
        _target = _fastPath.Wrap(RemoteActors.Resolve(system, systemName, node, $"user/{ActorNames.Node}/{ActorNames.Clients}"));
        Provider.RegisterTempActor(this, Path);
        _fastPath.Register(this);
    }

    public string Node { get; }

    /// <summary>Gets the protocol version of the node.</summary>
    public byte Version => _peers.GetVersion(_target);

    public override ActorPath Path { get; }

    public override IActorRefProvider Provider { get; }

    /// <summary>Sends a request. The task never completes if the request or the response is lost.</summary>
    public Task<Frame> SendAsync(Frame request)
    {
        var response = new TaskCompletionSource<Frame>(TaskCreationOptions.RunContinuationsAsynchronously);
        _response = response;
        _target.Tell(request, this);
        return response.Task;
    }

    public void Close()
    {
        _fastPath.Unregister(this);
        Provider.UnregisterTempActor(Path);
    }

    // The sender is checked, because any process with the client secret can send messages to this reference.
    protected override void TellInternal(object message, IActorRef sender)
    {
        if (message is Frame frame && sender?.Path.Address == _target.Path.Address)
            _response?.TrySetResult(frame);
    }
}
