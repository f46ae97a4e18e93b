using Firecloud.Host.Doctor;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Cluster;
using Spectre.Console;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>Prints the cluster status as a table. Each row shows one node and its network route to every member.</summary>
internal static class StatusTable
{
    // The console width to use for redirected output, which is large enough to prevent line wrapping.
    private const int RedirectedOutputWidth = 1000;

    /// <param name="survey">The statuses of the members.</param>
    /// <param name="faults">The faults to list below the table.</param>
    public static void Print(ClusterSurvey survey, IReadOnlyList<Finding> faults)
    {
        if (Console.IsOutputRedirected)
            AnsiConsole.Profile.Width = RedirectedOutputWidth;
        if (survey.Cells is not { } cluster)
        {
            PrintCell(survey.Nodes, survey.Members, faults);
            foreach (var line in survey.Statuses.SelectMany(status => status.DescribeTransfers()))
                AnsiConsole.WriteLine(line);
            return;
        }
        var groups = cluster.GroupByCell(survey.Nodes);
        foreach (var cell in cluster.Cells)
        {
            NodeProbeResult[] nodes = [.. groups[cell.Id]];
            AnsiConsole.WriteLine(CellTable.FormatHeading(cell));
            PrintCell(
                nodes,
                cell.Statuses.MaxBy(s => (s.Epoch, s.Revision))?.Members ?? [],
                faults.Where(fault => nodes.Any(n => n.Node == fault.Address))
            );
            AnsiConsole.WriteLine();
        }
        foreach (var line in CellTable.FormatControlPlane(cluster))
            AnsiConsole.WriteLine(line);
    }

    private static void PrintCell(
        IReadOnlyList<NodeProbeResult> nodes,
        IReadOnlyList<MemberStatus> members,
        IEnumerable<Finding> faults
    )
    {
        var table = new Table().Border(TableBorder.None).AddColumns("node", "state", "reachable votes", "keys", "shards owned");
        foreach (var member in members)
            table.AddColumn($"to n{member.Node}");
        foreach (var column in table.Columns)
            column.PadRight(2).NoWrap();
        foreach (var (node, status, _, _) in nodes)
            table.AddRow(status is null ? [node.EscapeMarkup(), "[red]not responding[/]"] : [.. FormatRow(status, members)]);
        AnsiConsole.Write(table);
        foreach (var fault in faults)
            AnsiConsole.MarkupLineInterpolated($"[yellow]{fault.Address}: {fault.Problem}[/]");
        foreach (var status in nodes.Select(node => node.Status).OfType<NodeStatus>())
        {
            var backlogs = Backlog.DescribeSignificant(status);
            if (backlogs.Length > 0)
                AnsiConsole.WriteLine($"Backlog of {status.Address}: {string.Join("; ", backlogs)}.");
            if (status.Store?.DescribeLowSpace() is { } lowSpace)
                AnsiConsole.MarkupLineInterpolated($"[yellow]{status.Address}: {lowSpace}[/]");
            if (status.Counters.GetValueOrDefault("evictedKeys") is > 0 and var evicted)
                AnsiConsole.WriteLine($"Cache entries evicted by {status.Address}: {evicted}.");
        }
        if (members.Count == 0)
            return;
        AnsiConsole.WriteLine();
        foreach (var member in members)
        {
            AnsiConsole.WriteLine(
                $"n{member.Node} {member.Address}, {Printer.FormatCount(member.Votes, "vote")}{(member.Master ? ", master" : "")}"
            );
        }
    }

    private static IEnumerable<string> FormatRow(NodeStatus status, IReadOnlyList<MemberStatus> members)
    {
        yield return status.Address.EscapeMarkup();
        yield return status.SuspensionReason is not null ? $"[red]{status.State.EscapeMarkup()}, suspended[/]"
        : status is { Serving: true, Health.Problem: { } problem }
            ? $"[yellow]{status.State.EscapeMarkup()}, {problem.EscapeMarkup()}[/]"
        : status.Serving ? $"[green]{status.State.EscapeMarkup()}, serving[/]"
        : $"[red]{status.State.EscapeMarkup()}, not serving[/]";
        yield return $"{status.VotesReachable} (quorum: {status.VotesNeeded})";
        yield return status.Counters.TryGetValue("keys", out var keys) ? $"{keys}" : "";
        var ownCell = status.ScaleOut?.Cells.FirstOrDefault(cell => cell.Id == status.ScaleOut.Cell);
        yield return $"{status.Counters["shardsOwned"]} of {ownCell?.Shards ?? status.Shards}";
        foreach (var member in members)
            yield return status.Members.FirstOrDefault(m => m.Node == member.Node) is { } memberStatus
                ? FormatRoute(status, memberStatus)
                : "";
    }

    private static string FormatRoute(NodeStatus status, MemberStatus member)
    {
        var routeText =
            member.Node == status.Node ? "[dim]self[/]"
            : !member.Reachable ? "[red]unreachable[/]"
            : member.Route is { } route && route.StartsWith("via", StringComparison.Ordinal)
                ? $"[yellow]{route.EscapeMarkup()}[/]"
            : "[green]direct[/]";
        return member.Voting || !member.Reachable ? routeText : $"{routeText}[yellow], not voting[/]";
    }
}
