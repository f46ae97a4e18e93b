// Redis clients require a numeric SCAN cursor, and JavaScript clients require it to be below 2^53, so it cannot contain a key. A
// SCAN that ends between two keys therefore returns a cursor that identifies its anchor, which is the first key that it has not
// examined yet. A client that deletes the returned keys does not delete the anchor.
//
// Bit 52 of the cursor is set, which distinguishes it from a hash bucket number. Bit 51 is set if the scan is in hash order. The
// lower bits hold the index of the anchor's Merkle tree leaf, followed by a second hash of the anchor. That hash has 30 bits in
// key order, and all remaining bits in hash order. A node that does not know bit 51 finds no anchor, and restarts the scan.
using System.IO.Hashing;
using Firecloud.Actors.Node;
using Firecloud.Protocol.Model;
using Firecloud.Server.Ranges;

namespace Firecloud.Server.Resp.Execution;

/// <summary>The keys of a hash bucket at which a SCAN cursor may resume.</summary>
/// <param name="First">The first key that matches the cursor.</param>
/// <param name="Keys">
/// The number of keys from the first match through the last, which exceeds 1 only if hashes collide. A page must include them
/// all, because the scan could otherwise return to the same cursor forever.
/// </param>
internal sealed record ScanAnchor(Key First, int Keys);

/// <summary>
/// Converts between a numeric SCAN cursor and its anchor, the key at which the scan resumes. The class is thread-safe.
/// </summary>
/// <param name="node">The local node.</param>
internal sealed class ScanAnchors(FirecloudNode node)
{
    private const long Flag = 1L << 52;
    private const long LeafOrderFlag = 1L << 51;
    private const int KeyOrderHashBits = 30;
    private const int CacheSlots = 1024;
    private const int ListingSlots = 8;
    private const int MaxListingBytes = 4 << 20;
    private const int BytesPerListedKey = 48;
    private const int KeysPerSearchPage = 1024;

    // The recent anchors, indexed by the low bits of their cursors. A new anchor replaces the previous one in its slot.
    private readonly byte[]?[] _cache = new byte[CacheSlots][];

    // Caches the keys of recently searched leaves, so that a client that alternates between nodes causes few searches.
    private readonly List<Key>?[] _listings = new List<Key>[ListingSlots];

    private int Shards => node.Configuration.Shards;

    /// <summary>Returns true if a cursor identifies an anchor.</summary>
    public static bool IsAnchorCursor(long cursor) => cursor is >= Flag and < 2 * Flag;

    /// <summary>Returns true if an anchor's cursor belongs to a scan in hash order.</summary>
    public static bool IsInLeafOrder(long cursor) => (cursor & LeafOrderFlag) != 0;

    /// <summary>Returns the Merkle tree leaf that contains the anchor of a cursor.</summary>
    public long GetLeaf(long cursor) => cursor % LeafOrderFlag / CountHashes(IsInLeafOrder(cursor));

    /// <summary>Caches an anchor and returns its cursor.</summary>
    public long Add(Key anchor, bool inLeafOrder)
    {
        var cursor = GetCursor(anchor, inLeafOrder);
        // If two keys hash to the same cursor, cache neither, because resuming at the wrong key could skip keys.
        var isAmbiguous = GetCached(cursor) is { } other && other != anchor;
        Volatile.Write(ref _cache[cursor % CacheSlots], isAmbiguous ? null : anchor.Bytes);
        return cursor;
    }

    /// <summary>Returns where a SCAN cursor resumes, or null if its anchor is neither cached nor stored.</summary>
    /// <param name="cursor">A cursor for which <see cref="IsAnchorCursor"/> is true.</param>
    /// <param name="isCandidate">A predicate that selects the keys that the scan covers and that its user may read.</param>
    /// <param name="ranges">The range operations of the user.</param>
    /// <exception cref="RangeRefusedException">The members that respond do not form a quorum.</exception>
    public async Task<ScanAnchor?> FindAsync(long cursor, Predicate<Key> isCandidate, UserRanges ranges)
    {
        if (GetCached(cursor) is { } cached && isCandidate(cached))
            return new ScanAnchor(cached, Keys: 1);
        var leaf = GetLeaf(cursor);
        // An older listing may lack keys between two matches, so only a unique match counts.
        if (Volatile.Read(ref _listings[leaf % ListingSlots]) is { } listing && Search(listing) is { Keys: 1 } listed)
            return listed;
        var keys = await ListAsync(leaf, ranges);
        if (keys.Sum(key => (long)key.Length + BytesPerListedKey) <= MaxListingBytes)
            Volatile.Write(ref _listings[leaf % ListingSlots], keys);
        return Search(keys);

        ScanAnchor? Search(List<Key> sorted) =>
            sorted.FindIndex(IsMatch) is var first and >= 0
                ? new(sorted[first], sorted.FindLastIndex(IsMatch) - first + 1)
                : null;

        bool IsMatch(Key key) => GetCursor(key, IsInLeafOrder(cursor)) == cursor && isCandidate(key);
    }

    private static async Task<List<Key>> ListAsync(long leaf, UserRanges ranges)
    {
        var keys = new List<Key>();
        Key? next = null;
        do
        {
            var page = await ranges.ReadLeavesAsync(leaf, leaf + 1, KeysPerSearchPage, next);
            keys.AddRange(page.Entries.Select(entry => entry.Key));
            next = page.Next;
        } while (next is not null);
        return keys;
    }

    private Key? GetCached(long cursor) =>
        Volatile.Read(ref _cache[cursor % CacheSlots]) is { } bytes
        && new Key(bytes) is var key
        && GetCursor(key, IsInLeafOrder(cursor)) == cursor
            ? key
            : null;

    private long CountHashes(bool inLeafOrder) =>
        inLeafOrder ? LeafOrderFlag / LeafOrder.CountLeaves(Shards) : 1L << KeyOrderHashBits;

    private long GetCursor(Key key, bool inLeafOrder)
    {
        var hashes = CountHashes(inLeafOrder);
        var hash = (long)Math.BigMul(XxHash3.HashToUInt64(key.Span, seed: 1), (ulong)hashes, out _);
        return Flag + (inLeafOrder ? LeafOrderFlag : 0) + LeafOrder.GetLeaf(key, Shards) * hashes + hash;
    }
}
