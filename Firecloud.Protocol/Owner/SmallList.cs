namespace Firecloud.Protocol;

/// <summary>A list that mostly has one item or none, and then takes no object of its own.</summary>
/// <remarks>A mutable struct: a field of who has it, never copied.</remarks>
internal struct SmallList<T>
    where T : class
{
    private T? _first;
    private List<T>? _others;

    public readonly int Count => _first is null ? 0 : 1 + (_others?.Count ?? 0);

    /// <param name="index">Below <see cref="Count"/>.</param>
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
            _first = item;
        else
            (_others ??= []).Add(item);
    }

    /// <summary>Keeps so many of the first, and removes the others.</summary>
    public void Truncate(int count)
    {
        if (count == 0)
            this = default;
        else
            _others?.RemoveRange(count - 1, Count - count);
    }

    /// <summary>Removes so many of the first.</summary>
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
