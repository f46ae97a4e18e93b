using Akka.Configuration;
using Akka.Remote;
using Firecloud.Actors.Settings;
using Firecloud.Common.Settings;
using Firecloud.Transport;

namespace Firecloud.Host.Settings;

/// <summary>
/// Validates a configuration against all settings that a node supports: those of Firecloud, the transport and Akka.
/// </summary>
internal static class KnownSettings
{
    // These sections contain user-defined keys, so their contents are not checked for unknown settings.
    private static readonly string[] OpenSections =
    [
        "akka.actor.deployment",
        "akka.actor.serializers",
        "akka.actor.serialization-bindings",
        "akka.actor.serialization-identifiers",
        "akka.discovery",
    ];

    private static readonly Lazy<Config> Defaults = new(() =>
        AkkaOverUdp
            .Config.WithFallback(
                ConfigurationFactory.FromResource("Akka.Remote.Configuration.Remote.conf", typeof(RemoteSettings).Assembly)
            )
            .WithFallback(ConfigurationFactory.Default())
            .WithFallback(NodeSettings.Reference)
    );

    /// <summary>Rejects settings that are unknown, have the wrong type or would expose secrets.</summary>
    /// <exception cref="ConfigurationException">A setting is rejected.</exception>
    public static void Check(Config userConfig)
    {
        SettingTypes.Check(userConfig, Defaults.Value);
        var akka = UnknownKeys.GetPaths(userConfig, "akka").Where(path => !IsInOpenSection(path));
        UnknownKeys.ThrowIfUnknown(UnknownKeys.GetPaths(userConfig, "firecloud").Concat(akka), Defaults.Value);
        if (SettingTypes.Find(userConfig, "akka.log-config-on-start")?.GetString() is not (null or "off" or "false" or "no"))
        {
            throw new ConfigurationException(
                "akka.log-config-on-start must be off, because Akka would log secrets and password hashes. Run 'firecloud config' instead."
            );
        }
    }

    /// <summary>Returns true if the value of a setting is a list.</summary>
    /// <param name="path">The path of the setting, for example firecloud.members.</param>
    public static bool IsList(string path) => SettingTypes.IsList(SettingTypes.Find(Defaults.Value, path));

    private static bool IsInOpenSection(string path) => OpenSections.Any(s => path.StartsWith($"{s}.", StringComparison.Ordinal));
}
