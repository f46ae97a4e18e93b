using System.CommandLine;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Host.Doctor;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Spectre.Console;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>Defines the <c>status</c> command, which prints the state of each node and its view of the other members.</summary>
internal static class StatusCommand
{
    public static readonly Option<bool> Watch = new("--watch")
    {
        Description = "Refresh the output until interrupted with Ctrl+C.",
    };

    public static Command Create(Option<string[]> nodes, Option<bool> json, Option<Duration> timeout)
    {
        var command = new Command("status", "Print the status of all members. Exits with code 1 if any member is unhealthy.");
        foreach (var option in (Option[])[nodes, json, timeout, Watch])
            command.Options.Add(option);
        SecretOptions.AddTo(command);
        command.SetAction(
            (parseResult, cancellationToken) =>
            {
                var seeds = parseResult.GetValue(nodes)!;
                var options = ClientCommands.CreateOptions(parseResult, parseResult.GetValue(timeout).Value);
                return parseResult.GetValue(Watch)
                    ? WatchAsync(parseResult, seeds, parseResult.GetValue(json), options, cancellationToken)
                    : RunAsync(parseResult, seeds, parseResult.GetValue(json), options, cancellationToken);
            }
        );
        return command;
    }

    private static async Task<int> RunAsync(
        ParseResult parseResult,
        string[] nodes,
        bool json,
        FirecloudClientOptions options,
        CancellationToken cancellationToken
    )
    {
        try
        {
            await using var client = await FirecloudClient.ConnectAsync(nodes, options, cancellationToken);
            var survey = await SurveyAsync(parseResult, client, nodes, options.OperationTimeout, cancellationToken);
            var faults = ClusterChecks.FindFaults(survey.Nodes, survey.Cells);
            var backup = await BackupAge.ReadAsync(client, survey, cancellationToken);
            if (json)
                Console.WriteLine(ToJson(survey, faults, backup).ToJsonString(new() { WriteIndented = true }));
            else
                PrintText(survey, faults, backup);
            return faults.Count == 0 ? ExitCodes.Success : ExitCodes.NegativeResult;
        }
        catch (FirecloudException e)
        {
            return Printer.PrintFailure("refused", e.Message, json, ExitCodes.Refused);
        }
    }

    private static async Task<int> WatchAsync(
        ParseResult parseResult,
        string[] nodes,
        bool json,
        FirecloudClientOptions options,
        CancellationToken cancellationToken
    )
    {
        await using var client = FirecloudClient.Create(nodes, options);
        IReadOnlyList<string> seeds = nodes;
        try
        {
            while (true)
            {
                var survey = await SurveyAsync(parseResult, client, seeds, options.OperationTimeout, cancellationToken);
                // Also query the discovered members in the next poll, so that polling continues if the nodes on the command line
                // go down.
                if (survey.Members.Count > 0)
                    seeds = [.. survey.Members.Select(m => m.Address), .. nodes];
                var faults = ClusterChecks.FindFaults(survey.Nodes, survey.Cells);
                var backup = await BackupAge.ReadAsync(client, survey, cancellationToken);
                if (json)
                {
                    Console.WriteLine(ToJson(survey, faults, backup).ToJsonString());
                }
                else
                {
                    // Clear does nothing if the output is not a terminal.
                    AnsiConsole.Clear();
                    PrintText(survey, faults, backup);
                }
                await Task.Delay(1000, cancellationToken);
            }
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            return ExitCodes.Success;
        }
    }

    /// <summary>Collects the status of all members.</summary>
    /// <param name="parseResult">The parsed command line.</param>
    /// <param name="client">The client that sends the status requests.</param>
    /// <param name="nodes">
    /// The addresses of the nodes to query first. The other members are discovered from their responses.
    /// </param>
    /// <param name="requestTimeout">The value of --timeout, which can shorten the wait for an unresponsive node.</param>
    /// <param name="cancellationToken">A token that cancels the status requests.</param>
    public static async Task<ClusterSurvey> SurveyAsync(
        ParseResult parseResult,
        FirecloudClient client,
        IReadOnlyList<string> nodes,
        TimeSpan requestTimeout,
        CancellationToken cancellationToken
    )
    {
        var survey = await ClusterSurvey.RunAsync(
            client,
            nodes,
            requestTimeout < ClusterSurvey.DefaultTimeout ? requestTimeout : ClusterSurvey.DefaultTimeout,
            null,
            cancellationToken
        );
        return ConnectionDefaults.For(parseResult.CommandResult).UsesConfiguredNodes ? survey.WithoutFormerMembers() : survey;
    }

    private static void PrintText(ClusterSurvey survey, IReadOnlyList<Finding> faults, BackupAge? backup)
    {
        StatusTable.Print(survey, faults);
        if (backup is not null)
            AnsiConsole.WriteLine(backup.Describe());
    }

    private static JsonArray ToJson(ClusterSurvey survey, IReadOnlyList<Finding> faults, BackupAge? backup) =>
        new([.. survey.Nodes.Select(n => ToJson(n, faults, backup))]);

    private static JsonNode ToJson(NodeProbeResult node, IReadOnlyList<Finding> faults, BackupAge? backup)
    {
        var json = node.Status is null
            ? new JsonObject { ["address"] = node.Node, ["state"] = "unresponsive" }
            : JsonNode.Parse(node.Status.ToJson())!;
        if (node.Status is not null)
            json["lastBackupMs"] = backup?.UnixMs;
        json["problems"] = new JsonArray([.. faults.Where(f => f.Address == node.Node).Select(f => (JsonNode)f.Problem)]);
        return json;
    }
}
