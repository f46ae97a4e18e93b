using System.CommandLine;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Common.Runtime;
using Firecloud.Common.Settings;
using Firecloud.Host.Options;
using Firecloud.Host.Settings;
using Firecloud.Host.Shell;
using Firecloud.Host.Startup;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Firecloud.Host.Commands.Node;

/// <summary>
/// Defines the <c>dev</c> command, which runs the local cluster. All nodes run in this process, so that none can outlive it.
/// </summary>
internal static class DevCommand
{
    public const string Name = "dev";

    private static readonly Option<int> NodesOption = new Option<int>("--nodes")
    {
        Description = "The number of nodes.",
        DefaultValueFactory = _ => 4,
    }.AcceptOnlyFromAmong("1", "4");

    private static readonly Option<string?> DataOption = new("--data")
    {
        Description = "Keep the data in this directory. By default, the data is in memory and is discarded at exit.",
        HelpName = "DIR",
    };

    private static readonly Option<int> PortOffsetOption = NumberOption.Create(
        "--port-offset",
        "The number to add to every port",
        0,
        LocalCluster.MaxPortOffset,
        0
    );

    private static readonly Option<string?> ConfigOption = new("--config")
    {
        Description = "A HOCON file with additional settings for all nodes, such as users or TLS.",
        HelpName = "FILE",
    };

    private static readonly Option<bool> VerboseOption = new("--verbose")
    {
        Description = "Print the complete log of the nodes.",
    };

    // These settings come from the command line, so a configuration file that sets them is rejected.
    private static readonly string[] FixedSettings =
    [
        "firecloud.node",
        "firecloud.members",
        "firecloud.votes",
        "firecloud.join",
        "firecloud.resp.listen",
        "firecloud.http.listen",
        "firecloud.storage.kind",
        "firecloud.storage.data-dir",
        "akka.remote.firecloud-udp.hostname",
        "akka.remote.firecloud-udp.port",
    ];

    public static Command Create()
    {
        var command = new Command(Name, "Run a local cluster for development, until you press Ctrl-C.")
        {
            NodesOption,
            DataOption,
            PortOffsetOption,
            ConfigOption,
            VerboseOption,
        };
        command.SetAction((parseResult, _) => RunAsync(parseResult));
        return command;
    }

    /// <summary>Builds and validates the configuration of each node.</summary>
    /// <exception cref="ConfigurationException">The file cannot be used.</exception>
    public static Config[] BuildConfigs(LocalCluster cluster, string? directory, string? file)
    {
        var user = file is null ? new SettingsLayer(ConfigOption.Name, Config.Empty) : ConfigFiles.ReadLayer(file);
        if (Array.Find(FixedSettings, user.Values.HasPath) is { } name)
        {
            throw new ConfigurationException(
                $"{file}: {name} cannot be set for the local cluster. Use --data and --port-offset, or run 'firecloud serve'."
            );
        }
        var storedCount = Directory.Exists(directory) ? Directory.GetDirectories(directory, "node-?").Length : 0;
        if (storedCount > 0 && (storedCount == 1) != (cluster.Members.Length == 1))
        {
            throw new ConfigurationException(
                $"{directory} was not created with --nodes {cluster.Members.Length}. Change that option, or use another directory."
            );
        }
        // In-memory nodes share this process's heap, so divide half of the available memory among them.
        var storage = SettingsLayer.Parse(
            DataOption.Name,
            directory is null
                ? $"storage {{ kind = memory, memory-limit = {MemoryPlan.AvailableBytes / 2 / cluster.Members.Length} }}"
                : $"storage {{ kind = disk, data-dir = {Hocon.Quote(Path.Combine(directory, "node-{node}"))} }}"
        );
        return
        [
            .. cluster.Members.Select(
                (_, node) => ServeCommand.BuildConfig([cluster.GetSettings(node), user, storage, DevelopmentSettings.Layer])
            ),
        ];
    }

