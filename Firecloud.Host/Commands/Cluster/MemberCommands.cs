using System.CommandLine;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Common.Addresses;
using Firecloud.Host.Doctor;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>
/// Defines the <c>member</c> and <c>master move</c> commands, which list and change the cluster membership. See the
/// reconfiguration section of docs/internals/protocol.md.
/// </summary>
/// <param name="nodesOption">The option that specifies the nodes to contact. One responding node is sufficient.</param>
/// <param name="jsonOption">The option that selects JSON output.</param>
internal sealed class MemberCommands(Option<string[]> nodesOption, Option<bool> jsonOption)
{
    public static Option<bool> DryRun { get; } =
        new("--dry-run") { Description = "Print the planned steps without applying them." };

    public static Option<bool> NoWait { get; } =
        new("--no-wait") { Description = "Return as soon as the change is accepted, without waiting for it to complete." };

    private static readonly Option<bool> Force = new("--force")
    {
        Description = "Apply the change even if, during or after it, the cluster could not tolerate a member failure.",
    };

    private static readonly Option<int?> Cell = new("--cell")
    {
        Description = "The number of the cell. With several cells, a change that names no existing member requires it.",
        HelpName = "N",
    };

    public IEnumerable<Command> CreateAll() => [CreateMemberCommand(), CreateMasterCommand()];

    private Command CreateMemberCommand()
    {
        var oldAddress = CreateAddressArgument("old", "The current address of the member");
        var newMemberAddress = CreateAddressArgument(
            "new",
            "The address of the new member, which must be started with an empty data directory before or after this command"
        );
        var newAddress = CreateAddressArgument(
            "new",
            "The new address of the member, which must be started there with its existing data directory before or after this command"
        );
        var votes = CreateVotesOption();
        return new Command("member", "List or change the members of a running cluster.")
        {
            Create("list", "List the members, their votes and any membership change in progress.", [], [], _ => null),
            CreateChangeCommand(
                "replace",
                "Replace a member with a new machine, which takes over the member's slot and votes.",
                [oldAddress, newMemberAddress],
                [],
                r => new MemberRequest(MembershipCommand.Replace, r.GetValue(oldAddress)!, r.GetValue(newMemberAddress)!)
            ),
            CreateChangeCommand(
                "address",
                "Update the address of a member.",
                [oldAddress, newAddress],
                [],
                r => new MemberRequest(MembershipCommand.Move, r.GetValue(oldAddress)!, r.GetValue(newAddress)!)
            ),
            CreateChangeCommand("add", "Add a member to the cluster.", [newMemberAddress], [votes], r => new MemberRequest(
                MembershipCommand.Add,
                "",
                r.GetValue(newMemberAddress)!,
                r.GetValue(votes)
            )),
            CreateChangeCommand(
                "remove",
                "Remove a member from the cluster. The removed node shuts down.",
                [oldAddress],
                [],
                r => new MemberRequest(MembershipCommand.Remove, r.GetValue(oldAddress)!, "")
            ),
            CreateChangeCommand(
                "abort",
                "Abort the membership change in progress. Completed steps are not rolled back.",
                [],
                [],
                _ => new MemberRequest(MembershipCommand.Abort, "", "")
            ),
        };
    }

    private Command CreateMasterCommand()
    {
        var newMaster = CreateAddressArgument("to", "The address of the member that becomes the master");
        return new Command("master", "Manage the master, the member whose extra vote breaks ties.")
        {
            CreateChangeCommand(
                "move",
                "Make another member the master by swapping its votes with those of the current master.",
                [newMaster],
                [],
                r => new MemberRequest(MembershipCommand.MoveMaster, r.GetValue(newMaster)!, "")
            ),
        };
    }

    private Command CreateChangeCommand(
        string name,
        string description,
        Argument[] arguments,
        Option[] options,
        Func<ParseResult, MemberRequest> request
    ) => Create(name, description, arguments, [.. options, DryRun, Force, NoWait, ChangeTracker.WaitOption], request);

    private static Option<int> CreateVotesOption()
    {
        var votes = new Option<int>("--votes")
        {
            Description = "The number of votes of the new member (0 to 100).",
            DefaultValueFactory = _ => 1,
        };
        votes.Validators.Add(r =>
        {
            if (r.GetValueOrDefault<int>() is < 0 or > 100)
                r.AddError($"--votes {r.GetValueOrDefault<int>()} is out of range. Specify 0 to 100.");
        });
        return votes;
    }

    private static Argument<string> CreateAddressArgument(string name, string description)
    {
        var argument = new Argument<string>(name) { Description = $"{description} (host:port)." };
        argument.Validators.Add(result =>
        {
            var text = result.GetValueOrDefault<string>();
            if (HostPort.ParseOrGetError(text, out _, out _) is { } error)
                result.AddError(error);
        });
        return argument;
    }

    private Command Create(
        string name,
        string description,
        Argument[] arguments,
        Option[] options,
        Func<ParseResult, MemberRequest?> request
    )
    {
        var command = new Command(name, description);
        foreach (var argument in arguments)
            command.Arguments.Add(argument);
        foreach (var option in (Option[])[nodesOption, jsonOption, Cell, .. options])
            command.Options.Add(option);
        SecretOptions.AddTo(command);
        command.SetAction((r, stop) => ChangeTracker.RunAsync(r.GetValue(jsonOption), () => RunAsync(r, request(r), stop)));
        return command;
    }

