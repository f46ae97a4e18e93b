namespace Firecloud.Host.Doctor;

/// <summary>Diagnoses problems in a scaled-out cluster that affect a whole cell (replica group) or the control plane.</summary>
internal static class CellChecks
{
    /// <summary>
    /// Finds the problems that make a cell's keys unavailable, either entirely or to the clients of some nodes.
    /// </summary>
    public static IEnumerable<Finding> FindFaults(CellOverview cluster)
    {
        foreach (var cell in cluster.Cells)
        {
            if (cell.Diagnosis is { } diagnosis)
            {
                yield return Report(cell, diagnosis, "See docs/operations/cell-recovery.md before you change the cell.");
            }
            else if (!cell.IsServing)
            {
                yield return Report(
                    cell,
                    $"No member of cell {cell.Id} is serving requests, so its {cell.Status.Shards} shards are unavailable.",
                    "Start the members of the cell that are down. Other cells cannot take over its shards."
                );
            }
            else if (FindIsolatedNodes(cluster, cell) is { Length: > 0 } isolated)
            {
                yield return Report(
                    cell,
                    $"No member of cell {cell.Id} is reachable from {string.Join(", ", isolated)}.",
                    "Allow UDP traffic between all nodes in both directions. Cells do not relay traffic for each other."
                );
            }
        }
    }

    /// <summary>Finds the problems that do not reduce availability yet.</summary>
    public static IEnumerable<Finding> FindRisks(CellOverview cluster) =>
        [.. cluster.Cells.SelectMany(cell => FindCellRisks(cluster, cell)), .. FindControlPlaneRisks(cluster)];

    private static Finding Report(SurveyedCell cell, string problem, string remedy) =>
        new(cell.Status.Members[0], problem, remedy);

    private static string[] FindIsolatedNodes(CellOverview cluster, SurveyedCell target) =>
        [
            .. cluster
                .Cells.Where(cell => cell.Id != target.Id)
                .SelectMany(cell => cell.Statuses)
                .Where(s => s.ScaleOut?.Cells.Any(cell => cell.Id == target.Id && cell.Responsive.Count == 0) == true)
                .Select(s => s.Address),
        ];

    private static IEnumerable<Finding> FindCellRisks(CellOverview cluster, SurveyedCell cell)
    {
        var obstacle =
            !cell.IsMoving ? null
            : !cell.IsServing ? "the cell is not serving requests"
            : cell.Diagnosis is not null ? cell.Fault
            : cell.Status.Importing > 0 && cell.Statuses.Any(s => s.Store is { Full: true }) ? "the store of a member is full"
            : FindIsolatedNodes(cluster, cell).Length > 0 ? "the cell is unreachable from members of other cells"
            : null;
        if (obstacle is not null)
        {
            yield return Report(
                cell,
                $"A move of {cell.Status.Importing + cell.Status.Exporting} shards in which cell {cell.Id} takes part may be stuck, because {obstacle}.",
                "Repair the cell. A move cannot be aborted, and the keys that have not been copied need both cells until it finishes."
            );
        }
    }

    private static IEnumerable<Finding> FindControlPlaneRisks(CellOverview cluster)
    {
        var address = cluster.Reference.Address;
        var control = cluster.ControlPlane;
        if (!cluster.IsBalanced && !cluster.IsMoving)
        {
            var shares = string.Join(", ", cluster.Cells.Select(c => $"cell {c.Id} ({c.Status.State}) has {c.Status.Shards}"));
            yield return new Finding(
                address,
                string.Join(
                    ' ',
                    [$"The shards are not balanced, and no move is running: {shares}.", .. cluster.DescribeActivity()]
                ),
                "The balancer pauses between moves, and moves shards only between healthy cells. Check again with 'firecloud cell list'."
            );
        }
        if (cluster.BalancerMode is not (null or "running"))
        {
            yield return new Finding(
                address,
                $"The balancer is in the mode '{cluster.BalancerMode}', so it neither replaces failed members nor moves shards.",
                "Run 'firecloud cell balancer run' when the maintenance is complete."
            );
        }
        if (control?.BalancerNode is null)
        {
            yield return new Finding(
                address,
                $"{(control is null ? "No member has joined the control plane" : "No node runs the balancer")}, so failed members are not replaced and no move starts.",
                "Allow UDP traffic between the control ports of all nodes (firecloud.control.port), and check the logs of cell 0."
            );
        }
        // Spares are optional, so their absence is reported only if a member needs one.
        if (control is not null && cluster.Spares.Count == 0 && cluster.Cells.Any(cell => cell.NeedsSpare))
        {
            yield return new Finding(
                address,
                "The cluster has no reachable spare, so the unresponsive member cannot be replaced automatically.",
                $"If the member does not return, start a spare with 'firecloud serve --address HOST:PORT --join {address}'."
            );
        }
    }
}
