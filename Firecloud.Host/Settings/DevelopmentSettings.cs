using Akka.Configuration;

namespace Firecloud.Host.Settings;

/// <summary>The default settings for development nodes, which use less CPU time but detect failures more slowly.</summary>
internal static class DevelopmentSettings
{
    public static SettingsLayer Layer { get; } =
        new(
            "the development defaults",
            ConfigurationFactory.ParseString(
                """
                firecloud.advanced {
                  development = on
                  storage.scrub-rate = 0
                }
                akka.remote.firecloud-udp.advanced {
                  link-probe-interval = 250 ms
                  link-timeout = 1 s
                  keepalive-interval = 500 ms
                  unreachable-after = 1500 ms
                }
                """
            )
        );
}
