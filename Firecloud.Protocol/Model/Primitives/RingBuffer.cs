using Firecloud.Common.Primitives;

namespace Firecloud.Protocol.Model;

/// <summary>
/// A growable ring buffer that holds the most recent entries of an unbounded sequence, indexed by their position in the sequence.
/// </summary>
internal sealed class RingBuffer<T>
{
    private const int MinCapacity = 16;

    private T[] _items = new T[MinCapacity];

    /// <summary>Gets the position of the oldest retained entry.</summary>
    public long First { get; private set; }

    /// <summary>Gets the position that the next added entry will have.</summary>
    public long Next { get; private set; }

    public int Count => (int)(Next - First);

    /// <param name="position">
    /// The entry's position, from <see cref="First"/> (inclusive) to <see cref="Next"/> (exclusive).
    /// </param>
    public ref readonly T this[long position] => ref _items[position & _items.Length - 1];

    public void Add(in T item)
    {
        if (Count == _items.Length)
            Resize(2 * _items.Length);
        _items[Next++ & _items.Length - 1] = item;
    }

    /// <summary>Resets the entry at the given position to the default value. The other entries keep their positions.</summary>
    public void Clear(long position) => _items[position & _items.Length - 1] = default!;

    public void RemoveFirst()
    {
        Invariant.That(Count > 0);
        _items[First++ & _items.Length - 1] = default!;
    }

    /// <summary>Removes all entries and sets the position of the next entry.</summary>
    public void Reset(long position)
    {
        Array.Clear(_items);
        First = position;
        Next = position;
    }

    /// <summary>Shrinks the buffer while less than a quarter of its capacity is used.</summary>
    public void TrimExcess()
    {
        while (_items.Length > MinCapacity && Count < _items.Length / 4)
            Resize(_items.Length / 2);
    }

    private void Resize(int capacity)
    {
        var items = new T[capacity];
        for (var position = First; position < Next; position++)
            items[position & items.Length - 1] = this[position];
        _items = items;
    }
}
