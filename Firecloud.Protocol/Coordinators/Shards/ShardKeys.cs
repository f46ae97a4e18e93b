using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>The keys that a shard owner has cached under its current ballot.</summary>
/// <param name="cache">The cache that limits the total number and size of the keys across all shards.</param>
/// <param name="rules">The protocol rules, which determine whether a key can be evicted.</param>
internal sealed class ShardKeys(KeyCache cache, Rules rules)
{
    private readonly Dictionary<Key, KeyState> _keys = [];

    public int Count => _keys.Count;

    public Dictionary<Key, KeyState>.ValueCollection States => _keys.Values;

    public KeyState GetOrAdd(Key key)
    {
        if (_keys.TryGetValue(key, out var state))
            return state;
        state = new KeyState(key, cache);
        _keys.Add(key, state);
        cache.Add(this, state);
        return state;
    }

    public KeyState? Find(Key key) => _keys.GetValueOrDefault(key);

    /// <summary>Returns true if the given object is still the cached state of its key.</summary>
    public bool Contains(KeyState state) => Find(state.Key) == state;

    public void Remove(KeyState state)
    {
        state.Latest = null;
        _keys.Remove(state.Key);
    }

    /// <summary>Evicts a key unless it has in-flight work.</summary>
    /// <returns>False if the key must stay in the cache.</returns>
    public bool TryEvict(KeyState state)
    {
        if (!Contains(state))
            return true;
        if (!rules.KeyCache.CanEvict(state.HasWaitingRequests, state.HasUnfinishedWrites) || Placement.IsLocal(state.Key))
            return false;
        Remove(state);
        return true;
    }

    public void Clear() => _keys.Clear();
}
