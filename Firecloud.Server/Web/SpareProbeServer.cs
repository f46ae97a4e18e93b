using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>
/// The HTTP server of a spare node that is waiting to become a member. The liveness probe succeeds, so that an orchestrator does
/// not restart the node. All other requests, including the readiness probe, receive the status 503.
/// </summary>
internal sealed class SpareProbeServer : IAsyncDisposable
{
    public const string NotReadyReason = "The node is a spare, and serves no requests until a cell needs it.";

    private readonly WebApplication _app;
    private readonly ServerTls? _tls;

    private SpareProbeServer(WebApplication app, ServerTls? tls)
    {
        _app = app;
        _tls = tls;
    }

    /// <summary>Starts the server, or returns null if <c>firecloud.http.listen</c> is not set.</summary>
    /// <exception cref="ConfigurationException">
    /// The server cannot listen on the address, or the TLS certificates cannot be loaded.
    /// </exception>
    public static async Task<IAsyncDisposable?> StartAsync(NodeSettings settings, SettingsReloader reloader)
    {
        if (settings.Http is not { } listen)
            return null;
        var address = await listen.ResolveAsync();
        var tls = ServerTls.LoadAndFollow(reloader, onLoaded: _ => { });
        var connections = new HttpConnections(WebServer.MaxConnections, settings.HttpPeerTimeoutMs);
        var app = WebListener.CreateBuilder(settings, address, connections, tls, warnings: null).Build();
        app.Run(RespondAsync);
        var server = new SpareProbeServer(app, tls);
        try
        {
            await WebListener.StartAsync(app, listen);
            return server;
        }
        catch (ConfigurationException)
        {
            await server.DisposeAsync();
            throw;
        }
    }

    public async ValueTask DisposeAsync()
    {
        _tls?.Dispose();
        await WebListener.StopAsync(_app);
    }

    private static Task RespondAsync(HttpContext context)
    {
        var isLivenessProbe = context.Request.Path == HealthEndpoints.LivenessPath;
        context.Response.StatusCode = isLivenessProbe ? StatusCodes.Status200OK : StatusCodes.Status503ServiceUnavailable;
        context.Response.ContentType = "text/plain; charset=utf-8";
        var body = isLivenessProbe ? "ok" : NotReadyReason;
        return context.Response.WriteAsync($"{body}\n", context.RequestAborted);
    }
}
