using System.Net;
using System.Net.Sockets;
using System.Reflection;
using Akka.Actor;
using Akka.Configuration;
using Akka.Http.Dsl;
using Akka.Management.Cluster.Bootstrap;
using Akka.Management.Dsl;

namespace Firecloud.Hosting;

/// <summary>Starts the Akka.Management HTTP endpoint with version 0.9.9 or 0.9.10 of its web server, Ceen.Httpd.</summary>
/// <remarks>
/// Akka.Management 1.5.73 accepts Ceen.Httpd 0.9.10, but calls an overload that exists only in 0.9.9. This class calls 0.9.10
/// through reflection, because a package reference would force that version on applications that work with 0.9.9.
/// </remarks>
internal static class ManagementEndpoint
{
    private static readonly Type? ConfigType = Type.GetType("Ceen.Httpd.ServerConfig, Ceen.Httpd");
    private static readonly MethodInfo? Listen = ConfigType
        ?.Assembly.GetType("Ceen.Httpd.HttpServer")
        ?.GetMethod("ListenAsync", [typeof(EndPoint), typeof(bool), ConfigType, typeof(CancellationToken)]);

    private delegate Task Handler(Stream stream, EndPoint remote, string logId, Func<bool> isConnected);

    /// <summary>
    /// Throws if Akka.Management is configured to start automatically with Ceen.Httpd 0.9.10, because that start would fail and
    /// terminate the actor system.
    /// </summary>
    public static void ValidateAutoStart(Config config)
    {
        var extensions = string.Join(' ', config.GetStringList("akka.extensions", []));
        string[] providers = [nameof(AkkaManagementProvider), nameof(ClusterBootstrapProvider)];
        if (Listen is not null && providers.Any(name => extensions.Contains(name, StringComparison.Ordinal)))
        {
            throw new ConfigurationException(
                "WithFirecloudBootstrap starts Akka.Management, which is also configured to start itself. Pass autoStart: false "
                    + "to WithAkkaManagement and WithClusterBootstrap, and remove their providers from akka.extensions."
            );
        }
    }

    public static async Task StartAsync(ActorSystem system)
    {
        var management = AkkaManagement.Get(system);
        if (Listen is null)
        {
            await management.Start().ConfigureAwait(false);
            return;
        }

        var http = management.Settings.Http;
        if (!IPAddress.TryParse(http.EffectiveBindHostname, out var ip))
            ip = (await Dns.GetHostAddressesAsync(http.EffectiveBindHostname, AddressFamily.InterNetwork).ConfigureAwait(false))[
                0
            ];
        var config = Activator.CreateInstance(ConfigType!);
        ConfigType!.GetProperty("Router")!.SetValue(config, new AkkaRouter(system, management.Routes()));
        var bridgeType = Listen.DeclaringType!.GetNestedType("InterProcessBridge")!;
        var bridge = Activator.CreateInstance(bridgeType, false, config);
        var handler = bridgeType.GetMethod("HandleRequestAsync")!.CreateDelegate<Handler>(bridge);

        // Ceen's own listener lacks SO_REUSEADDR, so a node could not restart until its old connections had left TIME_WAIT.
        var listener = new TcpListener(ip, http.EffectiveBindPort);
        try
        {
            listener.Start();
        }
        catch (SocketException e)
        {
            throw new IOException(
                $"Akka.Management cannot listen on {listener.LocalEndpoint}: {e.Message}. Pass a local address and a free port "
                    + "to WithAkkaManagement.",
                e
            );
        }
        system.RegisterOnTermination(listener.Dispose);
        _ = AcceptAsync(listener.Server, handler, system.WhenTerminated);
    }

    private static async Task AcceptAsync(Socket listener, Handler handler, Task terminated)
    {
        while (!terminated.IsCompleted)
        {
            try
            {
                _ = ServeAsync(await listener.AcceptAsync().ConfigureAwait(false), handler, terminated);
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException)
            {
                // The delay prevents a busy loop while the process has no free file descriptors.
                await Task.Delay(100).ConfigureAwait(false);
            }
        }
    }

    private static async Task ServeAsync(Socket socket, Handler handler, Task terminated)
    {
        using var stream = new NetworkStream(socket, ownsSocket: true);
        var serving = Task.Run(() => handler(stream, socket.RemoteEndPoint!, "", () => socket.Connected));
        await Task.WhenAny(serving, terminated).ConfigureAwait(false);
    }
}
