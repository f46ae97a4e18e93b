using Akka.Actor;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Firecloud.Server.Kv739;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Web;
using Firecloud.Transport;
using Firecloud.Transport.Timing;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Firecloud.Host.Startup;

/// <summary>A hosted service that starts the node and its listeners in order, and stops them in reverse order.</summary>
internal sealed class NodeService(Config config, NodeSettings settings, IHostApplicationLifetime host, ILoggerFactory loggers)
    : IHostedService,
        IAsyncDisposable
{
    // The listeners are closed in reverse order, so that client connections close before the HTTP server flushes telemetry to a
    // possibly slow collector.
    private readonly Stack<IAsyncDisposable> _listeners = [];
    private readonly ILogger _log = loggers.CreateLogger("node");
    private ActorSystem? _system;

    /// <summary>Gets the running node, or null if the node has not started yet.</summary>
    public FirecloudNode? Node { get; private set; }

    public async Task StartAsync(CancellationToken cancellationToken)
    {
        await HostNameResolution.WaitUntilResolvableAsync(settings.Address.Host, _log, cancellationToken);
        cancellationToken.ThrowIfCancellationRequested();
        _system = AkkaOverUdp.CreateSystem("firecloud", config);
        Node = FirecloudNode.Start(_system);
        _ = _system.WhenTerminated.ContinueWith(_ => host.StopApplication(), TaskScheduler.Default);
        var (web, resp) = await StartListenersAsync(_system, Node, new UserRegistry(settings.Resp.Users, _system.Time()));
        if (_system.WhenTerminated.IsCompleted)
            return;
        LogStartup(resp, web);
        _ = WarmUp.RunAsync(Node);
    }

    public async Task StopAsync(CancellationToken cancellationToken)
    {
        // A coordinated shutdown notifies the other members immediately. Requests in flight are not drained, because their
        // gateways retry them on other nodes.
        if (_system is { WhenTerminated.IsCompleted: false })
            await CoordinatedShutdown.Get(_system).Run(CoordinatedShutdown.ClrExitReason.Instance);
    }

    /// <summary>Stops all components that were started, even if the startup failed or was canceled.</summary>
    public async ValueTask DisposeAsync()
    {
        while (_listeners.TryPop(out var listener))
            await listener.DisposeAsync();
        if (_system is not null)
            await _system.Terminate();
    }

    private async Task<(WebServer? Web, RespServer? Resp)> StartListenersAsync(
        ActorSystem system,
        FirecloudNode node,
        UserRegistry users
    )
    {
        var web = settings.Http is not null ? TrackListener(await WebServer.StartAsync(system, node, users)) : null;
        var resp = settings.Resp.Listen is not null ? TrackListener(await RespServer.StartAsync(system, node, users)) : null;
        if (settings.Access.TextClient is not null)
            TrackListener(await Kv739Server.StartAsync(system, node));
        return (web, resp);
    }

    private T TrackListener<T>(T listener)
        where T : IAsyncDisposable
    {
        _listeners.Push(listener);
        return listener;
    }

    private void LogStartup(RespServer? resp, WebServer? web)
    {
        _log.LogInformation(
            321,
            "Firecloud node {Node} started at {Address} (cluster size: {MemberCount}, storage: {Storage}).",
            settings.Self,
            settings.Address,
            settings.Configuration.Members.Count,
            settings.Storage.IsOnDisk ? $"{settings.Storage.DataDirectory}" : "memory only"
        );
        if (resp is not null)
        {
            var restriction = resp.AcceptsRemoteClients ? "" : " (local clients only)";
            _log.LogInformation(322, "Listening for Redis clients on {Address}{Restriction}.", resp.Address, restriction);
        }
        if (web is not null)
        {
            var scheme = settings.Resp.Certificate.Length > 0 ? "https" : "http";
            _log.LogInformation(
                323,
                "Serving the web UI, metrics and health probes at {Scheme}://{Address}.",
                scheme,
                web.Address
            );
        }
        var isUnusable = settings.Resp.Users.Count == 0 && settings.Access.Anonymous.Level == AccessLevel.None;
        if (isUnusable && (resp is not null || web is not null))
        {
            _log.LogWarning(
                331,
                "The Redis and HTTP listeners require authentication, but no user is configured. Only health probes will be served. {Remedy}",
                AccessPolicy.Remedy
            );
        }
    }
}
