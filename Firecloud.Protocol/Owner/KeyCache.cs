using System.Numerics;

namespace Firecloud.Protocol;

/// <summary>Limits the number and total size of the records that this node's shard owners cache.</summary>
/// <param name="mostKeys">
/// The maximum number of cached keys. At most a tenth of them are keys that were accessed only once, because most such keys are
/// never accessed again.
/// </param>
/// <param name="mostBytes">The approximate maximum total size of the cached records, in bytes.</param>
/// <remarks>
/// The eviction policy is S3-FIFO (Yang et al. 2023). It uses a small queue for new keys, a main queue for keys that were
/// accessed again, and a ghost table of keys that were evicted from the small queue.
/// </remarks>
internal sealed class KeyCache(int mostKeys, long mostBytes)
{
    // The limit applies per eviction pass and is raised when the cache is far over capacity.
    private const int MostSpared = 64;
    private const int MostNotes = 1 << 20;
    // The associativity of the ghost table. Each bucket keeps the most recently evicted hashes.
    private const int Ways = 4;

    private readonly int _mostOnce = Math.Min(mostKeys, Math.Max(1, mostKeys / 10));
    private readonly Queue<(ShardKeys Keys, KeyState State)> _once = new();
    private readonly Queue<(ShardKeys Keys, KeyState State)> _often = new();
    private uint[] _left = []; // The hash codes of the keys that were recently evicted from the small queue.

    /// <summary>Gets the approximate total size of the cached records, in bytes.</summary>
    public long Bytes { get; private set; }

    public void Add(ShardKeys keys, KeyState state)
    {
        var hash = (uint)state.Key.GetHashCode();
        var isBack = _left.Length > 0 && PlaceOf(hash).Contains(hash);
        (isBack ? _often : _once).Enqueue((keys, state));
    }

    /// <summary>Updates the cache size when a key's cached record is replaced. Null means that no record is cached.</summary>
    public void Replace(Record? before, Record? after) => Bytes += (after?.BytesHeld ?? 0) - (before?.BytesHeld ?? 0);

    /// <summary>
    /// Evicts keys while the cache is over capacity. Keys that were accessed again since the previous pass are retained.
    /// </summary>
    public void Evict()
    {
        Shorten(_once, static c => c._once.Count > c._mostOnce);
        Shorten(_often, static c => c.IsOver);
        Shorten(_once, static c => c.IsOver); // All keys in the main queue may be in use and impossible to evict.
    }

    private bool IsOver => _once.Count + _often.Count > mostKeys || Bytes > mostBytes;

    private void Shorten(Queue<(ShardKeys Keys, KeyState State)> queue, Func<KeyCache, bool> isTooMuch)
    {
        var most = MostSpared + Math.Max(0, _once.Count + _often.Count - mostKeys) / 16;
        for (var spared = 0; spared < most && queue.Count > 0 && isTooMuch(this); )
        {
            var (keys, state) = queue.Dequeue();
            var isUsed = state.Uses > (queue == _once ? 1 : 0);
            if (isUsed || !keys.TryEvict(state))
            {
                // Keys with in-flight work also move to the main queue. Otherwise, deletes that wait for an unreachable member
                // would fill the small queue.
                state.Uses = 0;
                _often.Enqueue((keys, state));
                spared++;
            }
            else if (queue == _once)
            {
                NoteLeft(state.Key);
            }
        }
    }

    private void NoteLeft(Key key)
    {
        if (_left.Length == 0)
            _left = new uint[BitOperations.RoundUpToPowerOf2((uint)Math.Clamp(mostKeys, Ways, MostNotes))];
        var hash = (uint)key.GetHashCode();
        var place = PlaceOf(hash);
        place[..^1].CopyTo(place[1..]);
        place[0] = hash;
    }

    private Span<uint> PlaceOf(uint hash) => _left.AsSpan((int)(hash % (_left.Length / Ways)) * Ways, Ways);
}
