using System.CommandLine;
using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.Host.Doctor;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>
/// Executes one of the <see cref="CellCommands"/>. Call <see cref="TrySurveyAsync"/> first to load the cluster's status.
/// </summary>
internal sealed class CellCommandRun(
    ParseResult options,
    FirecloudClient client,
    string[] nodes,
    bool json,
    CancellationToken token
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan PrintInterval = TimeSpan.FromSeconds(10);

    private string[]? _seeds;

    /// <summary>Gets the cluster status that the latest successful poll of the nodes returned.</summary>
    public CellOverview Cluster { get; private set; } = null!;

    public async Task<bool> TrySurveyAsync(CancellationToken stop)
    {
        var survey = await ClusterSurvey.RunAsync(client, _seeds ?? nodes, ClusterSurvey.DefaultTimeout, null, stop);
        if (survey.Newest is not { } home)
            return false;
        Cluster = survey.Cells ?? CellOverview.Create(home, survey.Nodes);
        // Refresh the seed addresses, because adding or removing a cell can take hours, and nodes may be replaced in that time.
        _seeds = [Cluster.Reference.Address, .. Cluster.Cells[0].Status.Members];
        return true;
    }

    public async Task<int> PrintIdAsync(string? file)
    {
        // Accept the cluster ID only from a serving member. A member that is recovering from data loss reports a different ID.
        if (!Cluster.Reference.Serving || (Cluster.Reference.ScaleOut?.ClusterId ?? Cluster.Reference.Cluster) is not { } id)
            throw new FirecloudRefusedException("No member is serving requests. Run 'firecloud doctor' for a diagnosis.");
        // A member that gets the ID before its first vote would take the new cluster for a lost one, and suspend it.
        var mayBeNew = Cluster.Reference is { Epoch: Epochs.First, ScaleOut: null or { HasGrown: false } };
        if (file is not null && mayBeNew && Cluster.Reference.Members.FirstOrDefault(member => !member.Voting) is { } absent)
            throw new FirecloudRefusedException(
                $"The ID was not written, because {absent.Address} is not voting. Start it first."
            );
        try
        {
            await (file is null ? Task.CompletedTask : File.WriteAllTextAsync(file, id, token));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new FirecloudRefusedException(e.Message);
        }
        return Printer.PrintResult(json, ExitCodes.Success, id, ("clusterId", id));
    }

    public CellRequest PlanAddition(string[] spares, bool isForced)
    {
        var plan = CellPlanner.PlanAddition([.. Cluster.Cells.Select(cell => cell.Usage)], Cluster.Inventory, spares, isForced);
        return plan.Refusal is { } refusal
            ? throw new FirecloudRefusedException(refusal)
            : new CellRequest(CellCommand.Add) { Members = ClientSystem.ParseAddresses(plan.Members) };
    }

    public CellRequest PlanRemoval(int id) =>
        Cluster.CheckRemoval(id) is { } refusal
            ? throw new FirecloudRefusedException(refusal)
            : new CellRequest(CellCommand.Drain) { Cell = id };

    public async Task<int> ExecuteAsync(CellRequest request)
    {
        var isDryRun = options.GetValue(MemberCommands.DryRun);
        var reply = await SendAsync(request with { IsDryRun = isDryRun }, token);
        if (!reply.Done)
            return Printer.PrintFailure("refused", reply.Message, json, ExitCodes.Refused);
        if (
            reply.Committed is not { } committed
            || request.Command is not (CellCommand.Add or CellCommand.Drain)
            || options.GetValue(MemberCommands.NoWait)
        )
        {
            var text = isDryRun ? $"{reply.Message} This was a dry run, so nothing was changed." : reply.Message;
            return Printer.PrintResult(json, ExitCodes.Success, text, ("message", text));
        }
        if (!json)
            ChangeTracker.PrintProgress(Console.Out, reply.Message);
        var map = committed.Configuration.Placement.Map;
        var isRemoval = request.Command == CellCommand.Drain;
        var progress = new CellProgress(isRemoval ? request.Cell : map.Cells[^1].Id, isRemoval, committed);
        return await WaitAsync(_ => Task.FromResult(progress.Evaluate(Cluster)));
    }

    /// <summary>
    /// Adds and removes cells (replica groups) until the cluster has exactly the given cells. Each cell is specified by the
    /// addresses of its members.
    /// </summary>
    public Task<int> ApplyAsync(string[][] wanted) => WaitAsync(stop => ApplyStepAsync(wanted, stop));

    // Derives the next step from the current cluster state alone, so that the command can safely be rerun after a failure.
    private async Task<ChangeProgress> ApplyStepAsync(string[][] wanted, CancellationToken stop)
    {
        var unlisted = Cluster.Cells.Where(cell => !wanted.Any(members => Matches(cell, members))).ToList();
        if (unlisted.Find(cell => cell.Id == 0 || wanted.Any(members => members.Any(cell.Contains))) is { Status: var other })
            throw new FirecloudRefusedException($"List cell {other.Id} with its members: {string.Join(',', other.Members)}");
        var missing = Array.Find(wanted, members => !Cluster.Cells.Any(cell => Matches(cell, members)));
        var surplus = unlisted.Find(cell => cell.Status.IsActive);
        if (missing is null && surplus is null)
            return CellProgress.EvaluateLayout(Cluster, wanted.Length);
        try
        {
            var request = missing is null ? PlanRemoval(surplus!.Id) : PlanAddition(missing, isForced: false);
            return new(ChangeState.Pending, (await SendAsync(request, stop)).Message);
        }
        catch (FirecloudRefusedException e)
        {
            return new(ChangeState.Pending, e.Message);
        }

        static bool Matches(SurveyedCell cell, string[] members) =>
            members.ToHashSet(StringComparer.OrdinalIgnoreCase).SetEquals(cell.Status.Members);
    }

    private async Task<AdminReply> SendAsync(CellRequest request, CancellationToken stop)
    {
        var cell = request.Command == CellCommand.AcceptLoss ? request.Cell : 0;
        var selector = new CellSelector(client, [Cluster.Reference.Address, .. nodes], _ => cell);
        var (reply, _) = await selector.ExecuteAsync(
            await selector.FindServingNodeAsync(stop),
            (node, timeout) => client.Nodes.ExecuteCommandAsync(node, request, timeout, stop),
            stop
        );
        return reply;
    }

    private async Task<int> WaitAsync(Func<CancellationToken, Task<ChangeProgress>> evaluate)
    {
        var printed = "";
        var sincePrinted = Stopwatch.StartNew();
        return CellTable.Print(await ChangeTracker.WaitAsync(PollAsync, PollInterval, options, json, token), json);

        async Task<CellOverview?> PollAsync(Action<string> report, CancellationToken stop)
        {
            if (!await TrySurveyAsync(stop))
                return null;
            var (state, detail) = await evaluate(stop);
            if (state != ChangeState.Pending)
                return state == ChangeState.Completed ? Cluster : throw new FirecloudOutcomeUnknownException(detail!);
            report(detail!);
            // Throttle progress lines that differ only in their numbers, because the transfer rate and the remaining time change
            // with every poll.
            var isDue =
                sincePrinted.Elapsed >= PrintInterval
                || !printed.Where(char.IsLetter).SequenceEqual(detail!.Where(char.IsLetter));
            if (!json && !ChangeTracker.IsInteractive && detail != printed && isDue)
            {
                printed = detail!;
                ChangeTracker.PrintProgress(Console.Error, printed);
                sincePrinted.Restart();
            }
            return null;
        }
    }
}
