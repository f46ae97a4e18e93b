using System.CommandLine;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Common.Addresses;
using Firecloud.Host.Options;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>Defines the <c>cell</c> commands, which grow and shrink a cluster. See docs/operations/scale-out.md.</summary>
internal static class CellCommands
{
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
        var output = new Option<string?>("--output") { Description = "Also write the ID to this file.", HelpName = "FILE" };
        var cells = new Argument<string[]>("MEMBERS")
        {
            Description = "The comma-separated addresses of each cell's members, starting with the master. Include cell 0.",
            Arity = ArgumentArity.OneOrMore,
        };
        var mode = ChoiceArgument.Create("MODE", "The new mode", [.. Modes.Keys]);
        Option[] changeOptions = [MemberCommands.DryRun, MemberCommands.NoWait, ChangeTracker.WaitOption];
        return new Command("cell", "List, add or remove cells, which are groups of nodes that store part of the keys.")
        {
            Define(
                "list",
                "List the cells, their members and shards, the spares and the state of the balancer.",
                null,
                [],
                (r, run) => Task.FromResult(CellTable.Print(run.Cluster, r.GetValue(json)))
            ),
            Define("id", "Print the value for firecloud.cluster-id.", null, [output], (r, run) =>
                run.PrintIdAsync(r.GetValue(output))
            ),
            Define(
                "add",
                "Form a new cell from four spares, and wait until it has received its share of the shards.",
                spares,
                [force, .. changeOptions],
                (r, run) => run.ExecuteAsync(run.PlanAddition(r.GetValue(spares) ?? [], r.GetValue(force)))
            ),
            Define(
                "remove",
                "Move the shards of a cell to the other cells, and then remove the cell. Its nodes become spares.",
                number,
                changeOptions,
                (r, run) => run.ExecuteAsync(run.PlanRemoval(r.GetValue(number)))
            ),
            Define(
                "apply",
                "Add the listed cells that do not exist, remove all other cells, and wait until the cluster is balanced and healthy.",
                cells,
                [ChangeTracker.WaitOption],
                (r, run) => run.ApplyAsync([.. r.GetValue(cells)!.Select(members => members.Split(','))])
            ),
            Define(
                "accept-loss",
                "Let a cell that has lost its data serve its shards without that data.",
                number,
                [onlyCell, MemberCommands.DryRun],
                (r, run) =>
                    run.ExecuteAsync(
                        new(r.GetValue(onlyCell) ? CellCommand.ResumeAlone : CellCommand.AcceptLoss) { Cell = r.GetValue(number) }
                    )
            ),
            Define(
                "balancer",
                "Set the mode of the balancer, which replaces failed members and moves shards.",
                mode,
                [],
                (r, run) => run.ExecuteAsync(new CellRequest(CellCommand.SetBalancer) { Mode = Modes[r.GetValue(mode)!] })
            ),
        };

        Command Define(
            string name,
            string description,
            Argument? argument,
            Option[] options,
            Func<ParseResult, CellCommandRun, Task<int>> action
        )
        {
            var command = new Command(name, description);
            if (argument is not null)
                command.Arguments.Add(argument);
            foreach (var option in (Option[])[nodes, json, .. options])
                command.Options.Add(option);
            SecretOptions.AddTo(command);
            command.SetAction((r, stop) => ChangeTracker.RunAsync(r.GetValue(json), () => RunAsync(r, stop)));
            return command;

            async Task<int> RunAsync(ParseResult r, CancellationToken stop)
            {
                var seeds = r.GetValue(nodes)!;
                await using var client = await FirecloudClient.ConnectAsync(
                    seeds,
                    SecretOptions.ApplyTo(r, new FirecloudClientOptions()),
                    stop
                );
                var run = new CellCommandRun(r, client, seeds, r.GetValue(json), stop);
                return await run.TrySurveyAsync(stop)
                    ? await action(r, run)
                    : throw new FirecloudRefusedException(
                        "No member returned its status. Run 'firecloud doctor' for a diagnosis."
                    );
            }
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
}
