using System.CommandLine;
using System.Text.Json.Nodes;
using Akka.Configuration;
using Firecloud.Host.Commands.Node;
using Firecloud.Host.Doctor;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>
/// Defines the <c>doctor</c> command, which diagnoses problems of a cluster or of the local machine and suggests a remedy for
/// each problem.
/// </summary>
internal static class DoctorCommand
{
    public const string Name = "doctor";

    public static Command Create(Option<string[]> nodes, Option<bool> json)
    {
        var config = new Option<string?>("--config")
        {
            Description =
                "Check whether a node with this configuration file can start on this machine. The check makes no changes.",
            HelpName = "FILE",
        };
        var command = ClientCommands.AddConnectionOptions(
            new Command(Name, "Diagnose cluster problems and suggest remedies. Exits with code 1 if a problem is found.")
        );
        command.Options.Add(json);
        command.Options.Remove(ConnectionDefaults.ConfigOption);
        command.Options.Add(config);
        StorageOptions.AddTo(command);
        command.SetAction(
            (parseResult, cancellationToken) =>
                parseResult.GetValue(config) is { } file
                    ? CheckMachineAsync(parseResult, file, parseResult.GetValue(json))
                    : ClientCommands.RunAsync(parseResult, async (client, timeout) =>
                    {
                        var survey = await StatusCommand.SurveyAsync(
                            parseResult,
                            client,
                            parseResult.GetValue(nodes)!,
                            timeout,
                            cancellationToken
                        );
                        var backup = await BackupAge.ReadAsync(client, survey, cancellationToken);
                        return PrintCluster(survey, backup, parseResult.GetValue(json));
                    })
        );
        return command;
    }

    private static async Task<int> CheckMachineAsync(ParseResult parseResult, string file, bool json)
    {
        Config config;
        try
        {
            config = ServeCommand.BuildConfig(NodeOptions.Read(parseResult, file, []));
        }
        catch (Exception e) when (e is ConfigurationException or IOException or UnauthorizedAccessException)
        {
            return Printer.PrintFailure("refused", e.Message, json, ExitCodes.BadInput);
        }
        var (findings, isRunning) = await MachineChecks.FindAsync(config);
        if (isRunning && !json)
            Console.WriteLine("The node is running, so its ports and its data directory were not checked.");
        return Print(findings, json);
    }

    private static int PrintCluster(ClusterSurvey survey, BackupAge? backup, bool json)
    {
        var exitCode = Print([.. ClusterChecks.FindProblems(survey.Nodes, survey.Cells), .. backup?.FindProblems() ?? []], json);
        if (backup is not null && !json)
            Console.WriteLine(backup.Describe());
        return exitCode;
    }

    private static int Print(IReadOnlyList<Finding> findings, bool json)
    {
        if (json)
        {
            var list = findings.Select(f =>
                (JsonNode)
                    new JsonObject
                    {
                        ["address"] = f.Address,
                        ["problem"] = f.Problem,
                        ["remedy"] = f.Remedy,
                        ["notice"] = f.IsNotice,
                    }
            );
            Console.WriteLine(new JsonArray([.. list]).ToJsonString());
        }
        else
        {
            foreach (var finding in findings)
                Console.WriteLine($"{finding.Address}  {finding.Problem}\n  {finding.Remedy}");
            if (findings.Count == 0)
                Console.WriteLine("No problems found.");
        }
        return findings.All(finding => finding.IsNotice) ? ExitCodes.Success : ExitCodes.NegativeResult;
    }
}
