using System.CommandLine;
using Firecloud.Client;
using Firecloud.Protocol.Wire;

namespace Firecloud.Host.Commands;

/// <summary>
/// Defines the <c>recover --force</c> and <c>bootstrap</c> commands, with which an operator overrides the safety checks that
/// block a node from recovering or from bootstrapping a cluster.
/// </summary>
internal static class AdminCommands
{
    private static readonly Option<string> Node = new("--node")
    {
        Description = "The address (host:port) of the node that executes the command.",
        Required = true,
        Validators = { result => ClientCommands.CheckNodes(result, [result.GetValueOrDefault<string>()]) },
    };

    private static readonly Option<bool> Json = new("--json") { Description = "Print the result as a JSON object." };

    public static IEnumerable<Command> All()
    {
        var force = new Option<bool>("--force") { Description = "Confirm that data stored only on unavailable members may be lost." };
        yield return Create(
            "recover",
            "Force a node that lost its state to complete its recovery without a quorum of intact members. Acknowledged writes may be lost, and keys may "
                + "revert to older values. Use this command only if the unavailable members are permanently lost.",
            AdminOrder.ForceRecovery,
            force,
            ChangeTracker.Wait
        );
        yield return Create(
            "bootstrap",
            "Bootstrap a new cluster on a node even though some members are unavailable. Use this command only if the unavailable members hold no data from an existing cluster.",
            AdminOrder.Bootstrap
        );
    }

    private static Command Create(string name, string description, AdminOrder order, params Option[] options)
    {
        var command = new Command(name, description);
        foreach (var option in (Option[])[Node, Json, .. options])
            command.Options.Add(option);
        SecretOptions.AddTo(command);
        foreach (var word in options.OfType<Option<bool>>())
        {
            command.Validators.Add(result =>
            {
                if (!result.GetValue(word))
                    result.AddError($"The {name} command requires {word.Name}. {word.Description}");
            });
        }
        command.SetAction((parsed, stop) => ChangeTracker.RunAsync(parsed.GetValue(Json), () => RunAsync(parsed, order, stop)));
        return command;
    }

    private static async Task<int> RunAsync(ParseResult parsed, AdminOrder order, CancellationToken stop)
    {
        var (node, json) = (parsed.GetValue(Node)!, parsed.GetValue(Json));
        var options = SecretOptions.For(parsed, new FirecloudClientOptions());
        await using var client = await FirecloudClient.ConnectAsync([node], options, stop);
        var reply = await client.Nodes.OrderAsync(node, order, TimeSpan.FromSeconds(5), stop);
        if (!reply.Done)
            return Printer.Failure("refused", reply.Message, json, ExitCodes.Refused);
        if (order == AdminOrder.ForceRecovery)
            await ChangeTracker.WaitAsync(client, [node], status => ChangeTracker.OfRecovery(node, status), parsed, json, stop);
        return Printer.Answered(json, ExitCodes.Done, reply.Message, ("message", reply.Message));
    }
}
