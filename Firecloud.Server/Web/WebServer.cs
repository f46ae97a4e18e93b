// The HTTP server provides the web UI, metrics, health probes, and the status, key, transaction and membership APIs. It shares
// its users and TLS certificates with the Redis listener.
using System.Collections;
using System.Diagnostics.Metrics;
using System.Net;
using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Actors.Node;
using Firecloud.Actors.Runtime;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Common.Timing;
using Firecloud.Server.Access;
using Firecloud.Server.Limits;
using Firecloud.Server.Listeners;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using OpenTelemetry.Metrics;
using OpenTelemetry.Resources;
using OpenTelemetry.Trace;

namespace Firecloud.Server.Web;

/// <summary>The HTTP server of a node.</summary>
internal sealed class WebServer : IAsyncDisposable
{
    public const int MaxConnections = ConnectionQuota.MaxHttpConnections;

    private const int FinalExportTimeoutMs = 1000;

    private readonly WebApplication _app;
    private readonly ClusterStatusPoller _statusPoller;
    private readonly NodeMetrics _metrics;
    private readonly ServerTls? _tls;

    private WebServer(ActorSystem system, FirecloudNode node, UserRegistry users, IPEndPoint address, ServerTls? tls)
    {
        var store = StoreOperations.ForLocalNode(system);
        _statusPoller = new ClusterStatusPoller(node, store.Nodes, store.Time);
        _metrics = new NodeMetrics(node, system.Time());
        _tls = tls;
        Memory = RequestAccount.CreateMemory(node.Settings.HttpMemoryBytes, system.Time());
        var timeout = TimeSpan.FromMilliseconds(node.Settings.RequestTimeoutMs);
        Work = new FairWorkQueue(node.Contention, system.Time());
        var budget = new ClientBudget(Work, new MemoryLimit(Memory.Capacity), Memory, timeout, system.Time());
        Connections = new HttpConnections(MaxConnections, node.Settings.HttpPeerTimeoutMs)
        {
            Budget = budget,
            CreatePresence = connection => new ClientPresence(connection, node),
        };
        var warnings = new ClientWarnings(Logging.GetLogger(system, "http"), system.Time());
        var builder = WebListener.CreateBuilder(node.Settings, address, Connections, tls, warnings);
        builder.Services.AddRoutingCore();
        AddTelemetry(builder);
        _app = builder.Build();
        Audit = new AuditLog(node.Settings.Security.Audit, Logging.GetLogger(system, "http"), system.Time());
        var access = new WebAccess(node.Settings, users, Audit, tls?.RequiresClientCertificate == true);
        _app.Use(next => context => access.InvokeAsync(context, next));
        _app.Use(next =>
            context =>
                HealthEndpoints.IsProbe(context.Request)
                    ? next(context)
                    : RequestAccount.RunAsync(context, next, Connections, budget)
        );
        _app.Use(next => context => HttpLoadMeter.RunAsync(context, next, node.Load));
        _app.Use(next => context => Preconditions.RefuseUnsupportedAsync(context, next));
        _app.UseRouting();
        HealthEndpoints.Map(_app, node, system.Time());
        StatusEndpoints.Map(_app, _statusPoller);
        KeyEndpoints.Map(_app, node, store);
        _app.MapPost(TxnEndpoint.Path, QueryParameters.AcceptNone(new TxnEndpoint(node, store, access, Audit).HandleAsync));
        WatchEndpoint.Map(_app, store, warnings, _statusPoller.Stopping);
        MemberEndpoints.Map(_app, node);
        WebAssets.Map(_app);
        _app.MapPrometheusScrapingEndpoint(
            "/metrics",
            meterProvider: null,
            configureBranchedPipeline: branch => branch.Use(next => context => ServeMetricsAsync(context, next)),
            optionsName: null
        );
    }

    /// <summary>Gets the endpoint on which the server listens.</summary>
    public IPEndPoint Address { get; private set; } = new(IPAddress.None, 0);

    public AuditLog Audit { get; }

    public HttpConnections Connections { get; }

    /// <summary>Gets the memory for request bodies and responses, in bytes.</summary>
    public FairSemaphore Memory { get; }

    /// <summary>Gets the queue in which large collections are encoded and large transactions are parsed.</summary>
    public FairWorkQueue Work { get; }

    /// <summary>Gets all routes of the server.</summary>
    public IEnumerable<RouteEndpoint> Routes =>
        ((IEndpointRouteBuilder)_app).DataSources.SelectMany(source => source.Endpoints).OfType<RouteEndpoint>();

