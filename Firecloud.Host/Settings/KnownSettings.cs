using Akka.Cluster;
using Akka.Configuration;
using Akka.Remote;
using Firecloud.Actors.Settings;
using Firecloud.Transport;

namespace Firecloud.Host.Settings;

/// <summary>What a node reads: Firecloud's own settings, the transport's, and Akka's.</summary>
internal static class KnownSettings
{
    // Below these names are the user's.
    private static readonly string[] OpenSections =
    [
        "akka.actor.deployment",
        "akka.actor.serializers",
        "akka.actor.serialization-bindings",
        "akka.actor.serialization-identifiers",
    ];

    private static readonly Lazy<Config> Akka = new(() =>
        AkkaOverUdp
            .Config.WithFallback(
                ConfigurationFactory.FromResource("Akka.Cluster.Configuration.Cluster.conf", typeof(Cluster).Assembly)
            )
            .WithFallback(
                ConfigurationFactory.FromResource("Akka.Remote.Configuration.Remote.conf", typeof(RemoteSettings).Assembly)
            )
            .WithFallback(ConfigurationFactory.Default())
    );

    /// <summary>Firecloud's own with their defaults, and the transport's.</summary>
    public static Config Defaults { get; } = NodeSettings.Reference.WithFallback(UdpTransport.DefaultConfig());

    /// <summary>Rejects unknown settings and settings of the wrong type.</summary>
    /// <exception cref="ConfigurationException">A setting is unknown or has the wrong type.</exception>
    public static void Check(Config user)
    {
        SettingTypes.Check(user, NodeSettings.Reference);
        SettingTypes.Check(user, Akka.Value);
        UnknownKeys.Refuse(user, NodeSettings.Reference, "firecloud");
        UnknownKeys.Refuse(user, Akka.Value, "akka", OpenSections);
    }

    /// <summary>True for a setting that holds several values.</summary>
    /// <param name="path">For example firecloud.members.</param>
    public static bool IsList(string path) =>
        SettingTypes.IsList(SettingTypes.Find(Defaults, path) ?? SettingTypes.Find(Akka.Value, path));
}
