using System.CommandLine;
using Firecloud.Client;
using Firecloud.Protocol.Wire;

namespace Firecloud.Host.Commands;

/// <summary>recover --force and bootstrap: an operator's word where the nodes may not decide by themselves.</summary>
internal static class AdminCommands
{
    private static readonly Option<string> Node = new("--node")
    {
        Description = "host:port of the node that shall do it.",
        Required = true,
        Validators = { result => ClientCommands.CheckNodes(result, [result.GetValueOrDefault<string>()]) },
    };

    private static readonly Option<bool> Json = new("--json") { Description = "Print one JSON object." };

    public static IEnumerable<Command> All()
    {
        var force = new Option<bool>("--force") { Description = "Yes, data that only missing members hold may be lost." };
        yield return Create(
            "recover",
            "Make a node that lost its memory go on without a quorum of memory. Writes that were answered done may be lost, and keys may "
                + "show older values. Only when the missing members will not come back.",
            AdminOrder.ForceRecovery,
            force,
            ChangeTracker.Wait
        );
        yield return Create(
            "bootstrap",
            "Found a new cluster at a node though not all members are there. Only when the missing members hold no older cluster.",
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
                    result.AddError($"{name} needs {word.Name}: {word.Description}");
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
