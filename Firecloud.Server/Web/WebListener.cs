using System.Net;
using System.Net.Sockets;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Firecloud.Server.Listeners;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Server.Web;

/// <summary>Configures, starts and stops Kestrel on the address in <c>firecloud.http.listen</c>.</summary>
internal static class WebListener
{
    // The input that is buffered for each connection. The request line and the headers must fit.
    private const int ReadBufferBytes = 64 << 10;

    // A minimal buffer keeps a request active until its response reaches the socket, so closing an idle connection loses nothing.
    private const int WriteBufferBytes = 2;
    private static readonly MinDataRate MinTransferRate = new(bytesPerSecond: 10_000, gracePeriod: TimeSpan.FromSeconds(5));
    private static readonly TimeSpan HandshakeTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan IdleTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(1);

    /// <summary>Creates the builder of an application that has the node's connection limits and TLS settings.</summary>
    public static WebApplicationBuilder CreateBuilder(
        NodeSettings settings,
        IPEndPoint address,
        HttpConnections connections,
        ServerTls? tls,
        ClientWarnings? warnings
    )
    {
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder.Services.AddSingleton<IHostLifetime, NoOpHostLifetime>().AddLogging();
        builder
            .WebHost.UseKestrelCore()
            .UseSockets(options =>
            {
                options.MaxReadBufferSize = ReadBufferBytes;
                options.MaxWriteBufferSize = WriteBufferBytes;
            })
            .UseKestrelHttpsConfiguration()
            .ConfigureKestrel(options =>
            {
                options.AddServerHeader = false;
                options.Limits.MaxRequestBodySize = Math.Max(settings.Limits.MaxValueBytes, 10_000);
                options.Limits.MinRequestBodyDataRate = MinTransferRate;
                options.Limits.MinResponseDataRate = MinTransferRate;
                options.Limits.KeepAliveTimeout = IdleTimeout;
                options.Limits.RequestHeadersTimeout = IdleTimeout;
                options.Listen(address, listen =>
                {
                    listen.Protocols = HttpProtocols.Http1;
                    listen.Use(next => context => connections.RunAsync(context, next));
                    // WebAccess requires TLS and the client certificate for all requests except the health probes.
                    if (tls is not null)
                        new TlsListener(tls, HandshakeTimeout, warnings) { AdmitsProbes = true }.AddTo(listen);
                    listen.Use(next => context => HttpInput.RunAsync(context, next));
                });
            });
        return builder;
    }

    /// <summary>Starts an application and returns the endpoint on which it listens.</summary>
    /// <exception cref="ConfigurationException">The application cannot listen on the address.</exception>
    public static async Task<IPEndPoint> StartAsync(WebApplication app, ListenAddress listen)
    {
        try
        {
            await app.StartAsync();
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            throw new ConfigurationException($"Cannot listen on TCP address {listen} (firecloud.http.listen): {e.Message}", e);
        }
        var bound = new Uri(
            app.Services.GetRequiredService<IServer>().Features.Get<IServerAddressesFeature>()!.Addresses.First()
        );
        return new IPEndPoint(IPAddress.Parse(bound.Host.Trim('[', ']')), bound.Port);
    }

    /// <summary>Stops and disposes an application. Requests in progress are aborted after one second.</summary>
    /// <param name="app">The application.</param>
    /// <param name="onStopped">An action that runs after the last request, while the services are still available.</param>
    public static async Task StopAsync(WebApplication app, Action? onStopped = null)
    {
        using var deadline = new CancellationTokenSource(ShutdownTimeout);
        await app.StopAsync(deadline.Token);
        onStopped?.Invoke();
        await app.DisposeAsync();
    }
}