    private static async Task<int> RunAsync(ParseResult parseResult)
    {
        var cluster = new LocalCluster(parseResult.GetValue(PortOffsetOption), parseResult.GetValue(NodesOption));
        var directory = parseResult.GetValue(DataOption);
        if (cluster.FindBusyPorts().ToList() is [_, ..] busy)
        {
            Printer.PrintError(
                $"The local cluster needs ports that are in use: {string.Join(", ", busy)}.\n"
                    + "Another local cluster may be running. Stop it, or use other ports with "
                    + (cluster.FindAlternative() is { } free ? $"--port-offset {free.PortOffset}." : "--port-offset.")
            );
            return ExitCodes.CannotStart;
        }
        Config[] configs;
        try
        {
            configs = BuildConfigs(cluster, directory, parseResult.GetValue(ConfigOption));
        }
        catch (Exception e) when (e is ConfigurationException or IOException or UnauthorizedAccessException)
        {
            Printer.PrintError(e.Message);
            return ExitCodes.BadInput;
        }
        var settings = NodeSettings.From(configs[0]);
        List<NodeService> nodes = [];
        using var readiness = new ReadinessService(nodes, Describe(cluster, directory, settings));
        Console.WriteLine("Starting the local cluster...");
        return await NodeHost.RunAsync("The local cluster", settings, builder =>
        {
            if (!parseResult.GetValue(VerboseOption))
                builder.Logging.AddFilter(level => level >= readiness.MinLogLevel);
            foreach (var config in configs)
            {
                builder.Services.AddSingleton<IHostedService>(services =>
                {
                    nodes.Add(ActivatorUtilities.CreateInstance<NodeService>(services, config, NodeSettings.From(config)));
                    return nodes[^1];
                });
            }
            builder.Services.AddSingleton<IHostedService>(readiness);
        });
    }

    private static string Describe(LocalCluster cluster, string? directory, NodeSettings settings)
    {
        var node = cluster.PortOffset == 0 ? "" : $" --node {cluster.Members[0]}";
        var (scheme, tls) = settings.Security.Certificate.Length > 0 ? ("https", " (TLS)") : ("http", "");
        var data = directory is null
            ? "in memory, discarded at exit (use --data DIR to keep it)"
            : $"kept in {Path.GetFullPath(directory)}";
        return $"""
            The local cluster is ready. Only this machine can connect to it.

              .NET client  {string.Join(',', cluster.Members)}
              Redis        {string.Join(',', cluster.RespAddresses)}{tls}
              Status page  {scheme}://{cluster.HttpAddresses[0]}
              Data         {data}

            Try these commands in another terminal:

              firecloud put greeting hello{node}
              firecloud get greeting{node}
              firecloud status{node}

            Press Ctrl-C to stop.
            """;
    }

    // Prints the cluster's description once all nodes are ready. This service starts after the nodes and stops before them.
    private sealed class ReadinessService(List<NodeService> nodes, string description) : BackgroundService
    {
        private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(50);
        private static readonly TimeSpan SlowStart = TimeSpan.FromSeconds(30);

        // Only errors are logged during startup and shutdown, when the nodes would log harmless warnings about each other.
        public LogLevel MinLogLevel { get; private set; } = LogLevel.Error;

        public override Task StopAsync(CancellationToken cancellationToken)
        {
            MinLogLevel = LogLevel.Error;
            return base.StopAsync(cancellationToken);
        }

        protected override async Task ExecuteAsync(CancellationToken stoppingToken)
        {
            var ready = Task.WhenAll(nodes.Select(node => WaitUntilReadyAsync(node, stoppingToken)));
            try
            {
                await ready.WaitAsync(SlowStart, stoppingToken);
            }
            catch (TimeoutException)
            {
                Printer.PrintError(
                    $"The nodes are not ready after {SlowStart.TotalSeconds} s. Run 'firecloud status' for the reason."
                );
                await ready;
            }
            MinLogLevel = LogLevel.Warning;
            Console.WriteLine(description);
        }

        private static async Task WaitUntilReadyAsync(NodeService service, CancellationToken cancellationToken)
        {
            while (true)
            {
                await Task.Delay(PollInterval, cancellationToken);
                try
                {
                    var status = await service.Node!.StatusAsync(SlowStart).WaitAsync(cancellationToken);
                    if (status.Serving && status.Members.All(member => member.Reachable && member.Voting))
                        return;
                }
                catch (AskTimeoutException)
                {
                    // The node is too busy to return its status. Keep polling.
                }
            }
        }
    }
}
