using Akka.Actor;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;

namespace Firecloud.Client.Connections;

/// <summary>A connection to a node that runs in the same actor system as the client.</summary>
internal sealed class LocalConnection(ActorSystem system, LocalNode node) : IClusterConnection
{
    public Task<ActorSystem> SystemTask { get; } = Task.FromResult(system);

    public OutageTimer? Outage => null;

    public IStore Store => node.Store;

    public Membership Membership =>
        Membership.From(node.GetMembers(), Store.Limits) with
        {
            Cells = Store.Cells,
            ClusterId = node.GetClusterId(),
        };

    public ClientRights Rights => ClientRights.Unrestricted;

    public Task WaitUntilConnectedAsync(TimeSpan timeout, CancellationToken cancellationToken) => Task.CompletedTask;

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;
}
