using System.Net;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Common.Timing;
using Firecloud.Server.Access;
using Firecloud.Server.Kv739;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Switchovers;
using Firecloud.Server.Web;

namespace Firecloud.Server;

/// <summary>Runs the Redis protocol, HTTP and kv739 servers of a node.</summary>
/// <remarks>
/// The node's settings determine which servers run and who may use them. The firecloud program also uses this class, so an
/// embedded node applies the same authentication, authorization, TLS and protected mode rules as a standalone node.
/// </remarks>
public sealed class FirecloudServers : IAsyncDisposable
{
    // The servers stop in the reverse of their start order. Client connections therefore close before the HTTP server flushes its
    // telemetry, which can be slow.
    private readonly Stack<IAsyncDisposable> _running = [];
    private readonly Lazy<Task> _stopping;

    private FirecloudServers() => _stopping = new(StopAsync);

    /// <summary>Gets the endpoint of the Redis protocol server, or null if <c>firecloud.resp.listen</c> is not set.</summary>
    public IPEndPoint? RespEndPoint => Resp?.Address;

    /// <summary>Gets the endpoint of the HTTP server, or null if <c>firecloud.http.listen</c> is not set.</summary>
    public IPEndPoint? HttpEndPoint { get; private set; }

    /// <summary>Gets the Redis protocol server, or null if the server is disabled.</summary>
    internal RespServer? Resp { get; private set; }

    /// <summary>
    /// Starts the servers that the node's settings enable. If a server cannot start, the servers that have already started are
    /// stopped. Run at most one instance for each node.
    /// </summary>
    /// <param name="system">The actor system in which the node runs.</param>
    /// <param name="node">The node to serve.</param>
    /// <returns>The running servers, which the caller must dispose.</returns>
    /// <exception cref="ArgumentException">The node does not run in the actor system.</exception>
    /// <exception cref="ConfigurationException">
    /// A listen address or a TLS file cannot be used, or the open-file limit is too low. The message states the cause.
    /// </exception>
    public static async Task<FirecloudServers> StartAsync(ActorSystem system, FirecloudNode node)
    {
        ArgumentNullException.ThrowIfNull(system);
        ArgumentNullException.ThrowIfNull(node);
        if (FirecloudNode.Find(system) != node)
            throw new ArgumentException("The node does not run in the specified actor system.", nameof(node));
        var servers = new FirecloudServers();
        var settings = node.Settings;
        // The Redis and HTTP servers share one user registry, so that failed logins on either port count towards the same limit.
        var users = new UserRegistry(settings.Access.Users, system.Time());
        try
        {
            if (settings.Http is not null)
                servers.HttpEndPoint = servers.Track(await WebServer.StartAsync(system, node, users)).Address;
            if (settings.Resp.Listen is not null)
                servers.Resp = servers.Track(await RespServer.StartAsync(system, node, users));
            if (settings.Access.TextClient is not null)
                servers.Track(await Kv739Server.StartAsync(system, node));
            node.Drain.StopServers = servers.HandOverAndStopAsync;
            return servers;
        }
        catch
        {
            await servers.DisposeAsync();
            throw;
        }
    }

    /// <summary>Completes the commands in progress and stops the servers. The node keeps running.</summary>
    /// <remarks>The coordinated shutdown of the node's actor system also stops the servers.</remarks>
    public ValueTask DisposeAsync() => new(_stopping.Value);

    private async Task HandOverAndStopAsync()
    {
        if (Resp is not null && !_stopping.IsValueCreated)
            await Resp.Switchover.StopAsync(StopRequest.MoveClients);
        await _stopping.Value;
    }

    private async Task StopAsync()
    {
        if (Resp is not null)
            await Resp.Switchover.StopAsync(StopRequest.Close);
        while (_running.TryPop(out var server))
            await server.DisposeAsync();
    }

    private T Track<T>(T server)
        where T : IAsyncDisposable
    {
        _running.Push(server);
        return server;
    }
}
