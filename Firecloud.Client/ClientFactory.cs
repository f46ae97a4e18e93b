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
        return new(new DeferredConnection(ClientSystem.ParseAddresses(nodes), options, TimeProvider.System), options);
    }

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
        FirecloudClient client;
        if (nodes.Length == 0 && LocalGateways.Find(system) is { } node)
        {
            options = options with { NodeSystemName = system.Name };
            client = new FirecloudClient(new LocalConnection(system, node), options);
        }
        else
        {
            var transports = system.Settings.Config.GetStringList("akka.remote.enabled-transports", []);
            client = transports.Contains("akka.remote.firecloud-udp")
                ? new FirecloudClient(new RemoteConnection(system, ClientSystem.ParseAddresses(nodes), options), options)
                : Create(nodes, options);
        }
        client.Time = system.Time();
        _ = system.WhenTerminated.ContinueWith(_ => client.OnSystemTerminatedAsync(), TaskScheduler.Default);
        return client;
    }
}
