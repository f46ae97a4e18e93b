using System.CommandLine;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Host.Logs;
using Firecloud.Host.Options;
using Firecloud.Host.Settings;
using Firecloud.Host.Shell;
using Firecloud.Host.Startup;
using Microsoft.Extensions.DependencyInjection;

namespace Firecloud.Host.Commands.Node;

/// <summary>Defines the <c>serve</c> command, which runs a node until the process receives a termination signal.</summary>
internal static class ServeCommand
{
    // The host handles the termination signals and then shuts down the actor system.
    private const string NoShutdownHook = "akka.coordinated-shutdown.run-by-clr-shutdown-hook = off";

    public const string Name = "serve";

    public static Command Create()
    {
        var command = new Command(Name, "Run a node. This is the default command.");
        NodeOptions.AddTo(command);
        command.SetAction(
            (parseResult, cancellationToken) =>
                NodeOptions.TryRead(parseResult, out var layers) && TryBuildConfig(layers) is { } config
                    ? RunAsync(config, NodeSettings.From(config), NodeOptions.GetReloadSource(parseResult))
                    : Task.FromResult(ExitCodes.BadInput)
        );
        return command;
    }

    /// <summary>Builds and validates the configuration that a node starts with.</summary>
    /// <exception cref="ConfigurationException">A setting is invalid.</exception>
    public static Config BuildConfig(IReadOnlyList<SettingsLayer> layers)
    {
        var config = Config.Empty;
        SettingsLayer.Validate(layers, user =>
            config = FirecloudNode.SystemConfig(NodeLog.AddTo(user).WithFallback(NoShutdownHook))
        );
        return config;
    }

    /// <summary>Returns the result of <see cref="BuildConfig"/>, or prints its error and returns null.</summary>
    public static Config? TryBuildConfig(IReadOnlyList<SettingsLayer> layers)
    {
        try
        {
            return BuildConfig(layers);
        }
        catch (ConfigurationException e)
        {
            Printer.PrintError(e.Message);
            return null;
        }
    }

    private static Task<int> RunAsync(Config config, NodeSettings settings, ConfigSource? source)
    {
        var name = settings.Join is null ? $"Node {settings.Self}" : $"The spare {settings.Address}";
        settings.Memory.LimitHeap();
        return NodeHost.RunAsync(name, settings, builder =>
        {
            builder.Services.AddSingleton(config).AddSingleton(settings);
            if (source is not null)
                builder.Services.AddSingleton(source);
            builder.Services.AddSingleton<NodeService>().AddHostedService(services => services.GetRequiredService<NodeService>());
            builder.Services.AddHostedService<SystemdNotificationService>();
        });
    }
}
