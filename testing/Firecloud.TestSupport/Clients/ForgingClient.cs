using System.Buffers.Binary;
using System.Net;
using Akka.Actor;
using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Remoting;

namespace Firecloud.TestSupport.Clients;

/// <summary>A client that bypasses the library, sends arbitrary frames to one node and ignores the responses.</summary>
internal sealed class ForgingClient : IAsyncDisposable
{
    private const int GatewayIdOffset = 10;

    private static readonly byte[] Ping = Codec.AnyCluster.Encode(new ConfigurationRequest());
    private static readonly TimeSpan PingTimeout = TimeSpan.FromMilliseconds(250);

    private readonly ActorSystem _system;
    private readonly IActorRef _router;
    private readonly IActorRef _sender;

    /// <param name="secret">The client secret.</param>
    /// <param name="node">The UDP address of the node, as host:port.</param>
    public ForgingClient(string secret, string node)
    {
        var config = ClientSystem.BuildConfig(new FirecloudClientOptions { Secret = secret });
        _system = ClientSystem.Create(IPAddress.Loopback, config, log: null);
        _router = RemoteActors.Resolve(_system, "firecloud", node, $"user/{ActorNames.Node}/{ActorNames.Clients}");
        _sender = _system.ActorOf(Props.Empty);
    }

    /// <summary>Sends a frame several times, and waits until the node has responded to a later request.</summary>
    /// <remarks>A batch of requests gets a new gateway ID, so that the node does not discard it as a duplicate.</remarks>
    public async Task SendAsync(byte[] frame, int copies, CancellationToken cancellationToken)
    {
        await PingAsync(cancellationToken);
        if (Codec.PeekKind(frame) == MessageKind.Requests)
            BinaryPrimitives.WriteInt64LittleEndian(frame.AsSpan(GatewayIdOffset), Random.Shared.NextInt64());
        for (var i = 0; i < copies; i++)
            _router.Tell(new Frame(frame), _sender);
        await PingAsync(cancellationToken);
    }

    public async ValueTask DisposeAsync() => await ClientSystem.CloseAsync(_system);

    private async Task PingAsync(CancellationToken cancellationToken)
    {
        while (await RemoteActors.AskAsync(_router, Ping, _ => true, PingTimeout, cancellationToken) is null)
            cancellationToken.ThrowIfCancellationRequested();
    }
}
