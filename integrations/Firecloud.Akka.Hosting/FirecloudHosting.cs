using Akka.Actor;
using Akka.Configuration;
using Akka.Hosting;
using Firecloud.Actors.Node;
using Firecloud.Client;
using Firecloud.Transport.Settings;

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
    /// The addresses of one or more nodes, as host:port. The client discovers the remaining nodes automatically.
    /// </param>
    /// <param name="options">The client options. Only Secret, AllowInsecure and FastPath are used.</param>
    /// <param name="lease">The timeouts of <see cref="FirecloudLease"/>, or null to use the Akka.Coordination defaults.</param>
    public static AkkaConfigurationBuilder WithFirecloud(
        this AkkaConfigurationBuilder builder,
        IEnumerable<string> nodes,
        FirecloudClientOptions? options = null,
        FirecloudLeaseOption? lease = null
    )
    {
        (lease ?? new FirecloudLeaseOption()).Apply(builder);
        var secret = options?.Secret is { } text ? $"secret = {ClientSystem.Quote(text)}\n" : "";
        return builder.AddHocon(
            $"{SystemClient.Section} {{\nnodes = [{string.Join(", ", nodes.Select(ClientSystem.Quote))}]\n{secret}"
                + (options?.FastPath == false ? "fast-path = off\n" : "")
                + $"allow-insecure = {(options?.AllowInsecure == true ? "on" : "off")}\n}}",
            HoconAddMode.Prepend
        );
    }

    /// <summary>
    /// Runs a Firecloud node inside the actor system. All remoting of the actor system, including Akka.Cluster, then uses UDP.
    /// The actor system must have the same name on all nodes.
    /// </summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="settings">The node's settings as HOCON, including its secrets. See docs/reference/configuration.md.</param>
    /// <exception cref="ConfigurationException">A setting is invalid.</exception>
    public static AkkaConfigurationBuilder WithFirecloudNode(this AkkaConfigurationBuilder builder, string settings)
    {
        HoconValidator.Check(nameof(settings), settings);
        var config = ConfigurationFactory.ParseString(settings);
        HoconValidator.CheckSubstitutions(nameof(settings), config);
        return builder
            .AddHocon(FirecloudNode.SystemConfig(config), HoconAddMode.Prepend)
            .AddHocon(FirecloudLeaseOption.Default, HoconAddMode.Append)
            .AddStartup(
                (system, _) =>
                {
                    RejectHiddenSecrets(system.Settings.Config);
                    FirecloudNode.Start(system);
                }
            );
    }

    /// <summary>
    /// Returns the Firecloud client of the actor system. The client is closed when the actor system terminates.
    /// </summary>
    /// <exception cref="ConfigurationException">
    /// No node addresses are configured, and the actor system does not run a node.
    /// </exception>
    public static FirecloudClient Firecloud(this ActorSystem system) => SystemClient.Get(system).Client;

    // Throws if secrets are configured outside WithFirecloudNode. The node's settings override the application's other HOCON, so
    // those secrets would be ignored and the node would silently start without any.
    private static void RejectHiddenSecrets(Config config)
    {
        const string Path = $"{UdpSettings.Section}.secrets";
        if (SettingTypes.GetStrings(config, Path).Count > 0)
            return;
        for (var layer = config.Fallback; layer is not null; layer = layer.Fallback)
        {
            if (SettingTypes.Find(layer, Path) is { } value && (value.IsString() || SettingTypes.GetItems(value).Count > 0))
            {
                throw new ConfigurationException(
                    $"{Path} is set outside {nameof(WithFirecloudNode)} and would be ignored. Move it into the node's settings."
                );
            }
        }
    }
}
