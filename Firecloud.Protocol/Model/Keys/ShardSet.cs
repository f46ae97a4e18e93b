namespace Firecloud.Protocol.Model;

/// <summary>An immutable set of shards. The default value is the empty set.</summary>
/// <param name="Bits">One bit for each shard, starting with the lowest bit of the first byte, or null for the empty set.</param>
internal readonly record struct ShardSet(byte[]? Bits)
{
    public bool IsEmpty => Bits is null;

    public static ShardSet Of(IReadOnlyCollection<int> shards)
    {
        if (shards.Count == 0)
            return default;
        var bits = new byte[(shards.Max() / 8) + 1];
        foreach (var shard in shards)
            bits[shard / 8] |= (byte)(1 << (shard % 8));
        return new ShardSet(bits);
    }

    public bool Contains(int shard) => shard / 8 < Bits?.Length && (Bits[shard / 8] & (1 << (shard % 8))) != 0;

    /// <summary>Returns true if the set contains the shard of a key in a cluster with the given number of shards.</summary>
    public bool Contains(Key key, int shardCount) => !IsEmpty && Contains(key.Shard(shardCount));
}
