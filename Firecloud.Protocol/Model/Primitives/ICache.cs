namespace Firecloud.Protocol.Model;

/// <summary>A cache with a size limit, which may drop any entry at any time.</summary>
internal interface ICache<TKey, TValue>
    where TValue : class
{
    TValue? Find(in TKey key);

    /// <summary>Adds an entry unless the cache has one for the key.</summary>
    /// <param name="key">The key.</param>
    /// <param name="value">The value.</param>
    /// <param name="bytes">The size of the data to which the key and the value refer.</param>
    void Add(in TKey key, TValue value, int bytes);

    void Remove(in TKey key);
}
