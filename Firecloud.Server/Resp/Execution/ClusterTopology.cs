using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Resp.Execution;

/// <summary>The Redis Cluster listener of a node.</summary>
/// <param name="Id">The 40 hexadecimal digits that identify the node to clients.</param>
/// <param name="Host">The advertised host. As in Redis, an IPv6 address has no brackets.</param>
/// <param name="Port">The advertised port.</param>
internal sealed record ClusterNode(string Id, string Host, int Port)
{
    private const int IdBytes = 20;

    public static ClusterNode Parse(string address)
    {
        var colon = address.LastIndexOf(':');
        var id = Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(address)), 0, IdBytes);
        return new(id, address[..colon].Trim('[', ']'), int.Parse(address.AsSpan(colon + 1), CultureInfo.InvariantCulture));
    }

    public override string ToString() => $"{Host}:{Port}";
}

/// <summary>A cell as Redis Cluster clients see it.</summary>
internal sealed class ClusterCell
{
    /// <param name="id">The number of the cell.</param>
    /// <param name="addresses">The Redis Cluster addresses of the running members, starting with that of the primary.</param>
    /// <param name="isReachable">True if a member of the cell responds.</param>
    /// <param name="map">The cluster map.</param>
    /// <param name="previous">The previous topology, or null.</param>
    public ClusterCell(int id, IEnumerable<string> addresses, bool isReachable, ClusterMap map, ClusterTopology? previous)
    {
        Id = id;
        IsReachable = isReachable;
        Nodes = [.. addresses.Select(ClusterNode.Parse)];
        // Cells omit stopped members, so take them from the previous topology, up to the current member count.
        var memberCount = map.FindCell(id)?.Members.Count() ?? 0;
        var known = previous?.Cells.FirstOrDefault(cell => cell.Id == id)?.AllNodes ?? [];
        AllNodes = [.. Nodes, .. known.Except(Nodes).Take(memberCount - Nodes.Count)];
    }

    public int Id { get; }

    public bool IsReachable { get; }

    /// <summary>Gets the running nodes, starting with the primary.</summary>
    public IReadOnlyList<ClusterNode> Nodes { get; }

    /// <summary>
    /// Gets the running nodes, followed by the stopped ones. Lettuce rejects a redirect to a node that was not listed.
    /// </summary>
    public IReadOnlyList<ClusterNode> AllNodes { get; }

    public ClusterNode Primary => Nodes[0];

    public bool HasFailed(ClusterNode node) => !IsReachable || !Nodes.Contains(node);
}

/// <summary>
/// An immutable assignment of the hash slots to the primaries of the cells. It is only a hint, because every node can execute
/// every command. See "Redis Cluster" in docs/reference/redis-protocol.md.
/// </summary>
internal sealed class ClusterTopology
{
    /// <summary>
    /// The time that the nodes get to agree on a shard's primary, because StackExchange.Redis follows only one redirect.
    /// </summary>
    public const int RedirectDelayMs = 2000;

    private readonly (ClusterCell Cell, long SinceMs)[] _shards;
    private readonly bool _isLeaving;

    /// <param name="address">The advertised address of the local listener.</param>
    /// <param name="service">The view of the local cell.</param>
    /// <param name="view">The view of the cluster map and of the other cells.</param>
    /// <param name="previous">The topology that this one replaces, or null.</param>
    /// <param name="nowMs">The time of the monotonic clock, in milliseconds.</param>
    public ClusterTopology(string address, ServiceView service, CellView view, ClusterTopology? previous, long nowMs)
    {
        var (localCell, map) = view.Placement;
        Self = ClusterNode.Parse(address);
        LocalCell = new ClusterCell(localCell, service.ClusterAddresses.Union([address]), isReachable: true, map, previous);
        IsPrimary = LocalCell.Primary == Self;
        var cells = view
            .RedisClusterAddresses.Where(cell => cell.Value.Count > 0)
            .Select(cell => new ClusterCell(cell.Key, cell.Value, view.Responsive[cell.Key].Count > 0, map, previous))
            .Append(LocalCell)
            .ToDictionary(cell => cell.Id);
        Cells = [.. cells.Values.OrderBy(cell => cell.Id)];
        _isLeaving = service.IsLeaving || !map.HasData(localCell);
        _shards = new (ClusterCell, long)[map.Shards.Count];
        for (var shard = 0; shard < _shards.Length; shard++)
        {
            // Clients refuse to start unless every hash slot has a node, so the first cell represents those without a listener.
            var cell = cells.GetValueOrDefault(map.Shards[shard].Cell, Cells[0]);
            var isUnchanged = previous?.ShardCount == ShardCount && previous.GetCell(shard).Primary == cell.Primary;
            _shards[shard] = (cell, isUnchanged ? previous!._shards[shard].SinceMs : nowMs);
        }
        OtherShards = ShardSet.Of([.. Enumerable.Range(0, ShardCount).Where(shard => GetCell(shard) != LocalCell)]);
    }

    public ClusterNode Self { get; }

    public ClusterCell LocalCell { get; }

    public bool IsPrimary { get; }

    public IReadOnlyList<ClusterCell> Cells { get; }

    /// <summary>Gets the shards whose keys the clients list at the nodes of other cells.</summary>
    public ShardSet OtherShards { get; }

    public int ShardCount => _shards.Length;

    public ClusterCell GetCell(int shard) => _shards[shard].Cell;

    /// <summary>Returns true if clients may be sent to a shard's primary. A node that is about to leave cannot wait.</summary>
    public bool MayRedirect(int shard, long nowMs) =>
        GetCell(shard).IsReachable && (_isLeaving || nowMs - _shards[shard].SinceMs >= RedirectDelayMs);

    /// <summary>Returns the ranges of consecutive hash slots that belong to the same cell, in ascending order.</summary>
    public IEnumerable<(int First, int Last, ClusterCell Cell)> GetRanges()
    {
        for (int start = 0, end = 1; end <= ShardCount; end++)
        {
            if (end < ShardCount && GetCell(end) == GetCell(start))
                continue;
            yield return (HashSlots.GetFirst(start, ShardCount), HashSlots.GetFirst(end, ShardCount) - 1, GetCell(start));
            start = end;
        }
    }
}
