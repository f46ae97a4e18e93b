using System.IO.Hashing;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Watch;

/// <summary>
/// Computes fingerprints, which are hashes of the watched shards that a cell serves. A watcher compares them to detect shard
/// moves. See "Watches and published messages" in docs/internals/cells.md.
/// </summary>
internal static class WatchedShards
{
    /// <summary>The fingerprint of a cell that serves all watched shards, none of which has ever moved.</summary>
    public const ulong Unmoved = 0;

    /// <summary>Returns a hash of the watched shards that a cell serves and of the epochs in which they moved there.</summary>
    /// <param name="map">The cluster map, or null if a client has not connected yet.</param>
    /// <param name="cell">The number of the cell.</param>
    /// <param name="key">The watched key, or null for a watch of a prefix, which covers all shards.</param>
    public static ulong GetFingerprint(ClusterMap? map, int cell, Key? key)
    {
        // Include the cell's incarnation, because a loss of state changes keys without any log entry. With only one cell,
        // watchers detect the loss from the new log IDs instead.
        var incarnation = map is { Cells.Count: > 1 } ? Math.Max(1, map.FindCell(cell)?.Incarnation ?? 0) : 1;
        if (map is null || (cell == 0 && incarnation == 1 && GetShards(map, key).All(shard => map.Shards[shard].Epoch == 0)))
            return Unmoved;
        var writer = new ByteWriter(Votes.MaxMembers, map.Shards.Count);
        writer.WriteVarint(incarnation);
        foreach (var shard in GetShards(map, key).Where(shard => map.Shards[shard].Cell == cell))
        {
            writer.WriteInt32(shard);
            writer.WriteVarint(map.Shards[shard].Epoch); // The epoch reveals that a shard has moved away and back.
            // Change the fingerprint when a shard's import ends, so that watchers read their keys again. During the import,
            // fetching a record from the source cell can complete a write that no change log reports.
            writer.WriteByte(map.Shards[shard].Source is null ? (byte)0 : (byte)1);
        }
        return XxHash3.HashToUInt64(writer.WrittenSpan, seed: cell) | 1;
    }

    /// <summary>Returns the shard fingerprints of all cells that serve a watched shard, keyed by cell number.</summary>
    /// <inheritdoc cref="GetFingerprint"/>
    public static Dictionary<int, ulong> GetFingerprints(ClusterMap? map, Key? key) =>
        (map is null ? [0] : GetShards(map, key).Select(shard => map.Shards[shard].Cell).Distinct()).ToDictionary(
            cell => cell,
            cell => GetFingerprint(map, cell, key)
        );

    /// <summary>Returns the key that a request watches, or null if it watches a prefix.</summary>
    public static Key? GetKey(WatchRequest request) => request.IsExactKey ? new Key(request.Prefix) : null;

    /// <summary>Returns false if a change log entry belongs to a shard that has left the cell since the write.</summary>
    /// <param name="configuration">The configuration of the node that follows the log, which may lag behind the log.</param>
    /// <param name="change">The log entry.</param>
    public static bool IsOwnChange(Configuration configuration, in Change change)
    {
        var epoch = change.Version.Ballot.Epoch;
        if (configuration.Placement is not { HasOtherCells: true } placement || epoch > configuration.Epoch)
            return true;
        var location = placement.Map.Shards[change.Key.Shard(configuration.Shards)];
        return location.Cell == placement.Cell && epoch >= location.Epoch;
    }

    private static IEnumerable<int> GetShards(ClusterMap map, Key? key) =>
        key is { } exact ? [exact.Shard(map.Shards.Count)] : Enumerable.Range(0, map.Shards.Count);
}
