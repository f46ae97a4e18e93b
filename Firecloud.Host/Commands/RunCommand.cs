using System.CommandLine;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Storage;
using Firecloud.Host.Logs;
using Firecloud.Host.Resp;
using Firecloud.Host.Settings;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Firecloud.Host.Commands;

/// <summary>Defines the root command, which runs a node until the process receives a termination signal.</summary>
internal static class RunCommand
{
    public static void AddTo(RootCommand root)
    {
        NodeOptions.AddTo(root);
        root.SetAction(
            (parsed, stop) =>
                NodeOptions.TryRead(parsed, out var layers) && SystemConfig(layers) is { } config
                    ? RunAsync(config, NodeSettings.From(config))
                    : Task.FromResult(ExitCodes.BadInput)
        );
    }

    /// <summary>Builds and validates the configuration that a node starts with.</summary>
    /// <exception cref="ConfigurationException">A setting is invalid.</exception>
    public static Config BuildConfig(IReadOnlyList<SettingsLayer> layers) =>
        FirecloudNode.SystemConfig(SettingsLayer.Join(layers).WithFallback(NodeLog.Config));

    /// <summary>Returns the exception whose message best explains a startup failure to an operator.</summary>
    public static Exception CauseOf(Exception e) =>
        e is StoreRefusedException or RespStartException or ConfigurationException ? e : e.GetBaseException();

    private static Config? SystemConfig(IReadOnlyList<SettingsLayer> layers)
    {
        try
        {
            return BuildConfig(layers);
        }
        catch (ConfigurationException e)
        {
            Printer.Error(e.Message);
            return null;
        }
    }

    private static async Task<int> RunAsync(Config config, NodeSettings settings)
    {
        if (LeastMemory.Fault(GC.GetGCMemoryInfo().TotalAvailableMemoryBytes) is { } fault)
        {
            Printer.Error($"Node {settings.Self} failed to start: {fault}");
            return ExitCodes.CannotStart;
        }
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        LineLoggers.AddTo(builder.Logging, settings.LogFormat);
        builder.Services.AddSingleton<IHostLifetime, SignalLifetime>().AddSingleton(config).AddSingleton(settings);
        builder.Services.AddSingleton<NodeService>().AddHostedService(services => services.GetRequiredService<NodeService>());
        builder.Services.AddHostedService<ServiceNotices>();
        var host = builder.Build();
        NodeLog.Loggers = host.Services.GetRequiredService<ILoggerFactory>();
        try
        {
            await host.RunAsync(); // RunAsync also disposes the host.
            return Environment.ExitCode;
        }
        catch (OperationCanceledException)
        {
            return ExitCodes.Done; // A termination signal arrived during startup.
        }
        catch (Exception e)
        {
            Printer.Error($"Node {settings.Self} failed to start: {CauseOf(e).Message}");
            return ExitCodes.CannotStart;
        }
    }
}
