using System.Collections.ObjectModel;

namespace Firecloud.Protocol.Model;

/// <summary>A snapshot of what a node or a client knows about the cells of its cluster. The snapshot may be outdated.</summary>
/// <param name="Placement">The home cell and the newest known map.</param>
/// <param name="Responsive">
/// The responsive members of every other cell, keyed by cell number. Successive snapshots share a list until it changes.
/// </param>
internal sealed record CellView(Placement Placement, IReadOnlyDictionary<int, IReadOnlyList<Member>> Responsive)
{
    /// <summary>
    /// Gets an error message for each remote cell that is suspended or contradicts the cluster map, keyed by cell number. The
    /// entry is null for a healthy cell.
    /// </summary>
    public IReadOnlyDictionary<int, string?> Faults { get; init; } = ReadOnlyDictionary<int, string?>.Empty;

    /// <summary>Gets the Redis Cluster addresses of every other cell, keyed by cell number. The primary's comes first.</summary>
    public IReadOnlyDictionary<int, IReadOnlyList<string>> RedisClusterAddresses { get; init; } =
        ReadOnlyDictionary<int, IReadOnlyList<string>>.Empty;

    /// <summary>Gets a value indicating whether the map includes the maps of a quorum of another cell.</summary>
    public bool HasMapOfOtherCell { get; init; }

    /// <summary>Returns the view of a node that has no response from another cell yet.</summary>
    public static CellView CreateInitial(Placement home) => new(home, ReadOnlyDictionary<int, IReadOnlyList<Member>>.Empty);
}
