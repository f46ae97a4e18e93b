using System.Numerics;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Limits the number and total size of the records that this node's shard owners cache.</summary>
/// <param name="maxKeys">
/// The maximum number of cached keys. Keys that were accessed only once may use at most a tenth of this capacity, because most of
/// them are never accessed again.
/// </param>
/// <param name="maxBytes">The approximate maximum total size of the cached records, in bytes.</param>
/// <remarks>
/// The eviction policy is S3-FIFO (Yang et al. 2023). It uses a small queue for new keys, a main queue for keys that were
/// accessed again, and a ghost table of keys that were evicted from the small queue.
/// </remarks>
internal sealed class KeyCache(int maxKeys, long maxBytes)
{
    // The maximum number of keys that one eviction pass may skip because they are in use. The pass may skip more keys when the
    // cache is far over capacity.
    private const int MaxRetainedPerPass = 64;
    private const int PagesPerRetainedPage = 256;
    private const int MaxGhostEntries = 1 << 20;

    // The number of hashes in each bucket of the table of recently evicted keys. A full bucket drops its oldest hash.
    private const int Ways = 4;

    private readonly int _smallQueueCapacity = Math.Min(maxKeys, Math.Max(1, maxKeys / 10));
    private readonly Queue<(ShardKeys Keys, KeyState State)> _smallQueue = new();
    private readonly Queue<(ShardKeys Keys, KeyState State)> _mainQueue = new();

    // B+-tree pages and tombstones have separate eviction queues. Pages are evicted as soon as they are idle, because their
    // readers cache them. Tombstones stay much longer than values, and would otherwise delay the eviction of values.
    private readonly Queue<(ShardKeys Keys, KeyState State)> _pages = new();
    private readonly Queue<(ShardKeys Keys, KeyState State)> _deletedPages = new();
    private uint[] _ghostHashes = []; // The hashes of the keys that were recently evicted from the small queue.

    /// <summary>Gets the approximate total size of the cached records, in bytes.</summary>
    public long Bytes { get; private set; }

    public void Add(ShardKeys keys, KeyState state)
    {
        if (PageKeys.Contains(state.Key.Span))
        {
            _pages.Enqueue((keys, state));
            return;
        }
        var hash = (uint)state.Key.Hash;
        var wasRecentlyEvicted = _ghostHashes.Length > 0 && GetBucket(hash).Contains(hash);
        (wasRecentlyEvicted ? _mainQueue : _smallQueue).Enqueue((keys, state));
    }

    /// <summary>Updates the cache size when a key's cached record is replaced. Null means that no record is cached.</summary>
    public void OnRecordReplaced(Record? before, Record? after) =>
        Bytes += (after?.SizeInBytes ?? 0) - (before?.SizeInBytes ?? 0);

    /// <summary>Accounts for other memory that a cached key uses. A negative size releases memory.</summary>
    public void AddBytes(long bytes) => Bytes += bytes;

    /// <summary>
    /// Evicts keys while the cache is over capacity. Keys that were accessed again since the previous pass are retained.
    /// </summary>
    public void Evict()
    {
        EvictPages(_pages);
        EvictPages(_deletedPages);
        EvictFrom(_smallQueue, static c => c._smallQueue.Count > c._smallQueueCapacity);
        EvictFrom(_mainQueue, static c => c.IsOverCapacity);
        // The cache can still be over capacity if all keys in the main queue are in use. In that case, evict more keys from the
        // small queue, which holds the newly added keys.
        EvictFrom(_smallQueue, static c => c.IsOverCapacity);
    }

    private bool IsOverCapacity => _smallQueue.Count + _mainQueue.Count > maxKeys || Bytes > maxBytes;

    private void EvictFrom(Queue<(ShardKeys Keys, KeyState State)> queue, Func<KeyCache, bool> needsEviction)
    {
        var maxRetained = MaxRetainedPerPass + Math.Max(0, _smallQueue.Count + _mainQueue.Count - maxKeys) / 16;
        for (var retained = 0; retained < maxRetained && queue.Count > 0 && needsEviction(this); )
        {
            var (keys, state) = queue.Dequeue();
            var isUsed = state.AccessCount > (queue == _smallQueue ? 1 : 0);
            if (isUsed || !keys.TryEvict(state))
            {
                // Promote the key from the small queue to the main queue if it was accessed again or has pending work. Otherwise,
                // tombstones that cannot be purged while a member is down would fill the small queue.
                state.AccessCount = 0;
                _mainQueue.Enqueue((keys, state));
                retained++;
            }
            else if (queue == _smallQueue)
            {
                AddToGhostTable(state.Key);
            }
        }
    }

    private void EvictPages(Queue<(ShardKeys Keys, KeyState State)> queue)
    {
        for (var retained = 0; retained <= queue.Count / PagesPerRetainedPage && queue.TryDequeue(out var page); )
        {
            if (page.Keys.TryEvict(page.State))
                continue;
            var next = page.State.Latest is { IsTombstone: true } ? _deletedPages : _pages;
            next.Enqueue(page);
            retained += next == queue ? 1 : 0;
        }
    }

    private void AddToGhostTable(Key key)
    {
        if (_ghostHashes.Length == 0)
            _ghostHashes = new uint[BitOperations.RoundUpToPowerOf2((uint)Math.Clamp(maxKeys, Ways, MaxGhostEntries))];
        var hash = (uint)key.Hash;
        var bucket = GetBucket(hash);
        bucket[..^1].CopyTo(bucket[1..]);
        bucket[0] = hash;
    }

    private Span<uint> GetBucket(uint hash) => _ghostHashes.AsSpan((int)(hash % (_ghostHashes.Length / Ways)) * Ways, Ways);
}
