using Firecloud.Common.Settings;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.TestSupport.Clusters;

/// <summary>
/// Adds cells to an in-process cluster and moves shards without the control plane. Cell N consists of the nodes 4N to 4N + 3, so
/// the cluster needs four spare nodes for each added cell.
/// </summary>
internal static class TestCells
{
    /// <summary>The settings that let a shard move finish as soon as its records are copied.</summary>
    public const string FastMoves = "firecloud.advanced.coordinator.tombstone-purge-delay = 300 ms";

    private const int CellSize = 4;

    /// <summary>Starts a cell's nodes, adds the cell to the cluster map and waits until all cells can reach it.</summary>
    public static async Task AddCellAsync(this InProcessCluster cluster, int cell)
    {
        foreach (var node in GetNodes(cell))
            cluster.StartCellNode(node);
        Member[] members = [.. GetNodes(cell).Select(node => cluster.Node(node).Address)];
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Add) { Members = members });
        foreach (var node in cluster.RunningNodes.ToArray())
        {
            await cluster.UntilAsync(node, status =>
                status.ScaleOut?.Cells.Any(c => c.Id == cell && c.Responsive.Count == CellSize) == true
                && status.ScaleOut.Cells.All(c => c.Responsive.Count > 0)
                && cluster.Node(node).Configuration.Placement.Map.FindCell(cell)?.Incarnation > 0
            );
        }
    }

    /// <summary>Starts or restarts a node as a member of its cell.</summary>
    public static void StartCellNode(this InProcessCluster cluster, int node)
    {
        var cell = node / CellSize;
        var members = string.Join(", ", GetNodes(cell).Select(member => $"\"{cluster.GetEndpoint(member)}\""));
        var directory = cluster.IsOnDisk ? $"firecloud.storage.data-dir = {Hocon.Quote(cluster.GetDataDirectory(node))}" : "";
        cluster.StartNode(
            node,
            $"firecloud {{ advanced.cell = {cell}, node = {node % CellSize}, members = [{members}], votes = [2, 1, 1, 1] }}\n"
                + directory
        );
    }

    /// <summary>Returns the newest cluster map that any running node has installed.</summary>
    public static ClusterMap GetMap(this InProcessCluster cluster) =>
        cluster
            .RunningNodes.Select(node => cluster.Node(node).Configuration.Placement.Map)
            .OrderBy(map => map.ClusterId == 0)
            .Aggregate((left, right) => left.Merge(right));

    /// <summary>Starts moving shards to another cell, without waiting for the move to finish.</summary>
    public static Task StartMoveAsync(this InProcessCluster cluster, ShardMove move) =>
        cluster.ExecuteAsync(move.Source, new CellRequest(CellCommand.Move) { Cell = move.Target, Shards = move.Shards });

    /// <summary>Waits until no running node knows of an unfinished move, and all of them have the same shard locations.</summary>
    public static async Task UntilMovesFinishedAsync(this InProcessCluster cluster)
    {
        foreach (var node in cluster.RunningNodes.ToArray())
        {
            await cluster.UntilAsync(node, _ =>
                cluster.Node(node).Configuration.Placement is { Map: var map } placement
                && (
                    cluster.GetMap().FindCell(placement.Cell)!.State == CellState.Removed
                    || (map.Shards.SequenceEqual(cluster.GetMap().Shards) && map.Shards.All(shard => shard.Source is null))
                )
            );
        }
    }

    /// <summary>Moves shards until the active cells have equal shares and the draining cells have none.</summary>
    public static async Task BalanceAsync(this InProcessCluster cluster)
    {
        await cluster.UntilMovesFinishedAsync();
        while (ShardBalance.Plan(cluster.GetMap(), _ => true) is [var move, ..])
        {
            await cluster.StartMoveAsync(move);
            await cluster.UntilMovesFinishedAsync();
        }
    }

    /// <summary>Executes a command at a running node of a cell, and waits until that node has installed the result.</summary>
    public static async Task ExecuteAsync(this InProcessCluster cluster, int cell, CellRequest command)
    {
        var node = GetNodes(cell).First(cluster.IsUp);
        if (command.Command == CellCommand.Add)
            await cluster.DeclareClusterIdAsync();
        // Retry, because the command is refused if it conflicts with a concurrent map update or arrives before an update that it
        // needs.
        if ((await RetryUntilDoneAsync(cluster, node, command)).Committed is { } committed)
            await cluster.UntilAsync(node, status => !committed.IsNewerThan(status.Epoch, status.Revision));
    }

    /// <summary>
    /// Sets <c>firecloud.cluster-id</c> on the members of cell 0, which is required before a cell can be added.
    /// </summary>
    public static async Task DeclareClusterIdAsync(this InProcessCluster cluster)
    {
        // As a side effect, executing this command makes the members send their next heartbeats early.
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.Enable));
        cluster.DeclareClusterId(cluster.Node(cluster.RunningNodes.First()).Configuration.Placement.Map.ClusterId);
    }

    /// <summary>
    /// Waits until every member of cell 0 has learned from heartbeats that all members have the cluster ID configured.
    /// </summary>
    public static async Task UntilClusterIdConfirmedAsync(this InProcessCluster cluster)
    {
        Member[] members = [.. Enumerable.Range(1, CellSize).Select(port => new Member("127.0.0.1", port))];
        foreach (var node in GetNodes(0))
            await RetryUntilDoneAsync(cluster, node, new CellRequest(CellCommand.Add) { Members = members, IsDryRun = true });
    }

    /// <summary>Returns the indexes of the nodes of a cell, starting with its master.</summary>
    public static int[] GetNodes(int cell) => [.. Enumerable.Range(cell * CellSize, CellSize)];

    private static async Task<AdminReply> RetryUntilDoneAsync(InProcessCluster cluster, int node, CellRequest command)
    {
        AdminReply? reply = null;
        var mayBeCommitted = false;
        await Polling.UntilAsync(TryExecuteAsync, () => reply!.Message);
        return reply!;

        async Task<bool> TryExecuteAsync()
        {
            reply = await cluster.Node(node).ExecuteCellCommandAsync(command, Polling.Timeout);
            // On a busy machine, the commit can time out and still succeed. The retries are then refused.
            mayBeCommitted |= reply.IsUnknown;
            return reply.Done || (mayBeCommitted && IsInstalled(command, cluster.Node(node).Configuration.Placement.Map));
        }
    }

    private static bool IsInstalled(CellRequest command, ClusterMap map) =>
        command.Command switch
        {
            CellCommand.Add => map.FindCell(command.Members[0]) is not null,
            CellCommand.Move => command.Shards.All(shard => map.Shards[shard].Cell == command.Cell),
            _ => false,
        };
}
