// A set of integers stored as sorted, disjoint, half-open ranges. The set tracks received packet numbers, stream bytes
// acknowledged out of order, and lost stream bytes. In all three cases the ranges merge quickly, so a sorted list with binary
// search is sufficient.
namespace Firecloud.Transport.Datagrams;

/// <summary>
/// The half-open range of integers from <paramref name="Start"/> (inclusive) to <paramref name="End"/> (exclusive).
/// </summary>
internal readonly record struct Span64(long Start, long End)
{
    public long Length => End - Start;
}

internal sealed class RangeSet
{
    private readonly List<Span64> _ranges = [];

    public int Count => _ranges.Count;

    public Span64 this[int index] => _ranges[index];

    public bool Contains(long value)
    {
        var index = FirstEndingAfter(value);
        return index < _ranges.Count && _ranges[index].Start <= value;
    }

    /// <summary>Adds the half-open range [start, end) to the set.</summary>
    /// <returns>The number of integers that were not already in the set.</returns>
    public long Add(long start, long end)
    {
        if (start >= end)
            return 0;
        var first = FirstEndingAfter(start - 1); // Searching from start - 1 also merges an adjacent range.
        var low = start;
        var high = end;
        var overlap = 0L;
        var next = first;
        for (; next < _ranges.Count && _ranges[next].Start <= end; next++)
        {
            var range = _ranges[next];
            overlap += Math.Max(0, Math.Min(range.End, end) - Math.Max(range.Start, start));
            low = Math.Min(low, range.Start);
            high = Math.Max(high, range.End);
        }
        if (next == first)
            _ranges.Insert(first, new Span64(low, high));
        else
        {
            _ranges[first] = new Span64(low, high);
            if (next > first + 1)
                _ranges.RemoveRange(first + 1, next - first - 1);
        }
        return end - start - overlap;
    }

    /// <summary>Removes the half-open range [start, end) from the set. Integers that are not in the set are ignored.</summary>
    public void Remove(long start, long end)
    {
        if (start >= end)
            return;
        var index = FirstEndingAfter(start);
        while (index < _ranges.Count && _ranges[index].Start < end)
        {
            var range = _ranges[index];
            _ranges.RemoveAt(index);
            if (range.Start < start)
                _ranges.Insert(index++, new Span64(range.Start, start));
            if (range.End > end)
                _ranges.Insert(index++, new Span64(end, range.End));
        }
    }

    public void RemoveAt(int index) => _ranges.RemoveAt(index);

    public void Clear() => _ranges.Clear();

    private int FirstEndingAfter(long value)
    {
        var low = 0;
        var high = _ranges.Count;
        while (low < high)
        {
            var middle = (low + high) / 2;
            if (_ranges[middle].End > value)
                high = middle;
            else
                low = middle + 1;
        }
        return low;
    }
}
