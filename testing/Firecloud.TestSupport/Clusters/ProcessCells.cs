using System.Diagnostics;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Processes;

namespace Firecloud.TestSupport.Clusters;

/// <summary>
/// A cluster of several cells in which every node is a separate process. The initial cell N consists of the nodes 4N to 4N + 3,
/// and the remaining nodes are spares. Every wait throws a <see cref="TimeoutException"/> after 90 seconds.
/// </summary>
internal sealed class ProcessCells : IAsyncDisposable
{
    /// <summary>The number of members of a cell.</summary>
    public const int CellSize = 4;

    private static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(90) * Polling.TimeFactor;
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan CommandTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan StepPollInterval = TimeSpan.FromMilliseconds(40);

    private readonly FirecloudClientOptions _clientOptions;
    private readonly int _cells;
    private FirecloudClient? _client;

    /// <summary>Writes the configuration files, but does not start the nodes.</summary>
    /// <param name="options">The options of the nodes, which must list their addresses.</param>
    /// <param name="cells">The number of cells whose members are configured with <c>firecloud.advanced.cell</c>.</param>
    public ProcessCells(ProcessClusterOptions options, int cells)
    {
        var addresses = options.Addresses!;
        _cells = cells;
        _clientOptions = new FirecloudClientOptions { Secret = options.ClientSecret, ConnectTimeout = MaxWait };
        Seeds = [.. addresses.Take(CellSize)];
        Nodes = ProcessCluster.Create(options with { GetMembership = GetMembership });

        string GetMembership(int node) =>
            node / CellSize is var cell && cell < cells
                ? $"advanced.cell = {cell}\n  "
                    + ProcessCluster.FormatMembership(
                        node % CellSize,
                        TestCells.GetNodes(cell).Select(member => addresses[member]),
                        CellChange.NewCellVotes
                    )
                : $"join.address = \"{addresses[node]}\"\n  join.seeds = [{string.Join(", ", Seeds.Select(s => $"\"{s}\""))}]";
    }

    /// <summary>
    /// Gets the node processes. The returned cluster's own <see cref="ProcessCluster.Client"/> is not connected.
    /// </summary>
    public ProcessCluster Nodes { get; }

    /// <summary>Gets the addresses (host:port) of the initial members of cell 0.</summary>
    public string[] Seeds { get; }

    /// <summary>Gets a client of the cluster, which is available after <see cref="StartAsync"/>.</summary>
    public FirecloudClient Client => _client ?? throw new InvalidOperationException($"Call {nameof(StartAsync)} first.");

    /// <summary>Gets a token that cancels all waits.</summary>
    public CancellationToken Stop { get; init; }

    /// <summary>
    /// Starts all nodes and waits until the members of every initial cell can vote. The cells other than cell 0 are not added to
    /// the cluster yet.
    /// </summary>
    public Task StartAsync()
    {
        for (var node = 0; node < Nodes.Count; node++)
            Nodes.Start(node);
        return ConnectAsync();
    }

    /// <summary>
    /// Connects the client and waits until the members of every initial cell can vote. The nodes must already be running.
    /// </summary>
    public async Task ConnectAsync()
    {
        _client = FirecloudClient.Create(Seeds, _clientOptions);
        for (var node = 0; node < _cells * CellSize; node++)
            await UntilAsync(node, "sees all members vote", IsCellComplete);
    }

    /// <summary>Pauses the balancer and adds the other initial cells to the cluster. They receive no shards.</summary>
    public async Task AddCellsAsync()
    {
        await ExecuteAsync(0, new CellRequest(CellCommand.SetBalancer) { Mode = BalancerMode.Paused });
        await DeclareClusterIdAsync();
        for (var cell = 1; cell < _cells; cell++)
            await ExecuteAsync(0, new CellRequest(CellCommand.Add) { Members = [.. TestCells.GetNodes(cell).Select(GetMember)] });
        await UntilHealthyAsync();
    }

    /// <summary>
    /// Adds <c>firecloud.cluster-id</c> to every node's configuration file, and waits until the cluster is ready to add cells.
    /// </summary>
    public async Task DeclareClusterIdAsync()
    {
        var status = await UntilAsync(0, "has joined the cluster", s => s.Cluster is not null);
        for (var node = 0; node < Nodes.Count; node++)
            await File.AppendAllTextAsync(Nodes.ConfigFile(node), $"\nfirecloud.cluster-id = \"{status.Cluster}\"\n", Stop);
        var addition = new CellRequest(CellCommand.Add)
        {
            Members = [.. Enumerable.Range(1, CellSize).Select(port => new Member("unused", port))],
            IsDryRun = true,
        };
        await UntilAsync(
            () => "The members of cell 0 did not reload firecloud.cluster-id.",
            async () => (await Client.Nodes.ExecuteCommandAsync(Seeds[0], addition, CommandTimeout, Stop)).Done
        );
    }

    /// <summary>Returns the index of the node with the given address (host:port).</summary>
    public int IndexOf(string address) => Array.IndexOf(Nodes.Addresses, address);

    /// <summary>Returns the node indexes of a cell's members, in member list order.</summary>
    public int[] GetMembers(Cell cell) => [.. cell.Members.Select(member => IndexOf(member.ToString()))];

    /// <summary>
    /// Executes a command at a node. A refused command is retried, because it may have raced with a cluster map update.
    /// </summary>
    public async Task ExecuteAsync(int node, CellRequest command)
    {
        AdminReply? reply = null;
        await UntilAsync(
            () => $"Node {node} did not accept the command {command.Command}: {reply?.Message}",
            async () =>
                (reply = await Client.Nodes.ExecuteCommandAsync(Nodes.Addresses[node], command, CommandTimeout, Stop)).Done
        );
        await UntilAsync(
            node,
            "installs the command",
            status => !reply!.Committed!.IsNewerThan(status.Epoch, status.Revision),
            StepPollInterval
        );
    }

    /// <summary>
    /// Starts moving shards out of one of the initial cells, without waiting for the move to finish. That cell's master node must
    /// be running.
    /// </summary>
    public Task StartMoveAsync(ShardMove move) =>
        ExecuteAsync(move.Source * CellSize, new CellRequest(CellCommand.Move) { Cell = move.Target, Shards = move.Shards });

    /// <summary>
    /// Waits until the source cell of a shard move reports the given copy progress, or has finished handing over the shards.
    /// </summary>
    /// <param name="master">The node index of the source cell's master.</param>
    /// <param name="remainingShards">
    /// The number of shards that the cell keeps, which is used to ignore a status from before the move.
    /// </param>
    /// <param name="fraction">The copy progress to wait for, from 0 to 1.</param>
    /// <param name="pollInterval">The time between two requests, or null for 40 ms.</param>
    /// <returns>The copy progress, or null if the cell has finished handing over the shards.</returns>
    public async Task<double?> UntilCopiedAsync(int master, int remainingShards, double fraction, TimeSpan? pollInterval = null)
    {
        var status = await UntilAsync(
            master,
            "copies its shards",
            s => IsReleased(s.ScaleOut!) || (s.ScaleOut!.ExportProgress ?? 0) >= fraction,
            pollInterval ?? StepPollInterval
        );
        return IsReleased(status.ScaleOut!) ? null : status.ScaleOut!.ExportProgress ?? 0;

        bool IsReleased(ScaleOutStatus status) =>
            status.Cells.Any(cell => cell.Id == status.Cell && cell.Exporting == 0 && cell.Shards <= remainingShards);
    }

    /// <summary>Waits until the running members agree on a cluster map that meets a condition, and returns that map.</summary>
    /// <param name="description">The text that describes the condition in the timeout message, after "a map in which".</param>
    /// <param name="condition">The condition.</param>
    public async Task<ClusterMap> UntilMapAsync(string description, Func<ClusterMap, bool> condition)
    {
        ClusterMap? map = null;
        await UntilAsync(
            () => $"The members did not agree on a map in which {description}. The newest map is: {Describe(map)}",
            async () =>
            {
                var first = Nodes.RunningNodes.First();
                if ((map = await TryGetMapAsync(first)) is not { ClusterId: not 0 } || !condition(map))
                    return false;
                var members = map.LiveCells.SelectMany(GetMembers).Intersect(Nodes.RunningNodes);
                var others = await Task.WhenAll(members.Select(TryGetMapAsync));
                return others.All(other => other is not null && other.Includes(map) && map.Includes(other));
            }
        );
        return map!;
    }

    /// <summary>
    /// Waits until the running members report that all shard moves have finished, and returns their cluster map.
    /// </summary>
    public Task<ClusterMap> UntilMovesFinishedAsync() =>
        UntilMapAsync("all moves are finished", map => map.Shards.All(shard => shard.Source is null));

    /// <summary>
    /// Waits until the running members know that a cell has finished its move and has at most the given number of shards.
    /// </summary>
    public Task UntilExportedAsync(int cell, int remainingShards) =>
        UntilMapAsync($"cell {cell} has finished its move", map =>
            map.GetShards(cell).Count() <= remainingShards && !map.IsMoving(cell)
        );

    /// <summary>Waits until every member can vote and can reach the members of all cells.</summary>
    public async Task UntilHealthyAsync()
    {
        foreach (var node in (await UntilMapAsync("cell 0 exists", _ => true)).LiveCells.SelectMany(GetMembers))
        {
            await UntilAsync(node, "reaches all members of all cells", status =>
                IsCellComplete(status) && status.ScaleOut?.Cells.All(cell => cell.Responsive.Count == cell.Members.Count) == true
            );
        }
    }

    /// <summary>Waits until node 0 reports an active shard balancer and at least <paramref name="count"/> spare nodes.</summary>
    public async Task<ControlPlaneStatus> UntilSparesAsync(int count)
    {
        var status = await UntilAsync(0, $"knows of a balancer and of {count} spares", s =>
            s.ScaleOut?.ControlPlane is { BalancerNode: not null } control
            && control.Nodes.All(node => node.Reachable)
            && control.Nodes.Count(node => node.Spare) >= count
        );
        return status.ScaleOut!.ControlPlane!;
    }

    /// <summary>Returns the cluster map of a node, or null if the node does not respond.</summary>
    public async Task<ClusterMap?> TryGetMapAsync(int node)
    {
        var request = Client.Nodes.RequestAsync(
            Nodes.Addresses[node],
            ActorNames.Master,
            new ConfigurationRequest(),
            RequestTimeout,
            Stop
        );
        return await request.AsResult() is Done<object> { Value: ConfigurationReply reply } ? reply.Placement?.Map : null;
    }

    /// <summary>Waits until the status of a node meets a condition, and returns that status.</summary>
    /// <param name="node">The index of the node.</param>
    /// <param name="description">The text that describes the condition in the timeout message, after "in which it".</param>
    /// <param name="condition">The condition.</param>
    /// <param name="pollInterval">The time between two requests, or null for 200 ms.</param>
    /// <exception cref="SetupException">The node has exited.</exception>
    public async Task<NodeStatus> UntilAsync(
        int node,
        string description,
        Func<NodeStatus, bool> condition,
        TimeSpan? pollInterval = null
    )
    {
        NodeStatus? status = null;
        await UntilAsync(
            () =>
                $"Node {node} did not reach a state in which it {description}: "
                + (status is null ? "no response" : System.Text.Encoding.UTF8.GetString(status.ToJsonLine())),
            async () =>
            {
                if (!Nodes.Node(node).IsRunning)
                    throw new SetupException($"Node {node} has exited:\n{Nodes.Node(node).LogTail}");
                status = (await Client.StatusAsync(Nodes.Addresses[node], RequestTimeout).AsResult() as Done<NodeStatus>)?.Value;
                return status is not null && condition(status);
            },
            pollInterval
        );
        return status!;
    }

    /// <summary>Polls a condition until it is true.</summary>
    /// <param name="describeFailure">A function that returns the message of the exception after a timeout.</param>
    /// <param name="condition">The condition.</param>
    /// <param name="pollInterval">The time between two checks, or null for 200 ms.</param>
    public async Task UntilAsync(Func<string> describeFailure, Func<Task<bool>> condition, TimeSpan? pollInterval = null)
    {
        for (var clock = Stopwatch.StartNew(); !await condition(); await Task.Delay(pollInterval ?? PollInterval, Stop))
        {
            if (clock.Elapsed > MaxWait)
                throw new TimeoutException(describeFailure());
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (_client is not null)
            await _client.DisposeAsync();
        await Nodes.DisposeAsync();
    }

    private static bool IsCellComplete(NodeStatus status) => Settling.AllVote(status);

    private static string Describe(ClusterMap? map) =>
        string.Join(
            "; ",
            map?.Cells.Select(cell =>
                $"cell {cell.Id} ({cell.State}, {string.Join(' ', cell.Members)}) has {map.GetShards(cell.Id).Count()} shards"
                + (map.IsMoving(cell.Id) ? " and takes part in a move" : "")
            )
                ?? ["none"]
        );

    private Member GetMember(int node) =>
        Nodes.Addresses[node].Split(':') is [var host, var port]
            ? new Member(host, int.Parse(port, CultureInfo.InvariantCulture))
            : throw new UnreachableException();
}
