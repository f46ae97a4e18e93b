// Creates the cells of a simulation run and tracks their maps. Only the simulator has this global view. The nodes of each cell
// have consecutive endpoint indexes, with the spare nodes last.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

internal sealed class SimCells
{
    // The hash slots of single letters lie in four narrow ranges, which miss some shards.
    private static readonly Key[] CandidateKeys = [.. Enumerable.Range('a', 26).Select(c => new Key($"{(char)c}{(char)c}"))];

    private readonly Simulation _simulation;
    private readonly CellOptions _options;
    private readonly List<int> _cellOfNode = [];

    public SimCells(Simulation simulation, CellOptions options)
    {
        (_simulation, _options) = (simulation, options);
        Cell[] cells = [.. options.Votes.Select(CreateCell)];
        Map = ClusterMap.Create(SimReplica.ClusterId, 0, cells[0].Configuration);
        if (!options.AddsCells)
            Map = Map with { Cells = cells, Shards = [.. Map.Shards.Select((_, shard) => ChooseFirstLocation(shard))] };
        Groups = Array.ConvertAll(cells, cell => new SimGroup(
            simulation,
            cell.Configuration.WithPlacement(GetFirstPlacement(cell))
        ));
        Invariants = new MoveInvariants(simulation, Map);
        Outage = options.HasOutage ? new CellOutage(simulation, this) : null;
        Watcher = simulation.Options.HasWatcher ? new SimCellWatcher(simulation, Map) : null;
        Faults = new CellFaults(simulation, options);
        Operator = new CellOperator(simulation, this, options);
        Losses = new CellLosses(simulation, this, options);
    }

    public SimGroup[] Groups { get; }

    public MoveInvariants Invariants { get; }

    public CellOutage? Outage { get; }

    public CellFaults Faults { get; }

    public CellLosses Losses { get; }

    /// <summary>Gets the simulated watcher, or null if the run has none.</summary>
    public SimCellWatcher? Watcher { get; }

    public CellOperator Operator { get; }

    /// <summary>Gets the cluster map that results from merging all maps that any node has installed.</summary>
    public ClusterMap Map { get; private set; }

    /// <summary>Gets a value indicating whether every cell has the newest map, and no cell waits for its removal.</summary>
    public bool DoMapsAgree { get; private set; } = true;

    /// <summary>Gets a value indicating whether any replica of a commit log holds a commit.</summary>
    public bool HasLoggedCommits => Array.Exists(_simulation.Nodes, StoresLoggedCommit);

    /// <summary>Gets the epochs that have paused a commit log while it held commits.</summary>
    public HashSet<(int Cell, uint Epoch)> PausesWithCommits { get; } = [];

    /// <summary>
    /// Returns the cell to which a node belongs. For a client, chooses a cell to contact first, from those that exist for the
    /// whole run.
    /// </summary>
    public SimGroup GetGroup(int endpoint) =>
        endpoint < _cellOfNode.Count ? Groups[_cellOfNode[endpoint]]
        : _options.AddsCells ? Groups[0]
        : Groups[_simulation.Random.Next(Groups.Length - (_options.DrainsLastCell ? 1 : 0))];

    /// <summary>
    /// Chooses the keys that the run uses. Normally only the third key is in the pinned shard, which never moves, so that the
    /// other keys take part in shard moves.
    /// </summary>
    public Key[] ChooseKeys()
    {
        var (shards, pinned) = (Map.Shards.Count, ClusterMap.PinnedShard);
        if (_options.HasOutage)
            return [.. CandidateKeys.DistinctBy(key => key.Shard(shards)).OrderBy(key => Map.Locate(key).Cell)];
        Key[] keys = [.. CandidateKeys.Where(key => key.Shard(shards) != pinned).Take(_simulation.Options.Keys)];
        if (keys.Length > 2)
            keys[2] = Array.Find(CandidateKeys, key => key.Shard(shards) == pinned);
        return keys;
    }

    /// <summary>Updates the cluster map when a configuration is first installed, and stops the nodes of removed cells.</summary>
    public void OnInstalled(ConfigurationRecord record)
    {
        if (record.Configuration.Placement is not { Map.ClusterId: not 0 } placement)
            return;
        _simulation.Log?.Add(
            $"{_simulation.NowMs, 7} cell {placement.Cell} is {placement.Status} with the map {Format(placement.Map)}"
                + (placement.IsLogPaused ? "; log paused" : "")
        );
        if (placement.IsLogPaused && Array.Exists(Groups[placement.Cell].Nodes, StoresLoggedCommit))
            PausesWithCommits.Add((placement.Cell, record.Configuration.Epoch));
        Map = Map.Merge(placement.Map);
        Invariants.OnMapChanged(Map);
        Losses.OnMapChanged();
        Faults.OnInstalled(placement);
        // Ignore the incarnation of a removed cell, because the cell may have been removed before any other cell learned of its
        // start.
        var shared = Map with
        {
            Cells = [.. Map.Cells.Select(c => c.State == CellState.Removed ? c with { Incarnation = 0 } : c)],
        };
        DoMapsAgree = Map.LiveCells.All(cell =>
            cell.State == CellState.Active
            && Groups[cell.Id].Newest.Configuration.Placement is { IsSuspended: false } own
            && own.Map.Includes(shared)
        );
        foreach (var cell in Map.Cells)
        {
            if (cell.State == CellState.Removed && !Groups[cell.Id].IsRemoved)
                Stop(Groups[cell.Id]);
        }
    }

