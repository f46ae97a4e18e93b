// WebServer.cs - the node's door for browsers, Prometheus and whoever restarts containers: the page, metrics, health, status,
// keys and members over HTTP. Users and certificates are those of the Redis protocol.
using System.Collections;
using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Node;
using Firecloud.Actors.Shared;
using Firecloud.Client;
using Firecloud.Host.Resp;
using Firecloud.Transport.Timing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using OpenTelemetry.Metrics;
using OpenTelemetry.Resources;
using OpenTelemetry.Trace;

namespace Firecloud.Host.Web;

/// <summary>Serves HTTP at one node.</summary>
internal sealed class WebServer : IAsyncDisposable
{
    /// <summary>At a time: for people and Prometheus, not for applications.</summary>
    public const int MostConnections = 256;

    private const int MostOfAddress = MostConnections / 4;
    private static readonly MinDataRate Rate = new(bytesPerSecond: 10_000, gracePeriod: TimeSpan.FromSeconds(5));
    private static readonly TimeSpan Silence = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan StopTime = TimeSpan.FromSeconds(1);

    private readonly WebApplication _web;
    private readonly ClusterWatch _watch;
    private readonly NodeMetrics _metrics;
    private readonly RevocationMonitor _revocations;
    private readonly ConcurrentDictionary<IPAddress, int> _byAddress = [];

    private WebServer(ActorSystem system, FirecloudNode node, RespUsers users, IPEndPoint address, RespTls? tls)
    {
        var client = FirecloudClient.For(system); // ends with the system
        (_watch, _metrics) = (new ClusterWatch(node, client), new NodeMetrics(node, system.Time()));
        _revocations = new RevocationMonitor(tls);
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder.Services.AddSingleton<IHostLifetime, NoLifetime>();
        builder.Services.AddLogging().AddRoutingCore();
        AddTelemetry(builder);
        builder
            .WebHost.UseKestrelCore()
            .UseKestrelHttpsConfiguration()
            .ConfigureKestrel(options =>
            {
                options.AddServerHeader = false;
                options.Limits.MaxConcurrentConnections = MostConnections;
                options.Limits.MaxRequestBodySize = Math.Max(node.Settings.Limits.Value, 10_000);
                (options.Limits.MinRequestBodyDataRate, options.Limits.MinResponseDataRate) = (Rate, Rate);
                (options.Limits.KeepAliveTimeout, options.Limits.RequestHeadersTimeout) = (Silence, Silence);
                options.Listen(address, listen =>
                {
                    listen.Protocols = HttpProtocols.Http1;
                    listen.Use(next => context => EnterAsync(context, next));
                    if (tls is null)
                        return;
                    var https = tls.Options(_ => { });
                    // WebAccess asks for them: whoever looks after a node's health has none.
                    if (tls.AsksForCertificates)
                        https.ClientCertificateMode = ClientCertificateMode.AllowCertificate;
                    listen.UseHttps(https);
                    listen.Use(next => context => _revocations.TrackAsync(context, next));
                });
            });
        _web = builder.Build();
        var audit = new RespAudit(node.Settings.Resp.Audit, Logging.GetLogger(system, "http"), system.Time());
        var access = new WebAccess(node.Settings, users, audit, tls?.AsksForCertificates == true);
        _web.Use(next => context => access.CheckAsync(context, next));
        _web.UseRouting();
        HealthPaths.Map(_web, node, system.Time());
        StatusPaths.Map(_web, _watch);
        KeyPaths.Map(_web, node, client);
        WatchPath.Map(_web, client, new SeldomWarning(Logging.GetLogger(system, "http"), 315, system.Time()), _watch.Stopping);
        MemberPaths.Map(_web, node);
        PageFiles.Map(_web);
        _web.MapPrometheusScrapingEndpoint(
            "/metrics",
            meterProvider: null,
            configureBranchedPipeline: branch => branch.Use(next => context => ReadAheadAsync(context, next)),
            optionsName: null
        );
    }

    /// <summary>Where it listens.</summary>
    public IPEndPoint Address { get; private set; } = new(IPAddress.None, 0);

