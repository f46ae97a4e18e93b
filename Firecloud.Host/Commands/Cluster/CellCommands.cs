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

    private static readonly Argument<string[]> Layout = new("MEMBERS")
    {
        Description = "The comma-separated addresses of the members of each cell, including cell 0, starting with the master.",
        Arity = ArgumentArity.OneOrMore,
    };

    private static readonly Option<string?> Output = new("--output")
    {
        Description = "Also write the ID to this file.",
        HelpName = "FILE",
    };

    private delegate Task<int> Runner(
        ParseResult r,
        FirecloudClient client,
        CellOverview cells,
        bool json,
        CancellationToken stop
    );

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
                "id",
                "Print the ID of the cluster, for the setting firecloud.cluster-id.",
                null,
                [Output],
                null,
                PrintIdAsync
            ),
            Define(
                "apply",
                "Add the listed cells that do not exist, remove all other cells, and wait until the cluster is balanced and healthy.",
                Layout,
                [ChangeTracker.WaitOption],
                null,
                ApplyAsync
            ),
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
            Func<ParseResult, CellOverview, CellRequest>? plan,
            Runner? run = null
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
                    ChangeTracker.RunAsync(r.GetValue(json), () =>
                        RunAsync(r, r.GetValue(nodes)!, plan, run, r.GetValue(json), stop)
                    )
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
        Runner? run,
        bool json,
        CancellationToken cancellationToken
    )
    {
        var options = SecretOptions.ApplyTo(parseResult, new FirecloudClientOptions());
        await using var client = await FirecloudClient.ConnectAsync(nodes, options, cancellationToken);
        var cluster = await SurveyAsync(client, nodes, cancellationToken)
            ?? throw new FirecloudRefusedException("No member returned its status. Run 'firecloud doctor' for a diagnosis.");
        if (plan is null)
            return run is null
                ? CellTable.Print(cluster, json)
                : await run(parseResult, client, cluster, json, cancellationToken);
        var request = plan(parseResult, cluster) with { IsDryRun = parseResult.GetValue(MemberCommands.DryRun) };
        var reply = await SendAsync(client, [cluster.Reference.Address, .. nodes], request, cancellationToken);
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
        var isRemoval = request.Command == CellCommand.Drain;
        var cell = isRemoval ? request.Cell : committed.Configuration.Placement.Map.Cells[^1].Id;
        var progress = new CellProgress(cell, isRemoval, committed);
        return await WaitAsync(
            parseResult,
            client,
            cluster,
            (now, _) => Task.FromResult(progress.Evaluate(now)),
            json,
            cancellationToken
        );
    }

    private static async Task<int> PrintIdAsync(
        ParseResult r,
        FirecloudClient _,
        CellOverview cluster,
        bool json,
        CancellationToken stop
    )
    {
        // A member that has lost its data reports the ID of its new store until it serves.
        if (!cluster.Reference.Serving || (cluster.Reference.ScaleOut?.ClusterId ?? cluster.Reference.Cluster) is not { } id)
            throw new FirecloudRefusedException("No member is serving requests. Run 'firecloud doctor' for a diagnosis.");
        try
        {
            if (r.GetValue(Output) is { } file)
                await File.WriteAllTextAsync(file, id, stop);
            return Printer.PrintResult(json, ExitCodes.Success, id, ("clusterId", id));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new FirecloudRefusedException(e.Message);
        }
    }

    // Each step follows from the current state, so the command can be repeated after any failure.
    private static Task<int> ApplyAsync(
        ParseResult r,
        FirecloudClient client,
        CellOverview first,
        bool json,
        CancellationToken token
    )
    {
        var layout = new CellLayout([.. r.GetValue(Layout)!.Select(members => members.Split(','))]);
        return WaitAsync(r, client, first, StepAsync, json, token);

        async Task<ChangeProgress> StepAsync(CellOverview cluster, CancellationToken stop)
        {
            var (missing, surplus) = layout.Compare(cluster);
            if (missing is null && surplus is null)
                return layout.Evaluate(cluster);
            try
            {
                var request = missing is null
                    ? PlanRemoval(cluster, surplus!.Id)
                    : PlanAddition(cluster, missing, isForced: false);
                return new(
                    ChangeState.Pending,
                    (await SendAsync(client, cluster.Cells[0].Status.Members, request, stop)).Message
                );
            }
            catch (FirecloudRefusedException e)
            {
                return new(ChangeState.Pending, e.Message);
            }
        }
    }

    private static async Task<AdminReply> SendAsync(
        FirecloudClient client,
        IReadOnlyList<string> nodes,
        CellRequest request,
        CancellationToken cancellationToken
    )
    {
        var selector = new CellSelector(client, nodes, _ => request.Command == CellCommand.AcceptLoss ? request.Cell : 0);
        var (reply, _) = await selector.ExecuteAsync(
            await selector.FindServingNodeAsync(cancellationToken),
            (node, timeout) => client.Nodes.ExecuteCommandAsync(node, request, timeout, cancellationToken),
            cancellationToken
        );
        return reply;
    }

    private static async Task<int> WaitAsync(
        ParseResult parseResult,
        FirecloudClient client,
        CellOverview first,
        Func<CellOverview, CancellationToken, Task<ChangeProgress>> evaluate,
        bool json,
        CancellationToken cancellationToken
    )
    {
        IReadOnlyList<string> seeds = first.Cells[0].Status.Members;
        var printed = "";
        var sincePrinted = Stopwatch.StartNew();
        return CellTable.Print(
            await ChangeTracker.WaitAsync(PollAsync, PollInterval, parseResult, json, cancellationToken),
            json
        );

        async Task<CellOverview?> PollAsync(Action<string> report, CancellationToken stop)
        {
            if (await SurveyAsync(client, seeds, stop) is not { } cluster)
                return null;
            // Refresh the addresses to poll, because adding or removing a cell can take hours, during which the polled nodes may
            // be replaced.
            seeds = [.. cluster.Cells[0].Status.Members, cluster.Reference.Address];
            var (state, detail) = await evaluate(cluster, stop);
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
