using System.Net;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Spare;
using Firecloud.Common.Timing;
using Firecloud.Server;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Web;
using Firecloud.Transport;
using Firecloud.Transport.Settings;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Firecloud.Host.Startup;

/// <summary>A hosted service that starts the node and its listeners in order, and stops them in reverse order.</summary>
internal sealed class NodeService(
    Config config,
    NodeSettings settings,
    IHostApplicationLifetime host,
    ILoggerFactory loggers,
    ConfigSource? source = null
) : IHostedService, IAsyncDisposable
{
    private const int BlockingThreads = 4;
    private static readonly TimeSpan ControlPlaneDelay = TimeSpan.FromMinutes(1);

    // All nodes in this process share one timer, which reduces the number of wake-ups.
    private static SharedTimer? _timer;

    private readonly ILogger _log = loggers.CreateLogger("node");
    private ActorSystem? _system;
    private FirecloudNode? _node;
    private IAsyncDisposable? _servers;
    private SpareNode? _spare;

    /// <summary>Gets the running node, or null if the node has not started yet or is a spare.</summary>
    public FirecloudNode? Node => _node ?? _spare?.Node;

    /// <summary>
    /// Reloads the credentials. A node that is still starting is skipped, because it loads them during startup.
    /// </summary>
    public void Reload()
    {
        _spare?.Reloader.Reload(source);
        Node?.Reloader.Reload(source);
    }

    public async Task StartAsync(CancellationToken cancellationToken)
    {
        // The replica and the compilation of cold code block pool threads. The pool replaces a blocked thread only after half a
        // second, and on a small machine, requests and heartbeats would wait meanwhile.
        ThreadPool.SetMinThreads(Environment.ProcessorCount + BlockingThreads, Environment.ProcessorCount);
        await HostNameResolution.WaitUntilResolvableAsync(new UdpSettings(config).BindHostname, _log, cancellationToken);
        cancellationToken.ThrowIfCancellationRequested();
        if (settings.Join is not null)
        {
            _spare = new SpareNode(config, StartServersAsync, reloader => SpareProbeServer.StartAsync(settings, reloader));
            if (source is not null)
                _spare.Reloader.Follow(source);
            // Stop the host when the spare node ends, but only after startup. An earlier stop would look like a termination
            // signal and hide the spare's error.
            var completion = _spare.Completion;
            host.ApplicationStarted.Register(() => completion.ContinueWith(_ => host.StopApplication(), TaskScheduler.Default));
            return;
        }
        _system = AkkaOverUdp.CreateSystem("firecloud", config);
        if (_system.Scheduler is SleepingScheduler scheduler)
            scheduler.SharedTimer = _timer ??= scheduler.SharedTimer;
        _node = FirecloudNode.Start(_system);
        _ = _system.WhenTerminated.ContinueWith(_ => host.StopApplication(), TaskScheduler.Default);
        _servers = await StartServersAsync(_system, _node);
    }

    public async Task StopAsync(CancellationToken cancellationToken)
    {
        if (_spare is { Completion.IsFaulted: true })
            await _spare.Completion; // Rethrows the error that stopped the spare from starting as a member.
        // The coordinated shutdown drains the node and its servers.
        if (_system is { WhenTerminated.IsCompleted: false })
            await CoordinatedShutdown.Get(_system).Run(CoordinatedShutdown.ClrExitReason.Instance);
    }

    /// <summary>Stops all components that were started, even if the startup failed or was canceled.</summary>
    public async ValueTask DisposeAsync()
    {
        // The dependency injection container disposes this service twice, because it is registered under two types.
        if (Interlocked.Exchange(ref _spare, null) is { } spare)
            await spare.DisposeAsync();
        if (_servers is not null)
            await _servers.DisposeAsync();
        if (_system is not null)
            await _system.Terminate();
    }

    private async Task<IAsyncDisposable?> StartServersAsync(ActorSystem system, FirecloudNode node)
    {
        if (source is not null)
            node.Reloader.Follow(source);
        node.IsWarmingUp = true; // The node can vote before its listeners have started.
        var servers = await FirecloudServers.StartAsync(system, node);
        if (system.WhenTerminated.IsCompleted)
            return servers;
        LogStartup(node.Settings, servers.Resp, servers.HttpEndPoint);
        _ = WarmUpAndStartControlPlaneAsync(node);
        return servers;
    }

    // Starting the control plane costs seconds of CPU time, which the request path needs while its own code is still cold. A
    // cluster with spares or several cells does not wait for this call (see MemberControlPlane).
    private static async Task WarmUpAndStartControlPlaneAsync(FirecloudNode node)
    {
        await WarmUp.RunAsync(node);
        if (node.Settings.IsDevelopment)
            return;
        await Task.Delay(ControlPlaneDelay);
        node.StartControlPlane();
    }

    private void LogStartup(NodeSettings settings, RespServer? resp, IPEndPoint? http)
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
            var restriction = resp.Admission.AcceptsRemoteClients ? "" : " (local clients only)";
            _log.LogInformation(322, "Listening for Redis clients on {Address}{Restriction}.", resp.Address, restriction);
        }
        if (resp?.ClusterAddress is { } clusterAddress)
            _log.LogInformation(334, "Listening for Redis Cluster clients on {Address}.", clusterAddress);
        if (resp?.SentinelAddress is { } sentinel)
            _log.LogInformation(332, "Listening for Redis Sentinel clients on {Address}.", sentinel);
        if (http is not null)
        {
            var scheme = settings.Security.Certificate.Length > 0 ? "https" : "http";
            _log.LogInformation(323, "Serving the web UI, metrics and health probes at {Scheme}://{Address}.", scheme, http);
        }
        var isUnusable = settings.Security.Users.Count == 0 && settings.Access.Anonymous.Level == AccessLevel.None;
        if (isUnusable && (resp is not null || http is not null))
        {
            _log.LogWarning(
                331,
                "The Redis and HTTP listeners require authentication, but no user is configured. Only health probes will be served. {Remedy}",
                AccessPolicy.Remedy
            );
        }
    }
}
