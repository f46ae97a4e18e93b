using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Http.Dsl;
using Akka.Management.Dsl;

namespace Firecloud.Hosting;

/// <summary>Starts the HTTP endpoint of Akka.Management with either version of its web server, Ceen.Httpd.</summary>
/// <remarks>
/// Akka.Management 1.5.73 accepts Ceen.Httpd 0.9.10, but calls an overload that exists only in 0.9.9. This class uses reflection,
/// because a reference to 0.9.10 would force that version on applications in which Akka.Management works.
/// </remarks>
internal static class ManagementEndpoint
{
    public static async Task StartAsync(ActorSystem system)
    {
        var management = AkkaManagement.Get(system);
        var configType = Type.GetType("Ceen.Httpd.ServerConfig, Ceen.Httpd");
        var listen = configType
            ?.Assembly.GetType("Ceen.Httpd.HttpServer")
            ?.GetMethod("ListenAsync", [typeof(EndPoint), typeof(bool), configType, typeof(CancellationToken)]);
        if (listen is null)
        {
            await management.Start().ConfigureAwait(false);
            return;
        }

        var http = management.Settings.Http;
        if (!IPAddress.TryParse(http.EffectiveBindHostname, out var ip))
            ip = (await Dns.GetHostAddressesAsync(http.EffectiveBindHostname, AddressFamily.InterNetwork).ConfigureAwait(false))[
                0
            ];
        var routerType = typeof(ServerBinding).Assembly.GetTypes().Single(type => type.Name == "AkkaRouter");
        var config = Activator.CreateInstance(configType!);
        configType!.GetProperty("Router")!.SetValue(config, Activator.CreateInstance(routerType, system, management.Routes()));
        var stop = new CancellationTokenSource();
        system.RegisterOnTermination(stop.Cancel);
        var endpoint = new IPEndPoint(ip, http.EffectiveBindPort);
        if (listen.Invoke(null, [endpoint, false, config, stop.Token]) is Task { Exception.InnerException: { } error })
            throw new IOException($"Akka.Management cannot listen on {endpoint}. Pass a free port to WithAkkaManagement.", error);
    }
}
