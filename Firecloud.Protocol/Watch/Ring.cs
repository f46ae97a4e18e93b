namespace Firecloud.Protocol;

/// <summary>
/// A growable ring buffer that holds the most recent entries of an unbounded sequence, indexed by their position in the sequence.
/// </summary>
internal sealed class Ring<T>
{
    private const int LeastRoom = 16;

    private T[] _items = new T[LeastRoom];

    /// <summary>Gets the position of the oldest retained entry.</summary>
    public long First { get; private set; }

    /// <summary>Gets the position that the next added entry will have.</summary>
    public long Next { get; private set; }

    public int Count => (int)(Next - First);

    /// <param name="place">The entry's position, from <see cref="First"/> (inclusive) to <see cref="Next"/> (exclusive).</param>
    public ref readonly T this[long place] => ref _items[place & _items.Length - 1];

    public void Add(in T item)
    {
        if (Count == _items.Length)
            Resize(2 * _items.Length);
        _items[Next++ & _items.Length - 1] = item;
    }

    /// <summary>Resets the entry at a position to the default value without changing any positions.</summary>
    public void Clear(long place) => _items[place & _items.Length - 1] = default!;

    public void RemoveFirst()
    {
        Invariant.That(Count > 0);
        _items[First++ & _items.Length - 1] = default!;
    }

    /// <summary>Removes all entries and sets the position of the next entry.</summary>
    public void BeginAt(long place)
    {
        Array.Clear(_items);
        First = Next = place;
    }

    /// <summary>Shrinks the buffer while less than a quarter of its capacity is used.</summary>
    public void TrimExcess()
    {
        while (_items.Length > LeastRoom && Count < _items.Length / 4)
            Resize(_items.Length / 2);
    }

    private void Resize(int room)
    {
        var items = new T[room];
        for (var place = First; place < Next; place++)
            items[place & items.Length - 1] = this[place];
        _items = items;
    }
}
