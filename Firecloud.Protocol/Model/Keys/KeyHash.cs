using System.Buffers.Binary;
using System.IO.Hashing;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Computes the hash of a key. The high 32 bits select the shard, and related keys share them. The low 32 bits always depend on
/// the whole key, so related keys still spread over the leaves of the Merkle tree and over the caches.
/// </summary>
internal static class KeyHash
{
    /// <summary>The number of hash buckets (Merkle tree leaves) per shard.</summary>
    public const int LeafCount = 64;

    public static ulong Compute(ReadOnlySpan<byte> key)
    {
        var hash = XxHash3.HashToUInt64(key);
        if (key[0] == 0 && BinaryPrimitives.TryReadUInt32BigEndian(GetExplicitHash(key), out var shardHash))
            return ((ulong)shardHash << 32) | (uint)hash;
        var tag = GetTag(key[0] == 0 ? LockNames.TrimPrefix(PageKeys.GetCollectionKey(key)) : key);
        return tag.Length == key.Length ? hash : (XxHash3.HashToUInt64(tag) >> 32 << 32) | (uint)hash;
    }

    // Returns the hash tag as Redis defines it: the bytes between the first '{' and the next '}', or the whole key if there are
    // no such bytes.
    private static ReadOnlySpan<byte> GetTag(ReadOnlySpan<byte> key)
    {
        var start = key.IndexOf((byte)'{') + 1;
        return start > 0 && key[start..].IndexOf((byte)'}') is > 0 and var length ? key.Slice(start, length) : key;
    }

    private static ReadOnlySpan<byte> GetExplicitHash(ReadOnlySpan<byte> key) =>
        key.StartsWith(TransactionKeys.SlotPrefix) ? key[TransactionKeys.SlotPrefix.Length..]
        : key.StartsWith(ReservedKeys.InShardPrefix) ? key[ReservedKeys.InShardPrefix.Length..]
        : [];
}
