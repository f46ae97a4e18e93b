using Akka.Actor;
using Firecloud.Protocol.Gateways;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

/// <summary>Chooses the connection of a new client. The factory methods of <see cref="FirecloudClient"/> document it.</summary>
internal static class ClientFactory
{
    public static FirecloudClient Create(IReadOnlyList<string> nodes, FirecloudClientOptions options)
    {
        ArgumentNullException.ThrowIfNull(nodes);
        return Create(new RemoteConnection(ClientSystem.ParseAddresses(nodes), options, TimeProvider.System), options);
    }

    public static FirecloudClient Create(IClusterConnection connection, FirecloudClientOptions options) =>
        new(new StoreOperations(connection, options), options);

    public static async Task<FirecloudClient> ConnectAsync(
        IReadOnlyList<string> nodes,
        FirecloudClientOptions options,
        CancellationToken cancellationToken
    )
    {
        cancellationToken.ThrowIfCancellationRequested();
        var client = Create(nodes, options);
        try
        {
            await client.WaitUntilConnectedAsync(cancellationToken).ConfigureAwait(false);
            return client;
        }
        catch
        {
            await client.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    public static FirecloudClient CreateFor(ActorSystem system, FirecloudClientOptions options, string[] nodes)
    {
        ArgumentNullException.ThrowIfNull(system);
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(nodes);
        if (nodes.Length == 0 && LocalNode.Find(system) is not null)
            return new FirecloudClient(StoreOperations.ForLocalNode(system, options), options);
        var transports = system.Settings.Config.GetStringList("akka.remote.enabled-transports", []);
        var client = transports.Contains("akka.remote.firecloud-udp")
            ? Create(new RemoteConnection(ClientSystem.ParseAddresses(nodes), options, system.Time(), system), options)
            : Create(nodes, options);
        client.Operations.AttachTo(system);
        return client;
    }
}
