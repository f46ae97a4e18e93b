using System.Text;
using Firecloud.Lab.Clients;
using Firecloud.Protocol.Model;

namespace Firecloud.Lab.Cells;

/// <summary>
/// Divides the shards into four groups. Groups 0 to 2 stay in the cell with the same number while the last group moves, so a
/// client can use keys that depend on only one cell.
/// </summary>
internal static class ShardGroups
{
    /// <summary>
    /// The index of the shard group that moves between cells. It contains the key that lock clients compete for.
    /// </summary>
    public const int Moving = 3;

    private const int Shards = 256;

    private static readonly int PinnedShard = ConfigurationRecord.Key.Shard(Shards);
    private static readonly int LockShard = new Key(LockNames.ToKey(Encoding.UTF8.GetBytes(LockHolder.LockName))).Shard(Shards);

    public static int[] GetShards(int group) => [.. Enumerable.Range(0, Shards).Where(shard => GetGroup(shard) == group)];

    /// <summary>Returns a key of the given group. The result is the same for the same arguments.</summary>
    public static string GetKey(int group, string name) => FindKey(name, shard => GetGroup(shard) == group);

    /// <summary>
    /// Returns a key in the highest-numbered shard, which is the first shard that the balancer moves out of a cell.
    /// </summary>
    public static string GetKeyOfLastShard(string name) => FindKey(name, shard => shard == Shards - 1);

    private static string FindKey(string name, Predicate<int> isShard) =>
        Enumerable.Range(0, int.MaxValue).Select(i => $"{name}.{i}").First(key => isShard(new Key(key).Shard(Shards)));

    private static int GetGroup(int shard) =>
        shard == PinnedShard ? 0
        : shard == LockShard ? Moving
        : shard % (Moving + 1);
}
