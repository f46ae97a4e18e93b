namespace Firecloud.Protocol;

/// <summary>The last entries of a list that grows for ever, by their places in it.</summary>
internal sealed class Ring<T>
{
    private const int LeastRoom = 16;

    private T[] _items = new T[LeastRoom];

    /// <summary>The place of the oldest entry that is kept.</summary>
    public long First { get; private set; }

    /// <summary>The place that the next entry gets.</summary>
    public long Next { get; private set; }

    public int Count => (int)(Next - First);

    /// <param name="place">From <see cref="First"/> to just before <see cref="Next"/>.</param>
    public ref readonly T this[long place] => ref _items[place & _items.Length - 1];

    public void Add(in T item)
    {
        if (Count == _items.Length)
            Resize(2 * _items.Length);
        _items[Next++ & _items.Length - 1] = item;
    }

    /// <summary>An entry is not needed any more; its place stays.</summary>
    public void Clear(long place) => _items[place & _items.Length - 1] = default!;

    public void RemoveFirst()
    {
        Invariant.That(Count > 0);
        _items[First++ & _items.Length - 1] = default!;
    }

    /// <summary>Forgets everything; the next entry gets this place.</summary>
    public void BeginAt(long place)
    {
        Array.Clear(_items);
        First = Next = place;
    }

    /// <summary>Gives room back while less than a quarter of it is used.</summary>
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
