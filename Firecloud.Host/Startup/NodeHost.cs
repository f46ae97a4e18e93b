using Firecloud.Actors.Settings;
using Firecloud.Common.Logs;
using Firecloud.Common.Runtime;
using Firecloud.Host.Logs;
using Firecloud.Host.Shell;
using Firecloud.Storage;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Firecloud.Host.Startup;

/// <summary>Hosts the nodes of this process.</summary>
internal static class NodeHost
{
    /// <summary>Runs until a termination signal arrives or a node stops, and returns the exit code.</summary>
    /// <param name="name">The name that precedes "failed to start" in an error message.</param>
    /// <param name="settings">The settings of the first node.</param>
    /// <param name="configure">Adds the hosted services.</param>
    public static async Task<int> RunAsync(string name, NodeSettings settings, Action<HostApplicationBuilder> configure)
    {
        if (MinimumMemoryCheck.Validate(MemoryPlan.AvailableBytes) is { } error)
        {
            Printer.PrintError($"{name} failed to start: {error}");
            return ExitCodes.CannotStart;
        }
        if (settings.Storage.IsOnDisk)
            RocksLibrary.Preload();
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        LineLoggerProvider.AddTo(builder.Logging, settings.LogFormat);
        builder.Services.AddSingleton<IHostLifetime, SignalLifetime>();
        configure(builder);
        builder.Services.AddHostedService<PeriodicCollectionService>();
        var host = builder.Build();
        NodeLog.Factory = host.Services.GetRequiredService<ILoggerFactory>();
        try
        {
            await host.RunAsync(); // RunAsync also disposes the host.
            return Environment.ExitCode;
        }
        catch (OperationCanceledException)
        {
            return ExitCodes.Success; // A termination signal arrived during startup.
        }
        catch (Exception e)
        {
            LogWriter.Output.Close();
            Printer.PrintError($"{name} failed to start: {StartupErrors.GetRootCause(e).Message}");
            return ExitCodes.CannotStart;
        }
    }
}