    /// <summary>Starts the server on the address in firecloud.http.listen.</summary>
    /// <exception cref="ConfigurationException">
    /// The server cannot listen on the address, or the TLS certificates cannot be loaded.
    /// </exception>
    /// <param name="system">The actor system of the node.</param>
    /// <param name="node">The node to serve. Its settings must specify an HTTP listen address.</param>
    /// <param name="users">
    /// The user registry that is shared with the other listeners, or null to create one from the settings.
    /// </param>
    public static async Task<WebServer> StartAsync(ActorSystem system, FirecloudNode node, UserRegistry? users = null)
    {
        var listen = node.Settings.Http!;
        users ??= new UserRegistry(node.Settings.Access.Users, system.Time());
        var server = new WebServer(system, node, users, await listen.ResolveAsync(), ServerTls.LoadAndFollow(node));
        try
        {
            server.Address = await WebListener.StartAsync(server._app, listen);
            return server;
        }
        catch (ConfigurationException)
        {
            await server.DisposeAsync();
            throw;
        }
    }

    private async Task ServeMetricsAsync(HttpContext context, RequestDelegate next)
    {
        if (WebAccess.GetUser(context) is { Prefixes.Count: > 0 } user)
        {
            await JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status403Forbidden,
                $"User {user.Name} has key prefixes, but the metrics cover all keys. Log in as a user with status rights and no prefixes."
            );
            return;
        }
        await _metrics.PrefetchStatusAsync();
        // Buffer the response, because the exporter blocks other scrapes while it writes, and the client may be slow.
        var body = context.Response.Body;
        using var buffer = new MemoryStream();
        context.Response.Body = buffer;
        await next(context);
        context.Response.Body = body;
        await JsonResponses.SendAsync(context, buffer.GetBuffer().AsMemory(0, (int)buffer.Length), context.RequestAborted);
    }

    // Configures the Prometheus exporter. If OTEL_EXPORTER_OTLP_ENDPOINT is set, metrics and traces are also pushed over OTLP.
    private void AddTelemetry(WebApplicationBuilder builder)
    {
        var variables = Environment
            .GetEnvironmentVariables()
            .Cast<DictionaryEntry>()
            .Select(v => KeyValuePair.Create($"{v.Key}", v.Value as string));
        builder.Configuration.AddInMemoryCollection(variables.Where(v => v.Key.StartsWith("OTEL_", StringComparison.Ordinal)));
        var isOtlpEnabled = builder.Configuration["OTEL_EXPORTER_OTLP_ENDPOINT"] is { Length: > 0 };
        var telemetry = builder
            .Services.AddOpenTelemetry()
            .ConfigureResource(resource => resource.AddService("firecloud").AddEnvironmentVariableDetector())
            .WithMetrics(metrics =>
            {
                metrics.AddMeter(NodeTelemetry.Name, "System.Runtime").AddView(GetView).AddPrometheusExporter();
                if (isOtlpEnabled)
                    metrics.AddOtlpExporter();
            });
        if (isOtlpEnabled)
        {
            // Include the ASP.NET Core source, so that a trace context in an incoming HTTP request is continued.
            telemetry.WithTracing(traces =>
                traces.AddSource("Microsoft.AspNetCore", ClientTelemetry.Name, NodeTelemetry.Name).AddOtlpExporter()
            );
        }
    }

    private MetricStreamConfiguration? GetView(Instrument instrument)
    {
        // Drop the instruments of other nodes in this process. OpenTelemetry merges instruments by name, so their values would
        // overwrite this node's values.
        if (instrument.Meter.Scope is NodeMetrics owner && owner != _metrics)
            return MetricStreamConfiguration.Drop;
        // Remove the ".count" suffix from instrument names, because Prometheus reserves "_count" for histograms.
        return instrument.Name.EndsWith(".count", StringComparison.Ordinal)
            ? new MetricStreamConfiguration { Name = instrument.Name[..^".count".Length] }
            : null;
    }

    // Disposing the providers would wait 5 s each for a slow collector, but Aspire kills a node 6 s after asking it to stop.
    private void StopTelemetry()
    {
        _app.Services.GetService<TracerProvider>()?.Shutdown(FinalExportTimeoutMs);
        _app.Services.GetRequiredService<MeterProvider>().Shutdown(FinalExportTimeoutMs);
    }

    public async ValueTask DisposeAsync()
    {
        _tls?.Dispose();
        await _statusPoller.DisposeAsync();
        await WebListener.StopAsync(_app, StopTelemetry);
        Audit.LogRefusalCounts();
        _metrics.Dispose();
        Work.Dispose();
    }
}
