// The cluster map records which cell serves each shard (see docs/internals/cells.md). Every cell stores a copy in its
// configuration record. Only one cell at a time may change each entry, and every change makes the entry newer, so copies can be
// merged in any order.
namespace Firecloud.Protocol.Model;

/// <summary>Specifies the lifecycle stage of a cell. A cell only advances to later stages.</summary>
internal enum CellState : byte
{
    /// <summary>The cell may receive shards.</summary>
    Active = 1,

    /// <summary>The cell receives no further shards, and is removed when its last shard has moved away.</summary>
    Draining = 2,

    /// <summary>The cell no longer exists. Its number is never used again.</summary>
    Removed = 3,
}

/// <summary>Specifies whether the balancer executes its plans.</summary>
internal enum BalancerMode : byte
{
    /// <summary>The balancer replaces failed members and moves shards.</summary>
    Running = 1,

    /// <summary>The balancer only reports what it would do.</summary>
    DryRun = 2,

    /// <summary>The balancer does nothing. Moves and membership changes that have started still finish.</summary>
    Paused = 3,
}

/// <summary>A replica group that serves a subset of the shards.</summary>
/// <param name="Id">The number of the cell. The first cell of a cluster has the number 0.</param>
/// <param name="State">The cell's lifecycle stage.</param>
/// <param name="Configuration">The members and votes. The epoch may be older than the cell's current epoch.</param>
internal sealed record Cell(int Id, CellState State, Configuration Configuration)
{
    /// <summary>
    /// Gets the epoch in which the cell last resumed after losing state. The value is 1 if the cell has never lost state, and 0
    /// until it has started.
    /// </summary>
    public uint Incarnation { get; init; } = 1;

    /// <summary>Gets the members without the vacant slots.</summary>
    public IEnumerable<Member> Members => Configuration.Members.Where(member => member != Member.Vacant);

    /// <summary>Returns true if the cell has resumed from a loss of state after the given epoch.</summary>
    public bool HasLostStateSince(uint epoch) => Incarnation > epoch;
}

/// <summary>The cell that serves a shard.</summary>
/// <param name="Cell">The number of the cell.</param>
/// <param name="Epoch">
/// The epoch in which the previous cell sealed (stopped serving) the shard, or 0 if the shard has never moved. All versions that
/// earlier cells assigned have a lower epoch, and all versions that <paramref name="Cell"/> assigns have at least this epoch.
/// </param>
/// <param name="Source">The previous location while the records are still being copied from it, otherwise null.</param>
internal sealed record ShardLocation(int Cell, uint Epoch, ShardLocation? Source = null)
{
    /// <summary>The location of a shard that has never moved.</summary>
    public static readonly ShardLocation Initial = new(0, 0);

    /// <summary>
    /// Gets the epoch in which the cell reclaimed the shard after losing state, or 0. Reclaiming cancels any move of the shard
    /// that the cell started before the loss and that no other cell learned of.
    /// </summary>
    public uint ReclaimEpoch { get; init; }

    /// <summary>Gets the epoch in which the shard was last moved, or reclaimed after a loss of state.</summary>
    public uint LastEpoch => Math.Max(Epoch, ReclaimEpoch);

    /// <summary>
    /// Returns true if this shard location supersedes the other, because the shard has since been moved or reclaimed, or the same
    /// move has progressed further.
    /// </summary>
    public bool IsNewerThan(ShardLocation other) =>
        LastEpoch > other.LastEpoch || (LastEpoch == other.LastEpoch && Source is null && other.Source is not null);
}

/// <summary>An immutable copy of the cluster's cells and of the locations of its shards.</summary>
/// <param name="ClusterId">The cluster ID of cell 0, or 0 in the default map and in the first map of a new cell.</param>
/// <param name="Cells">The cells in ascending order of their numbers, including the removed cells.</param>
/// <param name="Shards">The location of each shard.</param>
internal sealed record ClusterMap(ulong ClusterId, IReadOnlyList<Cell> Cells, IReadOnlyList<ShardLocation> Shards)
{
    /// <summary>Gets the balancer mode and its revision number, which cell 0 increments whenever it changes the mode.</summary>
    public (uint Revision, BalancerMode Mode) Balancer { get; init; } = (0, BalancerMode.Running);

    /// <summary>
    /// Gets a value indicating whether the map describes the whole cluster. A new cell starts with a partial map, which lacks
    /// cell 0.
    /// </summary>
    public bool IsComplete => FindCell(0) is not null;

    /// <summary>Gets the cells that have not been removed.</summary>
    public IEnumerable<Cell> LiveCells => Cells.Where(cell => cell.State != CellState.Removed);

    /// <summary>Gets a value indicating whether <see cref="LiveCells"/> has more than one cell, without allocating.</summary>
    public bool HasSeveralLiveCells
    {
        get
        {
            var count = 0;
            for (var i = 0; i < Cells.Count && count < 2; i++)
                count += Cells[i].State == CellState.Removed ? 0 : 1;
            return count > 1;
        }
    }

    /// <summary>
    /// The shard in which every cell stores its own configuration and commit log. Its other keys always remain in cell 0.
    /// </summary>
    public const int PinnedShard = LogSlots.Shard;

    /// <summary>Returns true if a cell serves a key whose shard is not moving.</summary>
    public bool IsSettledIn(int cell, Key key) => Locate(key) is { Source: null } location && location.Cell == cell;

