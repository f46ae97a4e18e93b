using Firecloud.Client;
using Firecloud.Host.Doctor;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>Compares a cluster with the cells that <c>cell apply</c> lists, each as the addresses of its members.</summary>
internal sealed class CellLayout(string[][] wanted)
{
    /// <summary>Returns a listed cell that does not exist, and an active cell that is not listed.</summary>
    /// <exception cref="FirecloudRefusedException">Cell 0 is not listed, or a cell is listed with other members.</exception>
    public (string[]? Missing, SurveyedCell? Surplus) Compare(CellOverview cluster)
    {
        var unlisted = cluster.Cells.Where(cell => !wanted.Any(members => Matches(cell, members))).ToList();
        if (unlisted.Find(cell => cell.Id == 0 || wanted.Any(members => members.Any(cell.Contains))) is { } other)
            throw new FirecloudRefusedException(
                $"List cell {other.Id} with its members: {string.Join(',', other.Status.Members)}"
            );
        var missing = Array.Find(wanted, members => !cluster.Cells.Any(cell => Matches(cell, members)));
        return (missing, unlisted.Find(cell => cell.Status.IsActive));
    }

    /// <summary>Reports completion when all other nodes can be stopped. The cluster must have every listed cell.</summary>
    public ChangeProgress Evaluate(CellOverview cluster)
    {
        // A suspended member may have forgotten a cell. One that has missed a removal cannot restart without the cluster ID.
        var statuses = cluster.Cells.SelectMany(cell => cell.Statuses);
        var agree = statuses.All(status => status.SuspensionReason is null && status.ScaleOut?.Cells.Count == wanted.Length);
        var shares = cluster.Cells.Select(cell => $"{CellTable.FormatHeading(cell)}.");
        return agree && cluster.IsBalanced && cluster.Cells.All(cell => cell is { Status.IsActive: true, Fault: null })
            ? new(ChangeState.Completed)
            : new(ChangeState.Pending, string.Join(' ', shares.Concat(cluster.DescribeActivity())));
    }

    private static bool Matches(SurveyedCell cell, string[] members) =>
        members.ToHashSet(StringComparer.OrdinalIgnoreCase).SetEquals(cell.Status.Members);
}
