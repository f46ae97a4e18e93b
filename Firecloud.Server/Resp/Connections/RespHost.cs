// Only Kestrel's connection layer is used. The host does not speak HTTP, reads no configuration from files or the environment,
// and leaves signal handling to the node (see NoOpHostLifetime).
using System.Net;
using Firecloud.Actors.Settings;
using Firecloud.Server.Limits;
using Firecloud.Server.Listeners;
using Firecloud.Server.Resp.Sockets;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Creates the Kestrel host that accepts the connections of the Redis protocol server.</summary>
internal static class RespHost
{
    /// <summary>Creates a host that has not been started.</summary>
    /// <param name="addresses">The addresses to listen on.</param>
    /// <param name="settings">The settings of the server.</param>
    /// <param name="limits">The limits on the number of connections.</param>
    /// <param name="configurePipeline">Adds the middleware for the listener with the given index.</param>
    public static WebApplication Create(
        IReadOnlyList<IPEndPoint> addresses,
        RespSettings settings,
        ConnectionQuota limits,
        Action<ListenOptions, int> configurePipeline
    )
    {
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder.Services.AddSingleton<IHostLifetime, NoOpHostLifetime>();
        builder.Services.AddLogging();
        var readAheadBytes = ClientOverhead.GetReadAheadBytes(settings);
        // Serve each client directly on the thread that received its socket event. This is safe because the server never blocks.
        // Also allocate the receive buffer before data arrives, which saves one system call per read but costs 4 KiB per idle
        // client.
        builder
            .WebHost.UseKestrelCore()
            .UseSockets(sockets =>
            {
                sockets.Backlog = EventLoopTransport.Backlog;
                sockets.UnsafePreferInlineScheduling = true;
                sockets.WaitForDataBeforeAllocatingBuffer = false;
                sockets.MaxReadBufferSize = readAheadBytes;
                // Make each flush wait until all output is sent, because LingeringClose shuts down the socket right after a
                // flush.
                sockets.MaxWriteBufferSize = 1;
            });
        if (Epoll.IsSupported)
            builder.Services.AddSingleton<IConnectionListenerFactory>(new EventLoopTransport(readAheadBytes));
        builder
            .WebHost.UseKestrelHttpsConfiguration()
            .ConfigureKestrel(options =>
            {
                options.AddServerHeader = false;
                // The limit includes connections that are being closed, because each of them still holds a file descriptor.
                options.Limits.MaxConcurrentConnections = limits.Total + limits.Closing;
                foreach (var (index, address) in addresses.Index())
                {
                    options.Listen(address, listen =>
                    {
                        listen.Protocols = HttpProtocols.None;
                        configurePipeline(listen, index);
                    });
                }
            });
        return builder.Build();
    }
}
