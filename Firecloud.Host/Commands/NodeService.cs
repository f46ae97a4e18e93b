using Akka.Actor;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Host.Kv739;
using Firecloud.Host.Resp;
using Firecloud.Host.Web;
using Firecloud.Transport;
using Firecloud.Transport.Timing;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Firecloud.Host.Commands;

/// <summary>The node with its doors, as a service of the host: started and ended in order.</summary>
internal sealed class NodeService(Config config, NodeSettings settings, IHostApplicationLifetime host, ILoggerFactory loggers)
    : IHostedService,
        IAsyncDisposable
{
    // What is opened last is closed first: clients before the telemetry, whose collector may be slow.
    private readonly Stack<IAsyncDisposable> _doors = [];
    private readonly ILogger _log = loggers.CreateLogger("node");
    private ActorSystem? _system;

    /// <summary>Set when it has started.</summary>
    public FirecloudNode? Node { get; private set; }

    public async Task StartAsync(CancellationToken cancellationToken)
    {
        await HostNames.UntilKnownAsync(settings.Address.Host, _log, cancellationToken);
        cancellationToken.ThrowIfCancellationRequested();
        _system = AkkaOverUdp.CreateSystem("firecloud", config);
        Node = FirecloudNode.Start(_system);
        _ = _system.WhenTerminated.ContinueWith(_ => host.StopApplication(), TaskScheduler.Default);
        var (web, resp) = await OpenAsync(_system, Node, new RespUsers(settings.Resp.Users, _system.Time()));
        if (_system.WhenTerminated.IsCompleted)
            return;
        SayHello(resp, web);
        _ = FirstRequests.RunAsync(Node);
    }

    public async Task StopAsync(CancellationToken cancellationToken)
    {
        // The members learn at once that this node leaves; what is under way here is left to the gateways' other attempts.
        if (_system is { WhenTerminated.IsCompleted: false })
            await CoordinatedShutdown.Get(_system).Run(CoordinatedShutdown.ClrExitReason.Instance);
    }

    /// <summary>Ends what has started, where the start failed or was given up too.</summary>
    public async ValueTask DisposeAsync()
    {
        while (_doors.TryPop(out var door))
            await door.DisposeAsync();
        if (_system is not null)
            await _system.Terminate();
    }

    private async Task<(WebServer? Web, RespServer? Resp)> OpenAsync(ActorSystem system, FirecloudNode node, RespUsers users)
    {
        var web = settings.Http is not null ? Opened(await WebServer.StartAsync(system, node, users)) : null;
        var resp = settings.Resp.Listen is not null ? Opened(await RespServer.StartAsync(system, node, users)) : null;
        if (settings.Access.TextClient is not null)
            Opened(await Kv739Server.StartAsync(system, node));
        return (web, resp);
    }

    private T Opened<T>(T door)
        where T : IAsyncDisposable
    {
        _doors.Push(door);
        return door;
    }

    private void SayHello(RespServer? resp, WebServer? web)
    {
        _log.LogInformation(
            321,
            "Firecloud node {Node} at {Address}, one of {Members} members, {Records}.",
            settings.Self,
            settings.Address,
            settings.Configuration.Members.Count,
            settings.Storage.IsOnDisk ? $"records in {settings.Storage.Folder}" : "records in memory only"
        );
        if (resp is not null)
        {
            var whom = resp.TakesStrangers ? "" : ", for this machine only";
            _log.LogInformation(322, "Redis protocol at {Address}{Whom}.", resp.Address, whom);
        }
        if (web is not null)
        {
            var scheme = settings.Resp.Certificate.Length > 0 ? "https" : "http";
            _log.LogInformation(323, "Page, metrics and health at {Scheme}://{Address}.", scheme, web.Address);
        }
        var isUnusable = settings.Resp.Users.Count == 0 && settings.Access.Anonymous.Level == AccessLevel.None;
        if (isUnusable && (resp is not null || web is not null))
        {
            _log.LogWarning(
                331,
                "RESP and HTTP require a login, but no user is configured, so only health probes are served. {Remedy}",
                AccessPolicy.Remedy
            );
        }
    }
}
