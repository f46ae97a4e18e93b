using Akka.Actor;
using Akka.Configuration;
using Akka.Hosting;
using Firecloud.Actors.Node;
using Firecloud.Common.Settings;

namespace Firecloud.Hosting;

/// <summary>Provides extension methods that run a Firecloud node beside an actor system built with Akka.Hosting.</summary>
public static class FirecloudNodeHosting
{
    /// <summary>
    /// Runs a Firecloud node in this process and makes it the target of the actor system's client. The node has an actor system
    /// of its own, so the application's remoting, cluster and logging settings are not changed.
    /// </summary>
    /// <remarks>
    /// The node stops after the application's actors. If the node stops first, the application shuts down. An invalid setting,
    /// or a port or data directory that is in use, fails the start of the host.
    /// </remarks>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="settings">
    /// The node's settings as HOCON (see docs/reference/configuration.md). The <c>firecloud</c> section of the application's
    /// configuration provides the settings that are missing here.
    /// </param>
    /// <param name="lease">The settings of <see cref="FirecloudLease"/>, or null to use the defaults.</param>
    /// <exception cref="ArgumentException">The settings are null, or a lease timeout is invalid.</exception>
    /// <exception cref="ConfigurationException">The settings are not valid HOCON.</exception>
    public static AkkaConfigurationBuilder WithFirecloudNode(
        this AkkaConfigurationBuilder builder,
        string settings,
        FirecloudLeaseOption? lease = null
    )
    {
        ArgumentNullException.ThrowIfNull(builder);
        ArgumentNullException.ThrowIfNull(settings);
        var config = ConfigurationFactory.ParseString(HoconValidator.Check(nameof(settings), settings).Text);
        HoconValidator.CheckSubstitutions(nameof(settings), config);
        lease?.Apply(builder);
        return builder
            .AddHocon(FirecloudLease.DefaultConfiguration, HoconAddMode.Append)
            .AddSetup(new EmbeddedNode.SettingsSetup(config))
            .AddSetup(new SystemClient.NodeSetup(system => system.GetFirecloudNode().System))
            .StartActors((system, _) => EmbeddedNode.GetOrStart(system));
    }

    /// <summary>Returns the node that <see cref="WithFirecloudNode"/> has added, and starts it if necessary.</summary>
    /// <param name="system">The application's actor system.</param>
    /// <exception cref="ConfigurationException">The application has no node, or a setting of the node is invalid.</exception>
    public static FirecloudNode GetFirecloudNode(this ActorSystem system)
    {
        ArgumentNullException.ThrowIfNull(system);
        return EmbeddedNode.GetOrStart(system)
            ?? throw new ConfigurationException(
                $"The actor system {system.Name} has no embedded Firecloud node. Add one with WithFirecloudNode."
            );
    }
}
