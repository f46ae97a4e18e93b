using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.Host.Doctor;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Addresses;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>Defines the <c>cell</c> commands, which grow and shrink a cluster. See docs/operations/scale-out.md.</summary>
internal static class CellCommands
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan PrintInterval = TimeSpan.FromSeconds(10);

    private static readonly Dictionary<string, BalancerMode> Modes = new()
    {
        ["run"] = BalancerMode.Running,
        ["dry-run"] = BalancerMode.DryRun,
        ["pause"] = BalancerMode.Paused,
    };

    /// <param name="nodes">The option that specifies the nodes to contact. One responding node of any cell is sufficient.</param>
    /// <param name="json">The option that selects JSON output.</param>
    public static Command Create(Option<string[]> nodes, Option<bool> json)
    {
        var spares = CreateSparesArgument();
        var force = new Option<bool>("--force") { Description = "Add the cell even if the failure of one zone would stop it." };
        var number = CreateNumberArgument();
        var onlyCell = new Option<bool>("--only-cell")
        {
            Description = "Confirm that the cluster has no cell other than cell 0, not even one that is down.",
        };
        var mode = ChoiceArgument.Create("MODE", "The new mode", [.. Modes.Keys]);
        Option[] changeOptions = [MemberCommands.DryRun, MemberCommands.NoWait, ChangeTracker.WaitOption];
        return new Command(
            "cell",
            "Experimental. List, add or remove cells, which are groups of nodes that store part of the keys."
        )
        {
            Define("list", "List the cells, their members and shards, the spares and the state of the balancer.", null, [], null),
            Define(
                "add",
                "Form a new cell from four spares, and wait until it has received its share of the shards.",
                spares,
                [force, .. changeOptions],
                (r, cluster) => PlanAddition(cluster, r.GetValue(spares) ?? [], r.GetValue(force))
            ),
            Define(
                "remove",
                "Move the shards of a cell to the other cells, and then remove the cell. Its nodes become spares.",
                number,
                changeOptions,
                (r, cluster) => PlanRemoval(cluster, r.GetValue(number))
            ),
            Define(
                "accept-loss",
                "Let a cell that has lost its data serve its shards without that data.",
                number,
                [onlyCell, MemberCommands.DryRun],
                (r, _) =>
                    new CellRequest(r.GetValue(onlyCell) ? CellCommand.ResumeAlone : CellCommand.AcceptLoss)
                    {
                        Cell = r.GetValue(number),
                    }
            ),
            Define(
                "balancer",
                "Set the mode of the balancer, which replaces failed members and moves shards.",
                mode,
                [],
                (r, _) => new CellRequest(CellCommand.SetBalancer) { Mode = Modes[r.GetValue(mode)!] }
            ),
        };

        Command Define(
            string name,
            string description,
            Argument? argument,
            Option[] options,
            Func<ParseResult, CellOverview, CellRequest>? plan
        )
        {
            var command = new Command(name, $"Experimental. {description}");
            if (argument is not null)
                command.Arguments.Add(argument);
            foreach (var option in (Option[])[nodes, json, .. options])
                command.Options.Add(option);
            SecretOptions.AddTo(command);
            command.SetAction(
                (r, stop) =>
                    ChangeTracker.RunAsync(r.GetValue(json), () => RunAsync(r, r.GetValue(nodes)!, plan, r.GetValue(json), stop))
            );
            return command;
        }
    }

    private static Argument<string[]> CreateSparesArgument()
    {
        var spares = new Argument<string[]>("SPARE")
        {
            Description =
                "The addresses (host:port) of four spares, starting with the master. By default, the command selects them.",
            Arity = ArgumentArity.ZeroOrMore,
        };
        spares.Validators.Add(result =>
        {
            foreach (var token in result.Tokens)
            {
                if (HostPort.ParseOrGetError(token.Value, out _, out _) is { } error)
                    result.AddError(error);
            }
        });
        return spares;
    }

    private static Argument<int> CreateNumberArgument()
    {
        var number = new Argument<int>("CELL") { Description = "The number of the cell, as printed by 'firecloud cell list'." };
        number.Validators.Add(result =>
        {
            if (result.Tokens is [{ Value: var text }] && !ushort.TryParse(text, CultureInfo.InvariantCulture, out _))
                result.AddError($"'{text}' is not a valid cell number. Specify 0 to {ushort.MaxValue}.");
        });
        return number;
    }

    private static CellRequest PlanAddition(CellOverview cluster, string[] spares, bool isForced)
    {
        var plan = CellPlanner.PlanAddition([.. cluster.Cells.Select(cell => cell.Usage)], cluster.Inventory, spares, isForced);
        return plan.Refusal is { } refusal
            ? throw new FirecloudRefusedException(refusal)
            : new CellRequest(CellCommand.Add) { Members = ClientSystem.ParseAddresses(plan.Members) };
    }

    private static CellRequest PlanRemoval(CellOverview cluster, int id) =>
        cluster.CheckRemoval(id) is { } refusal
            ? throw new FirecloudRefusedException(refusal)
            : new CellRequest(CellCommand.Drain) { Cell = id };

    private static async Task<int> RunAsync(
        ParseResult parseResult,
        string[] nodes,
        Func<ParseResult, CellOverview, CellRequest>? plan,
        bool json,
        CancellationToken cancellationToken
    )
    {
        var options = SecretOptions.ApplyTo(parseResult, new FirecloudClientOptions());
        await using var client = await FirecloudClient.ConnectAsync(nodes, options, cancellationToken);
        var cluster = await SurveyAsync(client, nodes, cancellationToken)
            ?? throw new FirecloudRefusedException("No member returned its status. Run 'firecloud doctor' for a diagnosis.");
        if (plan is null)
            return CellTable.Print(cluster, json);
        var request = plan(parseResult, cluster) with { IsDryRun = parseResult.GetValue(MemberCommands.DryRun) };
        var cell = request.Command == CellCommand.AcceptLoss ? request.Cell : 0;
        var selector = new CellSelector(client, [cluster.Reference.Address, .. nodes], _ => cell);
        var (reply, _) = await selector.ExecuteAsync(
            await selector.FindServingNodeAsync(cancellationToken),
            (node, timeout) => client.Nodes.ExecuteCommandAsync(node, request, timeout, cancellationToken),
            cancellationToken
        );
        if (!reply.Done)
            return Printer.PrintFailure("refused", reply.Message, json, ExitCodes.Refused);
        if (
            reply.Committed is not { } committed
            || request.Command is not (CellCommand.Add or CellCommand.Drain)
            || parseResult.GetValue(MemberCommands.NoWait)
        )
        {
            var text = request.IsDryRun ? $"{reply.Message} This was a dry run, so nothing was changed." : reply.Message;
            return Printer.PrintResult(json, ExitCodes.Success, text, ("message", text));
        }
        if (!json)
            ChangeTracker.PrintProgress(Console.Out, reply.Message);
        return CellTable.Print(await WaitAsync(client, request, committed, parseResult, json, cancellationToken), json);
    }

    private static Task<CellOverview> WaitAsync(
        FirecloudClient client,
        CellRequest request,
        ConfigurationRecord committed,
        ParseResult parseResult,
        bool json,
        CancellationToken cancellationToken
    )
    {
        var map = committed.Configuration.Placement.Map;
        var isRemoval = request.Command == CellCommand.Drain;
        var progress = new CellProgress(isRemoval ? request.Cell : map.Cells[^1].Id, isRemoval, committed);
        IReadOnlyList<string> seeds = [.. map.Cells[0].Members.Select(member => member.ToString())];
        var printed = "";
        var sincePrinted = Stopwatch.StartNew();
        return ChangeTracker.WaitAsync(PollAsync, PollInterval, parseResult, json, cancellationToken);

        async Task<CellOverview?> PollAsync(Action<string> report, CancellationToken stop)
        {
            if (await SurveyAsync(client, seeds, stop) is not { } cluster)
                return null;
            // Refresh the addresses to poll, because adding or removing a cell can take hours, during which the polled nodes may
            // be replaced.
            seeds = [.. cluster.Cells[0].Status.Members, cluster.Reference.Address];
            var (state, detail) = progress.Evaluate(cluster);
            if (state != ChangeState.Pending)
                return state == ChangeState.Completed ? cluster : throw new FirecloudOutcomeUnknownException(detail!);
            report(detail!);
            // Throttle lines that differ only in their numbers, because the rate and the remaining time change in every poll.
            var isDue =
                sincePrinted.Elapsed >= PrintInterval
                || !printed.Where(char.IsLetter).SequenceEqual(detail!.Where(char.IsLetter));
            if (!json && !ChangeTracker.IsInteractive && detail != printed && isDue)
            {
                ChangeTracker.PrintProgress(Console.Error, printed = detail!);
                sincePrinted.Restart();
            }
            return null;
        }
    }

    private static async Task<CellOverview?> SurveyAsync(
        FirecloudClient client,
        IReadOnlyList<string> nodes,
        CancellationToken cancellationToken
    )
    {
        var survey = await ClusterSurvey.RunAsync(client, nodes, ClusterSurvey.DefaultTimeout, null, cancellationToken);
        return survey.Cells ?? (survey.Newest is { } home ? CellOverview.Create(home, survey.Nodes) : null);
    }
}
