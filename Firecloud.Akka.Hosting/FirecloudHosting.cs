using Akka.Actor;
using Akka.Configuration;
using Akka.Hosting;
using Firecloud.Actors.Node;
using Firecloud.Client;
using Firecloud.Transport;

namespace Firecloud.Hosting;

/// <summary>Firecloud in an ActorSystem that Akka.Hosting builds.</summary>
public static class FirecloudHosting
{
    /// <summary>Sets the nodes' addresses without changing the system's remoting. See <see cref="FirecloudClient"/>.</summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="nodes">The host:port of one or more nodes. The client discovers the other nodes.</param>
    /// <param name="options">The client options. Only Secret, AllowInsecure and FastPath are used.</param>
    /// <param name="lease">The timeouts of <see cref="FirecloudLease"/>, or null to use Akka's.</param>
    public static AkkaConfigurationBuilder WithFirecloud(
        this AkkaConfigurationBuilder builder,
        IEnumerable<string> nodes,
        FirecloudClientOptions? options = null,
        FirecloudLeaseOption? lease = null
    )
    {
        (lease ?? new FirecloudLeaseOption()).Apply(builder);
        var secret = options?.Secret is { } text ? $"secret = {ClientSystem.Quoted(text)}\n" : "";
        return builder.AddHocon(
            $"{SystemClient.Section} {{\nnodes = [{string.Join(", ", nodes.Select(ClientSystem.Quoted))}]\n{secret}"
                + (options?.FastPath == false ? "fast-path = off\n" : "")
                + $"allow-insecure = {(options?.AllowInsecure == true ? "on" : "off")}\n}}",
            HoconAddMode.Prepend
        );
    }

    /// <summary>
    /// Runs a node in this actor system. All remoting of the system, including Akka.Cluster, then uses UDP, and the system has
    /// the same name on all nodes.
    /// </summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="settings">The node's settings as HOCON, including its secrets. See docs/reference.md.</param>
    /// <exception cref="ConfigurationException">A setting is invalid.</exception>
    public static AkkaConfigurationBuilder WithFirecloudNode(this AkkaConfigurationBuilder builder, string settings)
    {
        HoconText.Check(nameof(settings), settings);
        var config = ConfigurationFactory.ParseString(settings);
        HoconText.CheckSubstitutions(nameof(settings), config);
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

    /// <summary>The client of this system; it ends with the system.</summary>
    /// <exception cref="ConfigurationException">Nobody said where the nodes are.</exception>
    public static FirecloudClient Firecloud(this ActorSystem system) => SystemClient.Of(system).Client;

    // Throws if secrets are configured outside WithFirecloudNode, where they would be ignored. The node's configuration includes
    // the default value (no secrets) and takes precedence over the application's other HOCON, so the node would otherwise start
    // without the secrets.
    private static void RejectHiddenSecrets(Config config)
    {
        const string Path = $"{UdpSettings.Section}.secrets";
        if (SettingTypes.Strings(config, Path).Count > 0)
            return;
        for (var layer = config.Fallback; layer is not null; layer = layer.Fallback)
        {
            if (SettingTypes.Find(layer, Path) is { } value && (value.IsString() || SettingTypes.Items(value).Count > 0))
            {
                throw new ConfigurationException(
                    $"{Path} is set outside {nameof(WithFirecloudNode)} and would be ignored. Move it into the node's settings."
                );
            }
        }
    }
}
