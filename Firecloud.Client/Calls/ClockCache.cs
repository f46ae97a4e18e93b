using System.Collections.Concurrent;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Calls;

/// <summary>A thread-safe cache with CLOCK eviction (Corbató 1968).</summary>
/// <param name="maxBytes">The approximate maximum memory usage, in bytes.</param>
internal sealed class ClockCache<TKey, TValue>(long maxBytes) : ICache<TKey, TValue>
    where TKey : notnull
    where TValue : class
{
    private const int EntryOverheadBytes = 256;

    private readonly ConcurrentDictionary<TKey, Entry> _entries = new();
    private IEnumerator<KeyValuePair<TKey, Entry>>? _hand;
    private long _bytes;
    private bool _isEvicting;

    /// <summary>Gets the approximate memory usage, in bytes.</summary>
    public long Bytes => Volatile.Read(ref _bytes);

    public TValue? Find(in TKey key)
    {
        if (!_entries.TryGetValue(key, out var entry))
            return null;
        entry.IsReferenced = true;
        return entry.Value;
    }

    public void Add(in TKey key, TValue value, int bytes)
    {
        var entry = new Entry(value, EntryOverheadBytes + bytes);
        if (_entries.TryAdd(key, entry) && Interlocked.Add(ref _bytes, entry.Bytes) > maxBytes)
            Evict();
    }

    public void Remove(in TKey key)
    {
        if (_entries.TryRemove(key, out var entry))
            Interlocked.Add(ref _bytes, -entry.Bytes);
    }

    private void Evict()
    {
        if (Interlocked.Exchange(ref _isEvicting, true))
            return;
        while (Bytes > maxBytes)
        {
            if (_hand?.MoveNext() != true)
                _hand = _entries.GetEnumerator();
            else if (_hand.Current.Value.IsReferenced)
                _hand.Current.Value.IsReferenced = false;
            else
                Remove(_hand.Current.Key);
        }
        Volatile.Write(ref _isEvicting, false);
    }

    private sealed record Entry(TValue Value, int Bytes)
    {
        public bool IsReferenced { get; set; }
    }
}
