using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Host.Doctor;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;

namespace Firecloud.Host.Commands.Cluster;

/// <summary>
/// Finds a serving member of the target cell (replica group), starting from any nodes of the cluster, and sends an admin command
/// to it.
/// </summary>
/// <param name="client">The client that sends the requests.</param>
/// <param name="nodes">The addresses of the nodes that the user specified.</param>
/// <param name="selectCell">
/// A function that returns the number of the wanted cell according to a node's map, or null if any cell is acceptable.
/// </param>
internal sealed class CellSelector(FirecloudClient client, IReadOnlyList<string> nodes, Func<ScaleOutStatus, int?> selectCell)
{
    private static readonly TimeSpan RetryInterval = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan CommandTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan ServingTimeout = TimeSpan.FromSeconds(2);

    /// <summary>Returns the status of a serving member of the cell.</summary>
    /// <remarks>
    /// The search is repeated for a while, because nodes briefly stop serving when they install a configuration.
    /// </remarks>
    /// <exception cref="FirecloudRefusedException">No member of the cell is serving requests.</exception>
    public async Task<NodeStatus> FindServingNodeAsync(CancellationToken cancellationToken)
    {
        for (var stopwatch = Stopwatch.StartNew(); ; await Task.Delay(RetryInterval, cancellationToken))
        {
            var survey = await ClusterSurvey.RunAsync(client, nodes, ClusterSurvey.DefaultTimeout, IsSuitable, cancellationToken);
            if (survey.Statuses.FirstOrDefault(IsSuitable) is { } serving)
                return serving;
            if (stopwatch.Elapsed < ServingTimeout)
                continue;
            var cell =
                survey.Cells is { } cluster && selectCell(cluster.Reference.ScaleOut!) is { } id ? cluster.FindCell(id) : null;
            var states = (cell?.Nodes ?? survey.Nodes).Select(n =>
                n.Status is { } status
                    ? $"{n.Node} is not serving requests. {status.NotVotingReason}".TrimEnd()
                    : $"{n.Node} is not responding."
            );
            throw new FirecloudRefusedException(
                $"No member{(cell is null ? "" : $" of cell {cell.Id}")} is serving requests. "
                    + $"Run 'firecloud doctor' for a diagnosis. {string.Join(' ', states)}"
            );
        }
    }

    /// <summary>
    /// Sends a command, and retries while it is refused for a transient reason, such as a brief loss of quorum after a membership
    /// change or a conflict with a concurrent configuration update.
    /// </summary>
    /// <param name="node">The status of the member that receives the first attempt.</param>
    /// <param name="send">A function that sends the command to an address, with a timeout.</param>
    /// <param name="cancellationToken">A token that cancels the command.</param>
    /// <returns>The last response, and the status of the member that sent it.</returns>
    public async Task<(AdminReply Reply, NodeStatus Node)> ExecuteAsync(
        NodeStatus node,
        Func<string, TimeSpan, Task<AdminReply>> send,
        CancellationToken cancellationToken
    )
    {
        var reply = await send(node.Address, CommandTimeout);
        for (var stopwatch = Stopwatch.StartNew(); reply.IsRetryable && stopwatch.Elapsed < CommandTimeout; )
        {
            await Task.Delay(RetryInterval, cancellationToken);
            node = await FindServingNodeAsync(cancellationToken);
            reply = await send(node.Address, CommandTimeout);
        }
        return (reply, node);
    }

    private bool IsSuitable(NodeStatus status) =>
        status.Serving && (status.ScaleOut is not { HasGrown: true } map || (selectCell(map) ?? map.Cell) == map.Cell);
}
