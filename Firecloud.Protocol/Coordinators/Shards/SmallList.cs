namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>A list that stores its first item inline, so that it allocates nothing while it has at most one item.</summary>
/// <remarks>This is a mutable struct. Store it in a field and never copy it.</remarks>
internal struct SmallList<T>
    where T : class
{
    private T? _first;
    private List<T>? _others;

    public readonly int Count => _first is null ? 0 : 1 + (_others?.Count ?? 0);

    /// <param name="index">The zero-based index, which must be less than <see cref="Count"/>.</param>
    public T this[int index]
    {
        readonly get => index == 0 ? _first! : _others![index - 1];
        set
        {
            if (index == 0)
                _first = value;
            else
                _others![index - 1] = value;
        }
    }

    public void Add(T item)
    {
        if (_first is null)
        {
            _first = item;
            return;
        }
        _others ??= [];
        _others.Add(item);
    }

    /// <summary>Keeps the first <paramref name="count"/> items and removes the rest.</summary>
    public void Truncate(int count)
    {
        if (count == 0)
            this = default;
        else
            _others?.RemoveRange(count - 1, Count - count);
    }

    /// <summary>Removes the first <paramref name="count"/> items.</summary>
    public void RemoveFirst(int count)
    {
        if (count == Count)
            this = default;
        else if (count > 0)
        {
            _first = this[count];
            _others!.RemoveRange(0, count);
        }
    }

    public readonly T[] ToArray() => _first is null ? [] : [_first, .. _others ?? []];
}
