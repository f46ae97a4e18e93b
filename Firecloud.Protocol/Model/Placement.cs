namespace Firecloud.Protocol.Model;

/// <summary>Specifies what a cell does with a shard.</summary>
internal enum ShardRole : byte
{
    /// <summary>The cell serves the shard and has all of its records.</summary>
    Serving,

    /// <summary>The cell serves the shard, but must pull a missing record from the previous cell.</summary>
    Importing,

    /// <summary>The cell has sealed the shard. It keeps the records until the next cell has copied them.</summary>
    Exporting,

    /// <summary>The cell neither serves the shard nor needs its records.</summary>
    Absent,
}

/// <summary>A cell's number and its copy of the cluster map, which together determine its role for each shard.</summary>
/// <param name="Cell">The number of the cell.</param>
/// <param name="Map">The cell's copy of the map. The entries of the shards that the cell stores are authoritative.</param>
/// <remarks>The roles change only together with the epoch. See docs/internals/cells.md.</remarks>
internal sealed record Placement(int Cell, ClusterMap Map)
{
    /// <summary>Gets a value indicating whether the cell must copy the records of a sealed shard to another cell.</summary>
    public bool IsExporting => Map.Shards.Any(shard => shard.Source?.Cell == Cell);

    public ShardRole GetRole(int shard) =>
        Map.Shards[shard] switch
        {
            var location when location.Cell == Cell => location.Source is null ? ShardRole.Serving : ShardRole.Importing,
            var location when location.Source?.Cell == Cell => ShardRole.Exporting,
            _ => ShardRole.Absent,
        };

    /// <summary>Returns true if the cell executes requests for a key of the given shard.</summary>
    public bool Serves(Key key, int shard) => Map.Shards[shard].Cell == Cell || key == ConfigurationRecord.Key;

    /// <summary>Returns true if the cell's replicas must keep the records of a shard.</summary>
    public bool Stores(int shard) => GetRole(shard) != ShardRole.Absent || shard == Map.PinnedShard;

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

    /// <summary>Returns true if the cell has the same role in the same move for every shard in both placements.</summary>
    public bool HasSameRoles(Placement other) =>
        Enumerable
            .Range(0, Map.Shards.Count)
            .All(shard =>
                GetRole(shard) == other.GetRole(shard)
                && (GetRole(shard) == ShardRole.Absent || Map.Shards[shard].Epoch == other.Map.Shards[shard].Epoch)
            );

    /// <summary>Returns a placement whose map lists the members and votes of the given configuration for this cell.</summary>
    public Placement WithMembersOf(Configuration configuration)
    {
        var own = Map.FindCell(Cell)!;
        var isUnchanged =
            own.Configuration.Members.SequenceEqual(configuration.Members)
            && own.Configuration.Votes.HasSameVotes(configuration.Votes);
        return isUnchanged ? this : this with { Map = Map.With(own with { Configuration = configuration.WithPlacement(null) }) };
    }
}
