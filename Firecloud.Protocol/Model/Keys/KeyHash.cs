using System.Buffers.Binary;
using System.IO.Hashing;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Computes the hash of a key. The high 14 bits are the hash slot, which related keys share. The low 50 bits always depend on
/// the whole key, so related keys still spread over the leaves of the Merkle tree and over the caches.
/// </summary>
internal static class KeyHash
{
    /// <summary>The number of hash buckets (Merkle tree leaves) per shard.</summary>
    public const int LeafCount = 64;

    public const int SlotShift = 64 - HashSlots.Bits;

    public static ulong Compute(ReadOnlySpan<byte> key) =>
        ((ulong)GetHashSlot(key) << SlotShift) | (XxHash3.HashToUInt64(key) & ((1UL << SlotShift) - 1));

    private static int GetHashSlot(ReadOnlySpan<byte> key)
    {
        if (key[0] != 0)
            return HashSlots.Compute(key);
        if (BinaryPrimitives.TryReadUInt32BigEndian(GetExplicitSlot(key), out var hashSlot))
            return (int)(hashSlot % HashSlots.Count); // Clients choose the names of commit slots.
        return HashSlots.Compute(KeyNames.Get(PageKeys.GetCollectionKey(key)));
    }

    private static ReadOnlySpan<byte> GetExplicitSlot(ReadOnlySpan<byte> key) =>
        key.StartsWith(TransactionKeys.SlotPrefix) ? key[TransactionKeys.SlotPrefix.Length..]
        : key.StartsWith(ReservedKeys.InShardPrefix) ? key[ReservedKeys.InShardPrefix.Length..]
        : [];
}
