using Akka.Actor;
using Akka.Actor.Setup;
using Akka.Configuration;
using Akka.DependencyInjection;
using Firecloud.Client;
using Firecloud.Common.Settings;
using Firecloud.Protocol.Gateways;
using Microsoft.Extensions.Logging;

namespace Firecloud.Hosting;

/// <summary>
/// An Akka extension that holds the shared Firecloud client of an actor system. The client connects to the nodes listed in
/// <c>akka.firecloud.nodes</c>, or uses the embedded node if that list is empty.
/// </summary>
public sealed class SystemClient : IExtension
{
    internal const string Section = "akka.firecloud";

    private static readonly Config Defaults = ConfigurationFactory.ParseString(
        $"{Section} {{ nodes = [], secret = \"\", allow-insecure = off, advanced.fast-path = on, max-downed-delay = 60 s }}"
    );

    private SystemClient(ActorSystem system)
    {
        SettingTypes.Check(system.Settings.Config, Defaults);
        var reader = CreateReader(system);
        var nodes = reader.ReadStrings("nodes");
        var setup = system.Settings.Setup;
        var embedded = nodes.Count == 0 ? setup.Get<NodeSetup>().GetOrElse(null!) : null;
        var clientSystem = embedded?.GetOrStart(system) ?? system;
        if (nodes.Count == 0 && LocalNode.Find(clientSystem) is null)
        {
            throw new ConfigurationException(
                $"The actor system {system.Name} does not know where Firecloud is running. Pass the node addresses to "
                    + $"WithFirecloud, list them in {Section}.nodes, or run a node with WithFirecloudNode."
            );
        }
        var options = setup.Get<OptionsSetup>().GetOrElse(null!)?.Options ?? new FirecloudClientOptions();
        var secret = options.Secret ?? reader.ReadString("secret");
        var services = setup.Get<DependencyResolverSetup>().GetOrElse(null!)?.DependencyResolver;
        options = options with
        {
            LoggerFactory = options.LoggerFactory ?? services?.GetService<ILoggerFactory>(),
            Secret = secret.Length == 0 ? null : secret,
            AllowInsecure = reader.ReadBoolean("allow-insecure"),
            FastPath = reader.ReadBoolean("advanced.fast-path"),
        };
        Client = FirecloudClient.For(clientSystem, options, [.. nodes]);
    }

    /// <summary>Gets the client, which is closed when the actor system terminates.</summary>
    public FirecloudClient Client { get; }

    internal static SystemClient Get(ActorSystem system) => system.WithExtension<SystemClient, Provider>();

    /// <summary>
    /// Returns the maximum time that an embedded node keeps running after Akka.Cluster has downed its application.
    /// </summary>
    internal static TimeSpan ReadMaxDownedDelay(ActorSystem system) =>
        TimeSpan.FromMilliseconds(CreateReader(system).ReadMilliseconds("max-downed-delay", 0, 86_400_000));

    private static ConfigReader CreateReader(ActorSystem system) =>
        new(system.Settings.Config.WithFallback(Defaults).GetConfig(Section), Section);

    /// <summary>Carries the client options, most of which have no HOCON setting, to the actor system.</summary>
    internal sealed class OptionsSetup(FirecloudClientOptions options) : Setup
    {
        public FirecloudClientOptions Options => options;
    }

    /// <summary>Indicates that the application has an embedded node.</summary>
    internal sealed class NodeSetup(Func<ActorSystem, ActorSystem> getOrStart) : Setup
    {
        /// <summary>Gets a function that starts an application's node if necessary, and returns its actor system.</summary>
        public Func<ActorSystem, ActorSystem> GetOrStart => getOrStart;
    }

    private sealed class Provider : ExtensionIdProvider<SystemClient>
    {
        public override SystemClient CreateExtension(ExtendedActorSystem system) => new(system);
    }
}
