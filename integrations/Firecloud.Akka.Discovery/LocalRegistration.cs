using System.Net;
using Akka;
using Akka.Actor;
using Akka.Cluster;
using Akka.Configuration;
using Akka.Hosting;
using Akka.Management.Cluster.Bootstrap;
using Akka.Management.Dsl;

namespace Firecloud.Hosting;

/// <summary>An Akka extension that validates the settings and starts the <see cref="RegistrationActor"/>.</summary>
internal sealed class LocalRegistration : IExtension
{
    // A Firecloud outage must not delay the shutdown for long. If the deregistration times out, other nodes treat this node as
    // crashed.
    private static readonly TimeSpan DeregisterTimeout = TimeSpan.FromSeconds(3);

    private LocalRegistration(ExtendedActorSystem system)
    {
        if (system.Provider is not IClusterActorRefProvider)
            return;
        var http = AkkaManagement.Get(system).Settings.Http;
        var config = system.Settings.Config.WithFallback(FirecloudDiscovery.DefaultConfiguration);
        var node = RegistrationActor.NodeName(Cluster.Get(system).SelfUniqueAddress);
        var self = Describe(node, http.Hostname, http.Port, config.GetTimeSpan(FirecloudDiscovery.LeaseSetting));
        var registrar = new Registrar(system.Firecloud(), ReadServiceName(system, config), self)
        {
            ReplacesCluster = config.GetBoolean(FirecloudDiscovery.ReplaceSetting),
        };
        var props = Props.Create(() => new RegistrationActor(registrar)).WithDeploy(Deploy.Local);
        Actor = system.SystemActorOf(props, "firecloud-discovery");
        // Deregister only after the node's singletons and shards have stopped, so that no second cluster forms while they run.
        CoordinatedShutdown
            .Get(system)
            .AddTask(CoordinatedShutdown.PhaseClusterShutdown, "firecloud-deregister", () =>
                Actor.Ask<Done>(new RegistrationActor.Deregister(), DeregisterTimeout)
            );
    }

    public IActorRef Actor { get; } = ActorRefs.Nobody;

    public static LocalRegistration Get(ActorSystem system) => system.WithExtension<LocalRegistration, Provider>();

    public static Registration Describe(string node, string host, int port, TimeSpan lease)
    {
        var isWildcard = IPAddress.TryParse(host, out var ip) && (ip.Equals(IPAddress.Any) || ip.Equals(IPAddress.IPv6Any));
        if (isWildcard || port == 0 || Uri.CheckHostName(host) == UriHostNameType.Unknown)
        {
            throw new ConfigurationException(
                $"Other nodes cannot connect to the Akka.Management address {host}:{port}. Pass a reachable hostName and a "
                    + "nonzero port to WithAkkaManagement. To listen on all interfaces, also pass bindHostname: \"0.0.0.0\"."
            );
        }
        if (lease < TimeSpan.FromMilliseconds(100) || lease > TimeSpan.FromHours(1))
            throw new ConfigurationException($"{FirecloudDiscovery.LeaseSetting} is {lease}, but must be from 100 ms to 1 hour.");
        // Normalize the host as in a URI (lowercase, with brackets for IPv6), because Cluster Bootstrap uses that form to
        // recognize the local node.
        return new Registration(node, new UriBuilder("http", host).Uri.Host, port, lease);
    }

    // Returns the service name that the cluster bootstrap looks up. A ClusterBootstrapSetup overrides the HOCON settings.
    private static string ReadServiceName(ActorSystem system, Config config)
    {
        var setup = system.Settings.Setup.Get<ClusterBootstrapSetup>().GetOrElse(null!)?.ContactPointDiscovery;
        Override("service-name", setup?.ServiceName);
        Override("service-namespace", setup?.ServiceNamespace);
        Override("effective-name", setup?.EffectiveName);
        return ClusterBootstrapSettings.Create(config, system.Log).ContactPointDiscovery.EffectiveName(system)!;

        void Override(string name, string? value)
        {
            if (value is null)
                return;
            var setting = $"akka.management.cluster.bootstrap.contact-point-discovery.{name} = {value.ToHocon()}";
            config = ConfigurationFactory.ParseString(setting).WithFallback(config);
        }
    }

    private sealed class Provider : ExtensionIdProvider<LocalRegistration>
    {
        public override LocalRegistration CreateExtension(ExtendedActorSystem system) => new(system);
    }
}
