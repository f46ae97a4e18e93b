using System.CommandLine;
using Firecloud.Client;
using Firecloud.Host.Doctor;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Messages;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>
/// Defines the <c>recover --force</c> and <c>bootstrap</c> commands. An operator uses them to override the safety checks that
/// make a node wait for unavailable members.
/// </summary>
internal static class AdminCommands
{
    private static readonly Option<string> Node = new("--node")
    {
        Description = "The address (host:port) of the node that executes the command.",
        Required = true,
        Validators = { result => ClientCommands.ValidateNodes(result, [result.GetValueOrDefault<string>()]) },
    };

    private static readonly Option<bool> Json = new("--json") { Description = "Print the result as a JSON object." };

    public static IEnumerable<Command> CreateAll()
    {
        var force = new Option<bool>("--force")
        {
            Description = "Confirm that data stored only on unavailable members may be lost.",
        };
        yield return Create(
            "recover",
            "Force a node that lost its state to complete its recovery without a quorum of intact members. Acknowledged writes may be lost, and keys may "
                + "revert to older values. Use this command only if the unavailable members are permanently lost.",
            AdminCommand.ForceRecovery,
            force,
            ChangeTracker.WaitOption
        );
        yield return Create(
            "bootstrap",
            "Bootstrap a new cluster on a node even though some members are unavailable. Use this command only if the unavailable members hold no data from an existing cluster.",
            AdminCommand.Bootstrap
        );
    }

    private static Command Create(string name, string description, AdminCommand adminCommand, params Option[] options)
    {
        var command = new Command(name, description);
        foreach (var option in (Option[])[Node, Json, .. options])
            command.Options.Add(option);
        SecretOptions.AddTo(command);
        foreach (var confirmation in options.OfType<Option<bool>>())
        {
            command.Validators.Add(result =>
            {
                if (!result.GetValue(confirmation))
                    result.AddError($"The {name} command requires {confirmation.Name}. {confirmation.Description}");
            });
        }
        command.SetAction(
            (parseResult, cancellationToken) =>
                ChangeTracker.RunAsync(parseResult.GetValue(Json), () => RunAsync(parseResult, adminCommand, cancellationToken))
        );
        return command;
    }

    private static async Task<int> RunAsync(
        ParseResult parseResult,
        AdminCommand adminCommand,
        CancellationToken cancellationToken
    )
    {
        var node = parseResult.GetValue(Node)!;
        var json = parseResult.GetValue(Json);
        var options = SecretOptions.ApplyTo(parseResult, new FirecloudClientOptions());
        await using var client = await FirecloudClient.ConnectAsync([node], options, cancellationToken);
        // Use the node's own address from here on, because its status does not contain the alias that the user may have given.
        node = await client.Nodes.ResolveAsync(node, TimeSpan.FromSeconds(5), cancellationToken);
        if (
            adminCommand == AdminCommand.ForceRecovery
            && await CheckForPartitionAsync(client, node, cancellationToken) is { } error
        )
            return Printer.PrintFailure("refused", error, json, ExitCodes.Refused);
        var reply = await client.Nodes.ExecuteCommandAsync(node, adminCommand, TimeSpan.FromSeconds(5), cancellationToken);
        if (!reply.Done)
            return Printer.PrintFailure("refused", reply.Message, json, ExitCodes.Refused);
        if (adminCommand == AdminCommand.ForceRecovery)
            await ChangeTracker.WaitAsync(
                client,
                [node],
                status => ChangeTracker.GetRecoveryProgress(node, status),
                parseResult,
                json,
                cancellationToken
            );
        return Printer.PrintResult(json, ExitCodes.Success, reply.Message, ("message", reply.Message));
    }

    // A recovering node cannot tell a lost member from a partitioned one, which may still serve under a newer configuration.
    private static async Task<string?> CheckForPartitionAsync(
        FirecloudClient client,
        string node,
        CancellationToken cancellationToken
    )
    {
        var survey = await ClusterSurvey.RunAsync(
            client,
            [node],
            ClusterSurvey.DefaultTimeout,
            isSufficient: null,
            includesOtherCells: false,
            cancellationToken
        );
        if (NodeProbeResult.Find(survey.Nodes, node).Status is not { } own)
            return $"{node} did not report its status. Repeat the command. Nothing was changed.";
        var partitioned = survey
            .Statuses.Where(other => other.Cluster == own.Cluster)
            .Select(other => other.Address)
            .Except(
                own.Members.Where(member => member.Reachable).Select(member => member.Address),
                StringComparer.OrdinalIgnoreCase
            )
            .ToList();
        return own.State == "recovering" && partitioned.Count > 0
            ? $"These members are running, but {node} cannot reach them: {string.Join(", ", partitioned)}. Restore the "
                + "connectivity, or stop them to give up their data. Nothing was changed."
            : null;
    }
}
