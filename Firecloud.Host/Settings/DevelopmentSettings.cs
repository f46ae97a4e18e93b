using Akka.Configuration;

namespace Firecloud.Host.Settings;

/// <summary>The defaults of a development node, which uses less CPU time but detects failures later.</summary>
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