    private async Task<int> RunAsync(ParseResult parseResult, MemberRequest? request, CancellationToken cancellationToken)
    {
        var nodes = parseResult.GetValue(nodesOption)!;
        var json = parseResult.GetValue(jsonOption);
        var options = SecretOptions.ApplyTo(parseResult, new FirecloudClientOptions());
        await using var client = await FirecloudClient.ConnectAsync(nodes, options, cancellationToken);
        var cell = parseResult.GetValue(Cell);
        var selector = new CellSelector(client, nodes, map => SelectCell(map, cell, request?.Member));
        var status = await selector.FindServingNodeAsync(cancellationToken);
        if (CheckCell(status, cell, request) is { } refusal)
            return Printer.PrintFailure("refused", $"{refusal} Nothing was changed.", json, ExitCodes.Refused);
        if (request is null)
            return PrintMembers(status, json);
        request = request with { IsDryRun = parseResult.GetValue(DryRun), IsForced = parseResult.GetValue(Force) };
        (var reply, status) = await selector.ExecuteAsync(
            status,
            (node, timeout) => client.Nodes.ExecuteCommandAsync(node, request, timeout, cancellationToken),
            cancellationToken
        );
        if (!reply.Done)
            return Printer.PrintFailure("refused", reply.Message, json, ExitCodes.Refused);
        // Return immediately if --no-wait was specified or nothing was committed, as in a dry run.
        if (reply.Committed is not { } committed || parseResult.GetValue(NoWait))
        {
            var steps = new JsonArray([.. reply.Message.Split('\n').Select(s => (JsonNode)s)]);
            return Printer.PrintResult(json, ExitCodes.Success, reply.Message, ("steps", steps));
        }
        if (!json)
            ChangeTracker.PrintProgress(Console.Out, reply.Message);
        // The change may remove the nodes that the user specified, so the members of the new configuration are polled too.
        var members = (committed.Goal ?? committed.Configuration).Members.Where(m => m != Member.Vacant).Select(m => $"{m}");
        var finalStatus = await ChangeTracker.WaitAsync(
            client,
            [.. members, status.Address],
            polledStatus =>
                polledStatus.Cluster == status.Cluster
                    ? ChangeTracker.GetMembershipProgress(request, committed, polledStatus)
                    : default,
            parseResult,
            json,
            cancellationToken
        );
        await WarnOfCriticalZoneAsync(client, finalStatus);
        return PrintMembers(finalStatus, json);
    }

    private static async Task WarnOfCriticalZoneAsync(FirecloudClient client, NodeStatus status)
    {
        var timeout = ClusterSurvey.DefaultTimeout;
        var survey = await ClusterSurvey.RunAsync(client, [status.Address], timeout, null, includesOtherCells: false, default);
        NodeProbeResult[] cell = [new(status.Address, status, 0, 0), .. survey.Nodes.Where(node => node.Status is not null)];
        foreach (var finding in ClusterChecks.FindCriticalZone(cell, inventory: []))
            Printer.PrintError($"Warning: {finding.Problem} {Zones.Remedy}");
    }

    private static int? SelectCell(ScaleOutStatus map, int? cell, string? member) =>
        map
            .Cells.FirstOrDefault(c => cell is null ? c.Members.Contains(member, StringComparer.OrdinalIgnoreCase) : c.Id == cell)
            ?.Id;

    // Returns an error if the target cell does not exist or is ambiguous. With several cells, a command must name a member or a
    // cell, or it would change whichever cell happened to respond first.
    private static string? CheckCell(NodeStatus status, int? cell, MemberRequest? request)
    {
        int[] cells = [.. status.ScaleOut?.Cells.Select(c => c.Id) ?? [0]];
        return cell is not null && cell != (status.ScaleOut?.Cell ?? 0)
                ? $"Cell {cell} does not exist. The cells are {string.Join(", ", cells)}."
            : cell is null && cells.Length > 1 && request is { Member: "" }
                ? $"The cluster has several cells ({string.Join(", ", cells)}). Select one of them with --cell."
            : null;
    }

    private static int PrintMembers(NodeStatus status, bool json)
    {
        if (json)
        {
            var members = status.Members.Select(m => new JsonObject
            {
                ["node"] = m.Node,
                ["address"] = m.Address,
                ["votes"] = m.Votes,
                ["master"] = m.Master,
                ["reachable"] = m.Reachable,
                ["voting"] = m.Voting,
            });
            return Printer.PrintResult(
                json,
                ExitCodes.Success,
                "",
                [
                    .. status.ScaleOut is { HasGrown: true } map ? [("cell", map.Cell)] : Array.Empty<(string, JsonNode?)>(),
                    ("epoch", status.Epoch),
                    ("members", new JsonArray([.. members])),
                    ("change", status.Change),
                ]
            );
        }
        var cell = status.ScaleOut is not { HasGrown: true } ? "" : $"cell {status.ScaleOut.Cell}; ";
        Console.WriteLine($"{cell}epoch {status.Epoch}; reachable votes: {status.VotesReachable}, quorum: {status.VotesNeeded}");
        foreach (var member in status.Members)
        {
            var votes = Printer.FormatCount(member.Votes, "vote");
            var state =
                !member.Reachable ? $", unreachable from {status.Address}"
                : !member.Voting ? ", not voting"
                : "";
            Console.WriteLine($"  {member.Node}  {member.Address}  {votes}{(member.Master ? ", master" : "")}{state}");
        }
        if (status.Change is { } change)
            Console.WriteLine($"Membership change in progress: {change}");
        return ExitCodes.Success;
    }
}
