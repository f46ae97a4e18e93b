namespace Firecloud.Protocol.Model;

/// <summary>Specifies what a cell does with a shard.</summary>
internal enum ShardRole : byte
{
    /// <summary>The cell serves the shard and has all of its records.</summary>
    Serving,

    /// <summary>
    /// The shard is moving to this cell. The cell already serves it, and fetches missing records from the source cell.
    /// </summary>
    Importing,

    /// <summary>
    /// The shard is moving away. The cell no longer serves it, but keeps the records until the target cell has copied them.
    /// </summary>
    Exporting,

    /// <summary>The cell neither serves the shard nor needs its records.</summary>
    Absent,
}

/// <summary>Specifies whether a cell can rely on its map. See "Losing state" in docs/internals/cells.md.</summary>
internal enum PlacementStatus : byte
{
    /// <summary>
    /// The cell's copy of the cluster map is reliable, so the cell serves the shards that the map assigns to it.
    /// </summary>
    Active = 1,

    /// <summary>
    /// The cell has started with empty stores. If the cluster map assigns shards to the cell, their data is lost, and the cell
    /// waits for an operator.
    /// </summary>
    Empty = 2,

    /// <summary>An operator has accepted a loss of state, and the cell is merging the maps of all other cells.</summary>
    Merging = 3,

    /// <summary>The cell has skipped to a new epoch, and waits until all other cells have stored that epoch.</summary>
    Announcing = 4,

    /// <summary>
    /// The cell has started with stale stores and waits for an operator. Unlike in <see cref="Empty"/>, a restore is refused,
    /// because it would not remove the stale records.
    /// </summary>
    Outdated = 5,
}

/// <summary>A cell's number and its copy of the cluster map, which together determine its role for each shard.</summary>
/// <param name="Cell">The number of the cell.</param>
/// <param name="Map">The cell's copy of the map. The entries of the shards that the cell stores are authoritative.</param>
/// <remarks>The roles change only together with the epoch. See docs/internals/cells.md.</remarks>
internal sealed record Placement(int Cell, ClusterMap Map)
{
    /// <summary>Gets the status, which changes only together with the epoch.</summary>
    public PlacementStatus Status { get; init; } = PlacementStatus.Active;

    /// <summary>Gets a value indicating whether the cell stays suspended until its shards have been restored.</summary>
    public bool AwaitsRestore { get; init; }

    /// <summary>Gets a value indicating whether the cell neither serves nor moves shards.</summary>
    public bool IsSuspended => Status != PlacementStatus.Active || AwaitsRestore;

    /// <summary>Gets a value indicating whether the cell has started with empty or stale stores.</summary>
    public bool IsEmptyOrOutdated => Status is PlacementStatus.Empty or PlacementStatus.Outdated;

    /// <summary>
    /// Gets a value indicating whether the cluster map assigns shards to the cell although its stores are empty or stale.
    /// </summary>
    public bool HasLostState => IsEmptyOrOutdated && Map.HasData(Cell);

    /// <summary>Gets the cells other than this one that have not been removed.</summary>
    public IEnumerable<Cell> OtherCells => Map.LiveCells.Where(cell => cell.Id != Cell);

    /// <summary>Gets a value indicating whether this is cell 0 and its map lists no other cell.</summary>
    public bool IsOnlyKnownCell => Cell == 0 && !OtherCells.Any();

    /// <inheritdoc cref="Model.Cell.Incarnation"/>
    public uint Incarnation => Map.FindCell(Cell)!.Incarnation;

    /// <summary>Gets the reason why the cell is suspended, with the remedy, or null if it is not suspended.</summary>
    public string? SuspensionReason =>
        this switch
        {
            { IsSuspended: false } => null,
            { HasLostState: true, Status: PlacementStatus.Outdated } => $"Cell {Cell} has started with outdated stores. "
                + "Restart its members with their current data directories, or with empty ones for a restore. "
                + $"To serve the outdated data, including keys that were deleted since, run 'firecloud cell accept-loss {Cell}'.",
            { HasLostState: true, IsOnlyKnownCell: true } => "Cell 0 has lost its data. If the cluster has other cells, or "
                + "members that firecloud.members omits, start them. Otherwise, restore the cluster with 'firecloud restore "
                + "FILE', or continue without the data with 'firecloud cell accept-loss 0 --only-cell'.",
            { HasLostState: true } => $"Cell {Cell} has lost its data. Restore it with 'firecloud restore --cell {Cell} FILE', "
                + $"or continue without it with 'firecloud cell accept-loss {Cell}'.",
            { Status: PlacementStatus.Active, IsOnlyKnownCell: true } =>
                "The cluster is being restored. If the restore was interrupted, repeat 'firecloud restore FILE'.",
            { Status: PlacementStatus.Active } => $"Cell {Cell} is being restored. If the restore was interrupted, "
                + $"repeat 'firecloud restore --cell {Cell} FILE'.",
            { IsOnlyKnownCell: true } => "Cell 0 has lost state and waits for the map of another cell. Start the other "
                + "cells. If the cluster has members that firecloud.members omits, list them there and restart this node with an "
                + "empty data directory. If it has no other cells or members, run 'firecloud cell accept-loss 0 --only-cell'.",
            _ =>
                $"Cell {Cell} waits for the maps of all other cells. Run 'firecloud cell list', and start any cell that is down.",
        };

