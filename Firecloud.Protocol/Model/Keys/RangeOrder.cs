namespace Firecloud.Protocol.Model;

/// <summary>The order in which a range read visits the keys, which also determines the meaning of its intervals.</summary>
/// <param name="IsReverse">True for descending order.</param>
/// <param name="IsByLeaf">True for <see cref="LeafOrder"/>, or false for byte order.</param>
/// <param name="Shards">The number of shards in the cluster.</param>
internal readonly record struct RangeOrder(bool IsReverse, bool IsByLeaf, int Shards)
{
    /// <summary>Returns a negative number if the left key is read first, and a positive number if the right key is.</summary>
    public int Compare(Key left, Key right)
    {
        var order = IsByLeaf ? LeafOrder.GetLeaf(left, Shards).CompareTo(LeafOrder.GetLeaf(right, Shards)) : 0;
        if (order == 0)
            order = left.Span.SequenceCompareTo(right.Span);
        return IsReverse ? -order : order;
    }

    public bool Contains(KeyInterval? interval, Key key) => interval is not null && interval.Contains(GetPosition(key));

    /// <summary>Returns the part of an interval that follows a key in this order, or null if that part is empty.</summary>
    public KeyInterval? After(KeyInterval interval, Key key) => interval.After(GetPosition(key), IsReverse);

    /// <summary>Merges further items into an ordered sequence. They replace the items with the same keys.</summary>
    public IEnumerable<(Key Key, T Value)> Overlay<T>(
        IEnumerable<(Key Key, T Value)> items,
        IEnumerable<(Key Key, T Value)> additions
    )
    {
        var pending = new Queue<(Key Key, T Value)>(
            additions.DistinctBy(item => item.Key).OrderBy(item => item.Key, Comparer<Key>.Create(Compare))
        );
        foreach (var item in items)
        {
            while (pending.TryPeek(out var next) && Compare(next.Key, item.Key) < 0)
                yield return pending.Dequeue();
            yield return pending.TryPeek(out var same) && same.Key == item.Key ? pending.Dequeue() : item;
        }
        foreach (var rest in pending)
            yield return rest;
    }

    private byte[] GetPosition(Key key) => IsByLeaf ? LeafOrder.GetPosition(key, Shards) : key.Bytes;
}
