using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Configuration;
using Akka.Hosting;
using Firecloud.Actors.Node;
using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.Transport.Addresses;
using Firecloud.Transport.Settings;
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
    /// selects the node that <see cref="WithFirecloudNode"/> adds.
    /// </param>
    /// <param name="options">
    /// The client options, or null to use the defaults. By default, the client logs to the application's logger factory.
    /// </param>
    /// <param name="lease">The timeouts of <see cref="FirecloudLease"/>, or null to use the Akka.Coordination defaults.</param>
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
        // The client is created on first use, so an unusable secret would otherwise not fail the start of the application.
        if (options?.Secret is { Length: > 0 })
            _ = ClientSystem.BuildConfig(options);
        builder.AddHocon(FirecloudLeaseOption.Default, HoconAddMode.Append);
        lease?.Apply(builder);
        if (options is not null)
            builder.AddSetup(new SystemClient.OptionsSetup(options));
        var secret = options?.Secret is { } text ? $"secret = {Hocon.Quote(text)}\n" : "";
        return builder.AddHocon(
            $"{SystemClient.Section} {{\nnodes = {Hocon.List(addresses)}\n{secret}"
                + (options?.FastPath == false ? "fast-path = off\n" : "")
                + $"allow-insecure = {(options?.AllowInsecure == true ? "on" : "off")}\n}}",
            HoconAddMode.Prepend
        );
    }

    /// <summary>Configures the actor system's <see cref="FirecloudClient"/> from a connection string.</summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="connectionString">The node addresses and settings, such as "db1:8808,secret=file:PATH".</param>
    /// <param name="options">The client options, which the connection string overrides, or null to use the defaults.</param>
    /// <param name="lease">The timeouts of <see cref="FirecloudLease"/>, or null to use the Akka.Coordination defaults.</param>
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
    /// Runs a Firecloud node inside the actor system, which then uses UDP for remoting and must not run Akka.Cluster.
    /// The actor system must have the same name on all nodes. Call <see cref="AddFirecloudFromActorSystem"/> to make the
    /// node's client available for dependency injection.
    /// </summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="settings">The node's settings as HOCON, including its secrets. See docs/reference/configuration.md.</param>
    /// <exception cref="ConfigurationException">A setting is invalid, or the node's port is in use.</exception>
    public static AkkaConfigurationBuilder WithFirecloudNode(this AkkaConfigurationBuilder builder, string settings)
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentNullException.ThrowIfNull(settings);
        HoconValidator.Check(nameof(settings), settings);
        var config = ConfigurationFactory.ParseString(settings);
        HoconValidator.CheckSubstitutions(nameof(settings), config);
        var systemConfig = FirecloudNode.SystemConfig(config);
        RejectPortInUse(systemConfig.GetConfig(UdpSettings.Section));
        return builder
            .AddHocon(systemConfig, HoconAddMode.Prepend)
            .AddHocon(FirecloudLeaseOption.Default, HoconAddMode.Append)
            .AddSetup(new SystemClient.NodeSetup())
            .AddStartup((system, _) => FirecloudNode.Start(system));
    }

    /// <summary>
    /// Registers the client of the actor system as <see cref="IFirecloudClient"/> and <see cref="FirecloudClient"/>, unless the
    /// application has already registered one. The actor system can have any name.
    /// </summary>
    /// <remarks>
    /// Configure the actor system with <see cref="WithFirecloudNode"/> or <c>WithFirecloud</c>. Those methods cannot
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

    // Akka.Hosting creates the actor system, and would report the conflict inside several AggregateExceptions.
    private static void RejectPortInUse(Config transport)
    {
        var (host, port) = (transport.GetString("hostname"), transport.GetInt("port"));
        try
        {
            using var probe = new UdpClient(new IPEndPoint(HostNames.ResolveAsync(host).GetAwaiter().GetResult()[0], port));
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.AddressAlreadyInUse)
        {
            throw new ConfigurationException(
                $"UDP address {host}:{port} is already in use. Stop the process that uses it (see ss -lunp), or configure "
                    + "another port in firecloud.members.",
                e
            );
        }
        catch (SocketException)
        {
            // The transport reports other failures when it starts.
        }
    }
}