    /// <summary>Gets a value indicating whether the cell must copy the records of an outgoing shard to another cell.</summary>
    public bool IsExporting => HasOtherCells && Map.Shards.Any(shard => shard.Source?.Cell == Cell);

    /// <summary>Gets a value indicating whether the cluster may ever have had another cell. If not, no shard has moved.</summary>
    public bool HasOtherCells => Cell != 0 || Map.Cells.Count > 1 || IsSuspended;

    /// <summary>Gets a value indicating whether the commit log takes no commits, so that shards can be sealed.</summary>
    public bool IsLogPaused { get; init; }

    /// <summary>
    /// Creates the initial placement for a cell that starts with empty stores. Cell 0 does not use this placement.
    /// </summary>
    public static Placement CreateEmpty(int cell, Configuration configuration) =>
        new(cell, ClusterMap.Create(0, cell, configuration)) { Status = PlacementStatus.Empty };

    /// <summary>Returns true if a map shows that this cell has continued without the stores that hold this placement.</summary>
    public bool IsSupersededBy(ClusterMap map) =>
        Status == PlacementStatus.Active && map.FindCell(Cell)?.Incarnation > Incarnation;

    public ShardRole GetRole(int shard) =>
        Map.Shards[shard] switch
        {
            var location when location.Cell == Cell => location.Source is null ? ShardRole.Serving : ShardRole.Importing,
            var location when location.Source?.Cell == Cell => ShardRole.Exporting,
            _ => ShardRole.Absent,
        };

    /// <summary>Returns true if the cell executes requests for a key of the given shard.</summary>
    public bool Serves(Key key, int shard) => (Map.Shards[shard].Cell == Cell && !IsSuspended) || IsLocal(key);

    /// <summary>Returns true if every cell has its own record of a key.</summary>
    public static bool IsLocal(Key key) => key == ConfigurationRecord.Key || LogSlots.Contains(key);

    /// <summary>
    /// Returns true if the holder of the commit log takes a shard. A cell that cannot rely on its map postpones the replay.
    /// </summary>
    public bool Opens(int shard) =>
        shard == ClusterMap.PinnedShard || (Map.Shards[shard].Cell == Cell && Status == PlacementStatus.Active);

    /// <summary>Returns true if new commits to a shard may use the commit log.</summary>
    public bool LogsCommits(int shard) => !IsLogPaused && !IsSuspended && GetRole(shard) == ShardRole.Serving;

    /// <summary>
    /// Returns true if a write in the commit log still applies. After a loss of state, a log slot can predate a move of the key.
    /// </summary>
    public bool Replays(Key key, Record logged)
    {
        var shard = key.Shard(Map.Shards.Count);
        return GetRole(shard) == ShardRole.Serving && logged.Version.Ballot.Epoch >= GetArrivalEpoch(shard);
    }

    /// <summary>
    /// Returns true if a backup may be restored into a shard. This is the case if the cell has lost the shard, or is importing it
    /// from a cell that may have lost it.
    /// </summary>
    public bool AcceptsRestore(int shard) =>
        Status == PlacementStatus.Active
        && Map.Shards[shard].Cell == Cell
        && (AwaitsRestore || Map.Shards[shard].Source is not null);

    /// <summary>Returns true if the cell's replicas must keep the records of a shard.</summary>
    public bool Stores(int shard) => GetRole(shard) != ShardRole.Absent || shard == ClusterMap.PinnedShard;

    /// <summary>
    /// Returns the epoch in which the shard was last moved to this cell, or 0 if the shard has never been moved here or is not
    /// stored here. Records and ballots of lower epochs date from before that move.
    /// </summary>
    public uint GetArrivalEpoch(int shard) =>
        GetRole(shard) switch
        {
            ShardRole.Absent => 0,
            ShardRole.Exporting => Map.Shards[shard].Source!.Epoch,
            _ => Map.Shards[shard].Epoch,
        };

    /// <summary>
    /// Returns true if both placements give the cell the same status and the same role for every shard, and agree on the epoch in
    /// which each of the cell's shards last moved.
    /// </summary>
    public bool HasSameRoles(Placement other) =>
        (Status, AwaitsRestore, IsLogPaused) == (other.Status, other.AwaitsRestore, other.IsLogPaused)
        && Enumerable
            .Range(0, Map.Shards.Count)
            .All(shard =>
                GetRole(shard) == other.GetRole(shard)
                && (GetRole(shard) == ShardRole.Absent || Map.Shards[shard].Epoch == other.Map.Shards[shard].Epoch)
            );

    /// <summary>Returns a placement whose map lists the members and votes of the given configuration for this cell.</summary>
    public Placement WithMembersOf(Configuration configuration)
    {
        // If the cell's stores are empty or stale, keep the members that the map lists, because they may still return with the
        // data.
        if (IsEmptyOrOutdated)
            return this;
        // Also update the entry if its epoch has fallen far behind. After losing its state, the cell uses that epoch to choose a
        // new one that is above all versions that it has assigned.
        var own = Map.FindCell(Cell)!;
        var isUnchanged =
            configuration.Epoch < own.Configuration.Epoch + (Epochs.ForcedRecoveryJump / 2)
            && own.Configuration.Members.SequenceEqual(configuration.Members)
            && own.Configuration.Votes.HasSameVotes(configuration.Votes);
        return isUnchanged ? this : this with { Map = Map.With(own with { Configuration = configuration.WithPlacement(null) }) };
    }
}
