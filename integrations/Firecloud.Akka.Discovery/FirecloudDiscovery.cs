using Akka.Configuration;
using Akka.Discovery;
using Akka.Hosting;
using Akka.Management.Cluster.Bootstrap;

namespace Firecloud.Hosting;

/// <summary>Configures the "firecloud" Akka.Discovery method for Akka.Management Cluster Bootstrap.</summary>
public static class FirecloudDiscovery
{
    internal const string LeaseSetting = "akka.discovery.firecloud.lease-duration";
    internal const string ReplaceSetting = "akka.discovery.firecloud.replace-unresponsive-cluster";

    private const string Defaults = $"""
        akka.discovery.firecloud.class = "Firecloud.Hosting.FirecloudServiceDiscovery, Firecloud.Akka.Discovery"
        {LeaseSetting} = 15s
        {ReplaceSetting} = off
        """;

    // filter-on-fallback-port is off, because nodes on the same host use different ports and would not discover each other.
    private const string AkkaOverrides = """
        akka.discovery.method = firecloud
        akka.management.cluster.bootstrap {
          contact-point.filter-on-fallback-port = off
          join-decider.class = "Firecloud.Hosting.FirecloudJoinDecider, Firecloud.Akka.Discovery"
        }
        """;

    /// <summary>
    /// Gets the settings that enable Firecloud discovery in applications that do not use Akka.Hosting. They must take precedence
    /// over the Akka.Management and Akka.Discovery defaults.
    /// </summary>
    public static Config DefaultConfiguration => ConfigurationFactory.ParseString($"{Defaults}\n{AkkaOverrides}");

    /// <summary>
    /// Makes Firecloud the default discovery method, and registers the node's Akka.Management endpoint. An actor system without
    /// Akka.Cluster only performs lookups. Also call <c>WithFirecloud</c> or <c>WithFirecloudNode</c>.
    /// </summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="serviceName">
    /// The name that the nodes of one cluster share, or null to keep the service name of the cluster bootstrap, which defaults to
    /// the name of the actor system.
    /// </param>
    /// <param name="leaseDuration">
    /// The minimum time for which a crashed node stays registered, from 100 ms to 1 hour. The default is 15 seconds.
    /// </param>
    /// <param name="isDefaultPlugin">
    /// If false, the node registers in Firecloud, but Cluster Bootstrap keeps its current discovery method. Use false as the
    /// first step when migrating a running cluster to Firecloud discovery.
    /// </param>
    /// <exception cref="ArgumentException">The service name is empty.</exception>
    public static AkkaConfigurationBuilder WithFirecloudDiscovery(
        this AkkaConfigurationBuilder builder,
        string? serviceName = null,
        TimeSpan? leaseDuration = null,
        bool isDefaultPlugin = true
    )
    {
        ArgumentNullException.ThrowIfNull(builder);
        if (serviceName is not null)
        {
            ArgumentException.ThrowIfNullOrWhiteSpace(serviceName);
            builder.AddHocon(
                $"akka.management.cluster.bootstrap.contact-point-discovery.service-name = {serviceName.ToHocon()}",
                HoconAddMode.Prepend
            );
        }
        if (leaseDuration is { } lease)
            builder.AddHocon($"{LeaseSetting} = {lease.TotalMilliseconds:0} ms", HoconAddMode.Prepend);
        if (isDefaultPlugin)
            builder.AddHocon(AkkaOverrides, HoconAddMode.Prepend);
        return builder
            .AddHocon(Defaults, HoconAddMode.Append)
            .AddHocon(DiscoveryProvider.DefaultConfiguration(), HoconAddMode.Append)
            // Register at startup. A node that has seed nodes never performs a lookup, but other nodes must still find it.
            .AddStartup((system, _) => LocalRegistration.Get(system));
    }

    /// <summary>
    /// Forms or joins the service's Akka cluster without seed nodes. This method calls <see cref="WithFirecloudDiscovery"/> and
    /// starts Akka.Management and Cluster Bootstrap, so it replaces <c>WithClusterBootstrap</c>. A single node is enough to form
    /// the cluster.
    /// </summary>
    /// <inheritdoc cref="WithFirecloudDiscovery"/>
    public static AkkaConfigurationBuilder WithFirecloudBootstrap(
        this AkkaConfigurationBuilder builder,
        string? serviceName = null,
        TimeSpan? leaseDuration = null
    )
    {
        var options = new ClusterBootstrapOptions
        {
            ContactPointDiscovery = { RequiredContactPointsNr = 1 },
            ContactPoint = { ProbeInterval = TimeSpan.FromSeconds(1) },
        };
        return builder
            .WithFirecloudDiscovery(serviceName, leaseDuration)
            .WithClusterBootstrap(options, autoStart: false)
            .WithActors(
                async (system, _) =>
                {
                    ManagementEndpoint.ValidateAutoStart(system.Settings.Config);
                    // Start here, because AddStartup would run too late if the application waits for the cluster while it starts
                    // its actors.
                    LocalRegistration.Get(system);
                    await ManagementEndpoint.StartAsync(system).ConfigureAwait(false);
                    await ClusterBootstrap.Get(system).Start().ConfigureAwait(false);
                }
            );
    }
}
