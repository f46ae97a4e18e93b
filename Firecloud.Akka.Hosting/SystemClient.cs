using Akka.Actor;
using Akka.Configuration;
using Firecloud.Client;
using Firecloud.Protocol;
using Firecloud.Transport;

namespace Firecloud.Hosting;

/// <summary>
/// The one client of an ActorSystem: of the node in it, or of the nodes in its setting <c>akka.firecloud.nodes</c>.
/// </summary>
public sealed class SystemClient : IExtension
{
    internal const string Section = "akka.firecloud";

    private static readonly Config Defaults = ConfigurationFactory.ParseString(
        $"{Section} {{ nodes = [], secret = \"\", allow-insecure = off }}"
    );

    private SystemClient(ActorSystem system)
    {
        SettingTypes.Check(system.Settings.Config, Defaults);
        var config = system.Settings.Config.WithFallback(Defaults).GetConfig(Section);
        var nodes = SettingTypes.Strings(config, "nodes");
        if (nodes.Count == 0 && LocalGateways.Find(system) is null)
        {
            throw new ConfigurationException(
                $"{system.Name} does not know where Firecloud is: give WithFirecloud the nodes, or run one with WithFirecloudNode."
            );
        }
        var secret = config.GetString("secret", "");
        var options = new FirecloudClientOptions
        {
            Secret = secret.Length == 0 ? null : secret,
            AllowInsecure = config.GetString("allow-insecure") switch
            {
                "on" or "true" or "yes" => true,
                "off" or "false" or "no" => false,
                _ => throw SettingTypes.Mismatch($"{Section}.allow-insecure", config.GetValue("allow-insecure"), "on or off"),
            },
        };
        Client = FirecloudClient.For(system, options, [.. nodes]);
    }

    /// <summary>The client. It ends with the system.</summary>
    public FirecloudClient Client { get; }

    internal static SystemClient Of(ActorSystem system) => system.WithExtension<SystemClient, Provider>();

    private sealed class Provider : ExtensionIdProvider<SystemClient>
    {
        public override SystemClient CreateExtension(ExtendedActorSystem system) => new(system);
    }
}
