// Redis clients require a numeric SCAN cursor, and JavaScript clients require it to be below 2^53, so it cannot contain a key. A
// SCAN in key order therefore returns a cursor that identifies its anchor, which is the first key that it has not examined yet.
// A client that deletes the returned keys does not delete the anchor.
//
// Bit 52 of the cursor is set, which distinguishes it from a hash bucket number. Bits 30 to 51 hold the index of the anchor's
// Merkle tree leaf, and bits 0 to 29 hold a second hash of the anchor.
using System.IO.Hashing;
using Firecloud.Actors.Node;
using Firecloud.Protocol.Model;
using Firecloud.Server.Ranges;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Converts between a numeric SCAN cursor and its anchor, the key at which an ordered scan resumes. The class is thread-safe.
/// </summary>
/// <param name="node">The local node.</param>
internal sealed class ScanAnchors(FirecloudNode node)
{
    private const long Flag = 1L << 52;
    private const int HashBits = 30;
    private const int CacheSlots = 1024;

    // The recent anchors, indexed by the low bits of their cursors. A new anchor replaces the previous one in its slot.
    private readonly byte[]?[] _cache = new byte[CacheSlots][];

    /// <summary>Returns true if a cursor identifies an anchor.</summary>
    public static bool IsAnchorCursor(long cursor) => cursor is >= Flag and < 2 * Flag;

    /// <summary>Caches an anchor and returns its cursor.</summary>
    public long Add(Key anchor)
    {
        var cursor = GetCursor(anchor);
        // If two keys hash to the same cursor, cache neither, because resuming at the wrong key could skip keys.
        var isAmbiguous = GetCached(cursor) is { } other && other != anchor;
        Volatile.Write(ref _cache[cursor % CacheSlots], isAmbiguous ? null : anchor.Bytes);
        return cursor;
    }

    /// <summary>
    /// Returns the key at which a SCAN cursor resumes, or null if that key is not cached and cannot be identified uniquely.
    /// </summary>
    /// <param name="cursor">A cursor for which <see cref="IsAnchorCursor"/> is true.</param>
    /// <param name="isCandidate">A predicate that selects the keys that the scan covers and that its user may read.</param>
    /// <param name="ranges">The range operations of the user.</param>
    /// <exception cref="RangeRefusedException">The members that respond do not form a quorum.</exception>
    public async Task<Key?> FindAsync(long cursor, Predicate<Key> isCandidate, UserRanges ranges)
    {
        if (GetCached(cursor) is { } cached && isCandidate(cached))
            return cached;
        var leaf = (cursor - Flag) >> HashBits;
        var (entries, _) = await ranges.ReadLeavesAsync(leaf, leaf + 1, count: 1);
        return entries.FindAll(e => GetCursor(e.Key) == cursor && isCandidate(e.Key)) is [var anchor] ? anchor.Key : null;
    }

    private Key? GetCached(long cursor) =>
        Volatile.Read(ref _cache[cursor % CacheSlots]) is { } bytes && new Key(bytes) is var key && GetCursor(key) == cursor
            ? key
            : null;

    private long GetCursor(Key key) =>
        Flag
        | (LeafOrder.GetLeaf(key, node.Configuration.Shards) << HashBits)
        | (long)(XxHash3.HashToUInt64(key.Span, seed: 1) >> (64 - HashBits));
}