    /// <summary>Discards the changes to the cluster map that no surviving store contains.</summary>
    public void OnStateLost()
    {
        var maps = Groups.Select(group => group.Newest.Configuration.Placement.Map).Where(map => map.ClusterId != 0);
        (Map, DoMapsAgree) = (maps.Aggregate((left, right) => left.Merge(right)), false);
        Invariants.OnMapChanged(Map);
        Losses.OnMapChanged();
    }

    /// <summary>Describes an unfinished shard move, cell removal or shard erasure, or returns null if there is none.</summary>
    public string? FindUnfinishedWork()
    {
        if (!DoMapsAgree || Map.Cells.Count < Groups.Length || Map.Shards.Any(shard => shard.Source is not null))
            return "A change of the map has not finished in all cells.";
        if (Array.Exists(Groups, group => !group.IsRemoved && group.Newest.Configuration.Placement.IsLogPaused))
            return "A commit log is still paused.";
        foreach (var node in _simulation.Nodes)
        {
            if (
                !node.IsUp
                || !_simulation.Workload.Healthy[node.Id]
                || SimGroup.SlotOf(node.Group.Newest.Configuration, node.Id) < 0
            )
                continue;
            if (node.Configuration.Epoch != node.Group.Newest.Configuration.Epoch)
                return "A healthy member has not installed the newest epoch of its cell.";
            if (node.HasCompleteState && StoresAbsentShard(node))
                return "A healthy member has not erased an absent shard.";
        }
        // Wait for the watcher too, because the final operations overwrite the keys and would hide a missed change.
        return Watcher is { IsDone: false } ? "The watcher never caught up with the values of the keys." : null;
    }

    public static bool StoresLoggedCommit(SimNode node) =>
        node.IsUp && LogSlots.Keys.Any(slot => LogCodec.Decode(node.Store.Get(LogSlots.Shard, slot).Record.Value) is not []);

    private static bool StoresAbsentShard(SimNode node)
    {
        for (var shard = 0; shard < node.Configuration.Shards; shard++)
        {
            if (node.Configuration.Placement.Stores(shard))
                continue;
            for (var leaf = 0; leaf < MerkleTree.LeafCount; leaf++)
            {
                if (node.Store.GetLeafHash(shard, leaf) != 0)
                    return true;
            }
        }
        return false;
    }

    private static string Format(ClusterMap map) =>
        string.Join(", ", map.Cells.Select(cell => $"cell {cell.Id} {cell.State}"))
        + string.Concat(map.Shards.Select((at, shard) => $"; shard {shard}: {at.Source?.Cell}->{at.Cell} in epoch {at.Epoch}"));

    // The nodes stop in a later event, because the node that reports the removal may be one of them.
    private void Stop(SimGroup group)
    {
        group.IsRemoved = true;
        _simulation.Schedule(0, new SimEvent(EventKind.CellStep, 0, 0, () => Array.ForEach(group.Nodes, _simulation.Remove), -1));
    }

    private Cell CreateCell(int[] votes, int id)
    {
        Member[] members = [.. Enumerable.Range(_cellOfNode.Count, votes.Length).Select(SimGroup.CreateMember)];
        _cellOfNode.AddRange(Enumerable.Repeat(id, votes.Length + _options.Spares));
        var epoch = 1 + (uint)_simulation.Random.Next(_options.AddsCells && id > 0 ? 1 : _options.MaxFirstEpoch);
        return new Cell(id, CellState.Active, new Configuration(members, new Votes(votes), _simulation.Options.Shards, epoch));
    }

    private ShardLocation ChooseFirstLocation(int shard) =>
        _options.HasOutage && shard % _options.Votes.Length is > 0 and var cell
            ? new ShardLocation(cell, Configuration.FirstEpoch)
        : _options.StartsSpread && shard != ClusterMap.PinnedShard
            ? new ShardLocation(_simulation.Random.Next(_options.Votes.Length), Configuration.FirstEpoch)
        : ShardLocation.Initial;

    private Placement? GetFirstPlacement(Cell cell) =>
        !_options.AddsCells ? new Placement(cell.Id, Map)
        : cell.Id == 0 ? null
        : Placement.CreateEmpty(cell.Id, cell.Configuration);
}