    /// <summary>Starts to listen where the node's settings say.</summary>
    /// <exception cref="RespStartException">The address or the certificates can't be used; the message says why.</exception>
    /// <param name="system">The node's.</param>
    /// <param name="node">Its settings name an address.</param>
    /// <param name="users">Those of the settings, shared with the node's other doors; null: its own.</param>
    public static async Task<WebServer> StartAsync(ActorSystem system, FirecloudNode node, RespUsers? users = null)
    {
        var listen = node.Settings.Http!;
        users ??= new RespUsers(node.Settings.Resp.Users, system.Time());
        var server = new WebServer(system, node, users, await listen.ResolveAsync(), RespTls.Load(node.Settings.Resp));
        try
        {
            await server._web.StartAsync();
            var bound = new Uri(
                server._web.Services.GetRequiredService<IServer>().Features.Get<IServerAddressesFeature>()!.Addresses.First()
            );
            server.Address = new IPEndPoint(IPAddress.Parse(bound.Host.Trim('[', ']')), bound.Port);
            return server;
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            await server.DisposeAsync();
            throw new RespStartException($"TCP {listen} can't be used (firecloud.http.listen): {e.Message}", e);
        }
    }

    private async Task ReadAheadAsync(HttpContext context, RequestDelegate next)
    {
        await _metrics.ReadAheadAsync();
        await next(context);
    }

    // One address can't take all places.
    private async Task EnterAsync(ConnectionContext context, ConnectionDelegate next)
    {
        var from = (context.RemoteEndPoint as IPEndPoint)?.Address ?? IPAddress.None;
        try
        {
            if (_byAddress.AddOrUpdate(from, 1, (_, count) => count + 1) <= MostOfAddress)
                await next(context);
            else
                context.Abort();
        }
        finally
        {
            if (_byAddress.AddOrUpdate(from, 0, (_, count) => count - 1) == 0)
                _byAddress.TryRemove(KeyValuePair.Create(from, 0));
        }
    }

    // Whoever wants it pushed too sets OpenTelemetry's own variables of the environment.
    private void AddTelemetry(WebApplicationBuilder builder)
    {
        var variables = Environment
            .GetEnvironmentVariables()
            .Cast<DictionaryEntry>()
            .Select(v => KeyValuePair.Create($"{v.Key}", v.Value as string));
        builder.Configuration.AddInMemoryCollection(variables.Where(v => v.Key.StartsWith("OTEL_", StringComparison.Ordinal)));
        var isPushed = builder.Configuration["OTEL_EXPORTER_OTLP_ENDPOINT"] is { Length: > 0 };
        var telemetry = builder
            .Services.AddOpenTelemetry()
            .ConfigureResource(resource => resource.AddService("firecloud"))
            .WithMetrics(metrics =>
            {
                metrics.AddMeter(NodeTelemetry.Name, "System.Runtime").AddView(GetView).AddPrometheusExporter();
                if (isPushed)
                    metrics.AddOtlpExporter();
            });
        if (isPushed)
        {
            // One that comes with a request over HTTP, too.
            telemetry.WithTracing(traces =>
                traces.AddSource("Microsoft.AspNetCore", ClientTelemetry.Name, NodeTelemetry.Name).AddOtlpExporter()
            );
        }
    }

    private MetricStreamConfiguration? GetView(Instrument instrument)
    {
        // OpenTelemetry merges instruments by name. The gauges of another node in this process would overwrite this node's
        // values, and would remove them when that node stops.
        if (instrument.Meter.Scope is NodeMetrics owner && owner != _metrics)
            return MetricStreamConfiguration.Drop;
        // Prometheus reserves the suffix "_count" for histograms.
        return instrument.Name.EndsWith(".count", StringComparison.Ordinal)
            ? new MetricStreamConfiguration { Name = instrument.Name[..^".count".Length] }
            : null;
    }

    public async ValueTask DisposeAsync()
    {
        await _revocations.DisposeAsync();
        await _watch.DisposeAsync();
        using var late = new CancellationTokenSource(StopTime);
        await _web.StopAsync(late.Token);
        await _web.DisposeAsync();
        _metrics.Dispose();
    }
}
