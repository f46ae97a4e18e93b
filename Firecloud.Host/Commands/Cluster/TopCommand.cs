using System.CommandLine;
using System.Globalization;
using System.Text.Json;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Cluster;
using Spectre.Console;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>Defines the <c>top</c> command, which prints the sources of the cluster's load.</summary>
internal static class TopCommand
{
    private static readonly TimeSpan RefreshInterval = TimeSpan.FromSeconds(2);

    public static Command Create()
    {
        var command = ClientCommands.AddConnectionOptions(
            new Command("top", "Print the busiest users, commands and keys, and the slowest recent requests.")
        );
        command.Options.Add(ClientCommands.JsonOption);
        command.Options.Add(StatusCommand.Watch);
        command.SetAction((parseResult, stop) => ClientCommands.RunAsync(parseResult, async (client, timeout) =>
                {
                    var isJson = parseResult.GetValue(ClientCommands.JsonOption);
                    while (!stop.IsCancellationRequested)
                    {
                        var nodes = parseResult.GetValue(ClientCommands.NodesOption)!.Union(client.Operations.Nodes.Contacts);
                        var survey = await StatusCommand.SurveyAsync(parseResult, client, [.. nodes], timeout, stop);
                        var load = LoadStatus.Merge([.. survey.Statuses.Select(status => status.Load).OfType<LoadStatus>()]);
                        var isWatching = parseResult.GetValue(StatusCommand.Watch);
                        if (isWatching && !isJson)
                            AnsiConsole.Clear();
                        Print(load, isJson);
                        foreach (var node in survey.Nodes.Where(node => node.Status?.Load is null))
                            Printer.PrintError(
                                $"The load of {node.Node} is missing. The node does not respond, or hides it from this user."
                            );
                        if (!isWatching)
                            break;
                        await Task.Delay(RefreshInterval, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                    }
                    return ExitCodes.Success;
                }));
        return command;
    }

    private static void Print(LoadStatus load, bool isJson)
    {
        if (isJson)
        {
            Console.WriteLine(JsonSerializer.Serialize(load, StatusLineJson.Default.LoadStatus));
            return;
        }
        PrintEntries("user", load.Users);
        PrintEntries("command", load.Commands);
        PrintEntries("key (sampled)", load.Keys);
        Printer.PrintTable(
            ["slow request at (UTC)", "total ms", "run ms", "user", "client", "command", "key"],
            load.SlowRequests.Select(FormatRow)
        );
        if (load.Users.Count == 0)
            Console.WriteLine("The nodes report no requests for the last five seconds.");
        else if (load.Keys.Count == 0)
            Console.WriteLine("The requests had no keys, or this user may not see them. The members' secret shows all keys.");
    }

    private static void PrintEntries(string title, IReadOnlyList<LoadEntry> entries) =>
        Printer.PrintTable([title, "per second", "mean ms"], entries.Select(FormatRow));

    private static string[] FormatRow(LoadEntry entry) =>
        [entry.Name, Format(entry.PerSecond), Format(entry.MsPerSecond / entry.PerSecond)];

    private static string[] FormatRow(SlowRequest request) =>
        [
            DateTimeOffset.FromUnixTimeMilliseconds(request.AtMs).ToString("HH:mm:ss", CultureInfo.InvariantCulture),
            Format(request.DurationMicros / 1000.0),
            Format(request.RunMicros / 1000.0),
            request.User,
            $"{request.Client} {request.ClientName}",
            $"{request.Command} {request.Script}",
            request.Key ?? "",
        ];

    private static string Format(double number) => number.ToString("N1", CultureInfo.InvariantCulture);
}
