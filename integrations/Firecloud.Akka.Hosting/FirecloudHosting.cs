using Akka.Actor;
using Akka.Configuration;
using Akka.Hosting;
using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.Common.Settings;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;

namespace Firecloud.Hosting;

/// <summary>Provides extension methods that add Firecloud to an actor system built with Akka.Hosting.</summary>
public static class FirecloudHosting
{
    /// <summary>
    /// Configures the addresses of the Firecloud nodes that the actor system's <see cref="FirecloudClient"/> connects to. The
    /// remoting configuration of the actor system is not changed.
    /// </summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="nodes">
    /// The addresses of one or more nodes, as host:port. The client discovers the remaining nodes automatically. An empty list
    /// selects the node that <c>WithFirecloudNode</c> adds.
    /// </param>
    /// <param name="options">
    /// The client options, or null to use the defaults. By default, the client logs to the application's logger factory.
    /// </param>
    /// <param name="lease">The settings of <see cref="FirecloudLease"/>, or null to use the defaults.</param>
    /// <exception cref="ArgumentException">The list is null, or an address or a lease timeout is invalid.</exception>
    /// <exception cref="FirecloudException">The secret is invalid or cannot be read.</exception>
    public static AkkaConfigurationBuilder WithFirecloud(
        this AkkaConfigurationBuilder builder,
        IEnumerable<string> nodes,
        FirecloudClientOptions? options = null,
        FirecloudLeaseOption? lease = null
    )
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentNullException.ThrowIfNull(nodes);
        string[] addresses = [.. nodes];
        if (addresses.Length > 0)
            _ = ClientSystem.ParseAddresses(addresses);
        // Validate the secret now, so that an invalid one fails at startup. The client is not created until its first use.
        if (options?.Secret is { Length: > 0 })
            _ = ClientSystem.BuildConfig(options);
        builder.AddHocon(FirecloudLease.DefaultConfiguration, HoconAddMode.Append);
        lease?.Apply(builder);
        if (options is not null)
            builder.AddSetup(new SystemClient.OptionsSetup(options));
        // Keep the secret out of the HOCON configuration, because akka.log-config-on-start would write it to the log.
        return builder.AddHocon(
            $"{SystemClient.Section} {{\nnodes = {Hocon.List(addresses)}\n"
                + (options?.FastPath == false ? "advanced.fast-path = off\n" : "")
                + $"allow-insecure = {(options?.AllowInsecure == true ? "on" : "off")}\n}}",
            HoconAddMode.Prepend
        );
    }

    /// <summary>Configures the actor system's <see cref="FirecloudClient"/> from a connection string.</summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="connectionString">The node addresses and settings, such as "db1:8808,secret=file:PATH".</param>
    /// <param name="options">The client options, which the connection string overrides, or null to use the defaults.</param>
    /// <param name="lease">The settings of <see cref="FirecloudLease"/>, or null to use the defaults.</param>
    /// <exception cref="ArgumentException">The connection string or a lease timeout is invalid.</exception>
    /// <exception cref="FirecloudException">The secret is invalid or cannot be read.</exception>
    public static AkkaConfigurationBuilder WithFirecloud(
        this AkkaConfigurationBuilder builder,
        string connectionString,
        FirecloudClientOptions? options = null,
        FirecloudLeaseOption? lease = null
    )
    {
        var (nodes, parsed) = ConnectionString.Parse(connectionString, options);
        ClientSystem.ValidateAddresses(nodes);
        return builder.WithFirecloud(nodes, parsed, lease);
    }

    /// <summary>
    /// Registers the client of the actor system as <see cref="IFirecloudClient"/> and <see cref="FirecloudClient"/>, unless the
    /// application has already registered one. The actor system can have any name.
    /// </summary>
    /// <remarks>
    /// Configure the actor system with <c>WithFirecloudNode</c> or <c>WithFirecloud</c>. Those methods cannot
    /// register the client themselves, because Akka.Hosting runs them after the service provider has been built.
    /// </remarks>
    /// <param name="services">The service collection, in which <c>AddAkka</c> must also register the actor system.</param>
    /// <exception cref="ArgumentNullException">The service collection is null.</exception>
    /// <example>
    /// <code>builder.Services.AddAkka("shop", akka => akka.WithFirecloudNode(settings)).AddFirecloudFromActorSystem();</code>
    /// </example>
    public static IServiceCollection AddFirecloudFromActorSystem(this IServiceCollection services)
    {
        services.TryAddSingleton(s => s.GetRequiredService<ActorSystem>().Firecloud());
        services.TryAddSingleton<IFirecloudClient>(s => s.GetRequiredService<FirecloudClient>());
        return services;
    }

    /// <summary>
    /// Returns the Firecloud client of the actor system. The client is closed when the actor system terminates.
    /// </summary>
    /// <exception cref="ConfigurationException">
    /// No node addresses are configured, and the actor system does not run a node.
    /// </exception>
    public static FirecloudClient Firecloud(this ActorSystem system)
    {
        ArgumentNullException.ThrowIfNull(system);
        return SystemClient.Get(system).Client;
    }
}