    /// <summary>Creates a map in which no shard has moved.</summary>
    public static ClusterMap Create(ulong clusterId, int cell, Configuration configuration) =>
        new(
            clusterId,
            [new Cell(cell, CellState.Active, configuration.WithPlacement(null)) { Incarnation = cell == 0 ? 1u : 0 }],
            [.. Enumerable.Repeat(ShardLocation.Initial, configuration.Shards)]
        );

    /// <summary>Returns the cell with the given number, or null if the map does not contain it.</summary>
    public Cell? FindCell(int id) =>
        (uint)id < Cells.Count && Cells[id].Id == id ? Cells[id] : Cells.FirstOrDefault(cell => cell.Id == id);

    /// <summary>Returns the cell that has a member at the given address, or null if there is none.</summary>
    public Cell? FindCell(Member address) => LiveCells.LastOrDefault(cell => cell.Members.Any(address.HasSameAddress));

    /// <summary>Returns the location of a key's shard.</summary>
    public ShardLocation Locate(Key key) => Shards[key.Shard(Shards.Count)];

    /// <summary>Returns the shards that a cell serves, including those that it is still importing.</summary>
    public IEnumerable<int> GetShards(int cell) => Enumerable.Range(0, Shards.Count).Where(shard => Shards[shard].Cell == cell);

    /// <summary>Returns true if a cell is the source or the target of an unfinished move.</summary>
    public bool IsMoving(int cell) =>
        Shards.Any(shard => shard.Source is { } source && (source.Cell == cell || shard.Cell == cell));

    /// <summary>Returns true if a cell serves a shard or stores the records of an unfinished move.</summary>
    public bool HasData(int cell) => Shards.Any(shard => shard.Cell == cell || shard.Source?.Cell == cell);

    /// <summary>Returns a copy that contains the given cell instead of any cell with the same number.</summary>
    public ClusterMap With(Cell cell) =>
        this with
        {
            Cells = [.. Cells.Where(c => c.Id != cell.Id).Append(cell).OrderBy(c => c.Id)],
        };

    /// <summary>Returns a copy in which the given shards have moved to another cell but have not been copied yet.</summary>
    /// <param name="shards">The shards, none of which may be part of an unfinished move.</param>
    /// <param name="target">The number of the cell that receives the shards.</param>
    /// <param name="epoch">The epoch in which the source cell stops serving the shards.</param>
    public ClusterMap Seal(IEnumerable<int> shards, int target, uint epoch)
    {
        ShardLocation[] next = [.. Shards];
        foreach (var shard in shards)
            next[shard] = new ShardLocation(target, epoch, Shards[shard] with { ReclaimEpoch = 0 });
        return this with { Shards = next };
    }

    /// <summary>Returns a copy in which all moves from the given cell are finished.</summary>
    public ClusterMap Release(int source) =>
        this with
        {
            Shards = [.. Shards.Select(shard => shard.Source?.Cell == source ? shard with { Source = null } : shard)],
        };

    /// <summary>
    /// Returns a copy in which a cell reasserts ownership of its shards after losing state. The pinned shard and any shards that
    /// are still being imported are left unchanged.
    /// </summary>
    public ClusterMap Reclaim(int cell, uint epoch) =>
        this with
        {
            Shards =
            [
                .. Shards.Select(
                    (at, shard) =>
                        at.Cell == cell && at.Source is null && shard != PinnedShard ? at with { ReclaimEpoch = epoch } : at
                ),
            ],
        };

    /// <summary>Returns true if another map describes the same cluster, so that the two maps can be merged.</summary>
    public bool IsOfSameCluster(ClusterMap other) => ClusterId == other.ClusterId && Shards.Count == other.Shards.Count;

    /// <summary>Returns true if another map of the same cluster contains nothing that is newer than this map.</summary>
    public bool Includes(ClusterMap other) => ReferenceEquals(Merge(other), this);

    /// <summary>Combines the newest entries of two maps. Returns this instance if the other map has no newer entry.</summary>
    public ClusterMap Merge(ClusterMap other)
    {
        var merged = other.Balancer.Revision > Balancer.Revision ? this with { Balancer = other.Balancer } : this;
        foreach (var cell in other.Cells)
        {
            var own = FindCell(cell.Id);
            var newest = own is null ? cell : MergeCell(own, cell);
            if (!ReferenceEquals(newest, own))
                merged = merged.With(newest);
        }
        ShardLocation[]? shards = null;
        for (var shard = 0; shard < Math.Min(Shards.Count, other.Shards.Count); shard++)
        {
            if (other.Shards[shard].IsNewerThan(Shards[shard]))
                (shards ??= [.. Shards])[shard] = other.Shards[shard];
        }
        return shards is null ? merged : merged with { Shards = shards };
    }

    // Cell 0 changes the state of a cell, whereas the cell itself changes its members, so the two parts are merged separately.
    private static Cell MergeCell(Cell own, Cell other)
    {
        if (other.State > own.State)
            own = own with { State = other.State };
        if (other.Incarnation > own.Incarnation)
            own = own with { Incarnation = other.Incarnation };
        return other.Configuration.Epoch > own.Configuration.Epoch ? own with { Configuration = other.Configuration } : own;
    }
}
