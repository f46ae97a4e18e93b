using System.CommandLine;
using System.Text.Json.Nodes;
using Akka.Configuration;
using Firecloud.Host.Doctor;

namespace Firecloud.Host.Commands;

/// <summary>
/// Defines the <c>doctor</c> command, which diagnoses problems of a cluster or of the local machine and suggests a remedy for
/// each problem.
/// </summary>
internal static class DoctorCommand
{
    public static Command Create(Option<string[]> nodes, Option<bool> json)
    {
        var config = new Option<string?>("--config")
        {
            Description = "Check whether a node with this configuration file can start on this machine. The check makes no changes.",
            HelpName = "FILE",
        };
        var command = ClientCommands.AddOptionsTo(
            new Command("doctor", "Diagnose cluster problems and suggest remedies. Exits with code 1 if a problem is found.")
        );
        command.Options.Add(json);
        command.Options.Add(config);
        StorageOptions.AddTo(command);
        command.SetAction(
            (parsed, stop) =>
                parsed.GetValue(config) is { } file
                    ? MachineAsync(parsed, file, parsed.GetValue(json))
                    : ClientCommands.RunAsync(parsed, async (client, time) =>
                    {
                        var survey = await StatusCommand.SurveyAsync(client, parsed.GetValue(nodes)!, time, stop);
                        return Print(ClusterChecks.Find(survey.Nodes), parsed.GetValue(json));
                    })
        );
        return command;
    }

    private static async Task<int> MachineAsync(ParseResult parsed, string file, bool json)
    {
        Config config;
        try
        {
            config = RunCommand.BuildConfig(NodeOptions.Read(parsed, file, []));
        }
        catch (Exception e) when (e is ConfigurationException or IOException or UnauthorizedAccessException)
        {
            return Printer.Failure("refused", e.Message, json, ExitCodes.BadInput);
        }
        return Print(await MachineChecks.FindAsync(config), json);
    }

    private static int Print(IReadOnlyList<Finding> findings, bool json)
    {
        if (json)
        {
            var list = findings.Select(f =>
                (JsonNode)
                    new JsonObject
                    {
                        ["where"] = f.Where,
                        ["what"] = f.What,
                        ["remedy"] = f.Remedy,
                    }
            );
            Console.WriteLine(new JsonArray([.. list]).ToJsonString());
        }
        else
        {
            foreach (var finding in findings)
                Console.WriteLine($"{finding.Where}  {finding.What}\n  {finding.Remedy}");
            if (findings.Count == 0)
                Console.WriteLine("No problems found.");
        }
        return findings.Count == 0 ? ExitCodes.Done : ExitCodes.No;
    }
}
