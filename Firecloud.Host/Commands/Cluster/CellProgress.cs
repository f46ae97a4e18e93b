using Firecloud.Host.Doctor;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>Tracks the progress of adding or removing a cell (replica group), based on successive cluster status polls.</summary>
/// <param name="cellId">The number of the cell.</param>
/// <param name="isRemoval">True if the cell is being removed, and false if it is being added.</param>
/// <param name="committed">The configuration record that cell 0 committed to start the change.</param>
internal sealed class CellProgress(int cellId, bool isRemoval, ConfigurationRecord committed)
{
    private bool _wasListed;

    /// <summary>
    /// Reports completion when the cluster is balanced and healthy and has the given number of cells (replica groups). The nodes
    /// of removed cells can then be stopped safely.
    /// </summary>
    public static ChangeProgress EvaluateLayout(CellOverview cluster, int count)
    {
        // Wait until all members report the expected number of cells, because a member that misses the removal of a cell cannot
        // restart without the cluster ID. Suspended members must recover first, because their cell list may be incomplete.
        var statuses = cluster.Cells.SelectMany(cell => cell.Statuses);
        var agree = statuses.All(status => status.SuspensionReason is null && status.ScaleOut?.Cells.Count == count);
        var shares = cluster.Cells.Select(cell => $"Cell {cell.Id} serves {cell.Status.Shards} shards.");
        return agree && cluster.IsBalanced && cluster.Cells.All(cell => cell is { Status.IsActive: true, Fault: null })
            ? new(ChangeState.Completed)
            : new(ChangeState.Pending, string.Join(' ', shares.Concat(cluster.DescribeActivity())));
    }

    /// <summary>Returns the state of the change. The detail of a pending change includes the reasons for any delay.</summary>
    public ChangeProgress Evaluate(CellOverview cluster)
    {
        // Only cell 0 changes the list of cells, so the map of another cell cannot prove that the change has ended.
        var reference = cluster.Reference;
        if (reference.ScaleOut?.Cell != 0 || committed.IsNewerThan(reference.Epoch, reference.Revision))
            return Pending("Waiting for cell 0 to report the change.");
        var cell = cluster.FindCell(cellId)?.Status;
        if (isRemoval)
        {
            return cell is null
                ? new ChangeProgress(ChangeState.Completed)
                : Pending($"Cell {cellId} serves {cell.Shards} shards and exports {cell.Exporting}.");
        }
        if (cell is null && !_wasListed)
            return Pending($"Waiting for cell {cellId} to appear in the cluster map.");
        _wasListed = true;
        return cell is not { IsActive: true }
                ? new ChangeProgress(ChangeState.Abandoned, $"Cell {cellId} was added, but another command is removing it.")
            : cluster.IsBalanced ? new ChangeProgress(ChangeState.Completed)
            : Pending($"Cell {cellId} serves {cell.Shards} of {reference.Shards} shards.");

        ChangeProgress Pending(string state) =>
            new(ChangeState.Pending, string.Join(' ', [state, .. cluster.DescribeActivity()]));
    }
}
