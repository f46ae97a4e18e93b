using Akka.Actor;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

/// <summary>A connection to a node that runs in the same actor system as the client.</summary>
internal sealed class LocalConnection(ActorSystem system, LocalNode node) : IClusterConnection
{
    public Task<ActorSystem> SystemTask { get; } = Task.FromResult(system);

    public OutageTimer? Outage => null;

    public IStore Store => node.Store;

    public Membership Membership => Membership.From(node.GetMembers(), Store.Limits) with { Cells = Store.Cells };

    public ClientRights Rights => ClientRights.Unrestricted;

    public Task WaitUntilConnectedAsync(TimeSpan timeout, CancellationToken cancellationToken) => Task.CompletedTask;

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;
}

/// <summary>Makes the <see cref="ClientActor"/> ask a node for its map.</summary>
internal sealed record MapRefresh(Member Node);

/// <summary>A connection to remote nodes, which sends all requests through a <see cref="ClientActor"/>.</summary>
internal sealed class RemoteConnection : IClusterConnection, IStore
{
    private readonly IActorRef _actor;
    private readonly TaskCompletionSource _connected = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly IReadOnlyList<Member> _nodes;
    private volatile Membership _membership;

    public RemoteConnection(ActorSystem system, IReadOnlyList<Member> nodes, FirecloudClientOptions options)
    {
        (_nodes, SystemTask) = (nodes, Task.FromResult(system));
        var limits = FirecloudClientOptions.GatewayLimits with { QuorumGraceMs = (int)options.QuorumGrace.TotalMilliseconds };
        var remedy = ClientSystem.GetConnectRemedy(system.Settings.Config, options.NodeSystemName);
        (_membership, Outage) = (Membership.From(nodes), new OutageTimer(nodes, options, remedy, system.Time()));
        Action<Membership> publish = membership =>
        {
            _membership = membership;
            Outage.Update(membership.IsAnyNodeReachable);
        };
        var log = new ClientLog(options.LoggerFactory);
        _actor = system.ActorOf(
            Props
                .Create(() => new ClientActor(nodes, options.NodeSystemName, limits, _connected, publish, log))
                .WithDispatcher(FrameFastPath.InlineDispatcherId)
        );
    }

    public Task<ActorSystem> SystemTask { get; }

    public OutageTimer Outage { get; }

    public IReadOnlyList<Member> Seeds => _nodes;

    public IStore Store => this;

    public SizeLimits? Limits => Membership.Limits;

    public CellView? Cells => Membership.Cells;

    public void Submit(PendingRequest request) => _actor.Tell(request, ActorRefs.NoSender);

    public void Submit(IReadOnlyList<PendingRequest> requests) => _actor.Tell(requests, ActorRefs.NoSender);

    public void Cancel(PendingRequest request) => _actor.Tell(new CancelRequest(request), ActorRefs.NoSender);

    public Membership Membership => _membership;

    public void RefreshMap(Member node) => _actor.Tell(new MapRefresh(node), ActorRefs.NoSender);

    public void Report(CompletedRequest request) => _actor.Tell(request, ActorRefs.NoSender);

    public async Task WaitUntilConnectedAsync(TimeSpan timeout, CancellationToken cancellationToken)
    {
        try
        {
            await _connected.Task.WaitAsync(timeout, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException)
        {
            throw CreateConnectTimeoutError(this, timeout);
        }
    }

    public static FirecloudRefusedException CreateConnectTimeoutError(IClusterConnection connection, TimeSpan timeout) =>
        new(
            RefusalReason.TimedOut,
            $"None of the nodes {string.Join(", ", connection.Seeds)} responded within {timeout.TotalMilliseconds:0} ms. "
                + connection.Outage?.Remedy
        );

    public async ValueTask DisposeAsync() => await _actor.GracefulStop(TimeSpan.FromSeconds(2)).ConfigureAwait(false);
}
