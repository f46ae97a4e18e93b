// SeenStates.cs - which states were met, as 64-bit hashes in an open table, and the step that led to each. With n of them the
// chance that two have one hash, and a part is missed, is about n² / 2^65: 1 in 100,000 for 20 million.
namespace Firecloud.Simulator.Explorer;

/// <summary>Threads add to it at one time; <see cref="Grow"/> is called by one alone.</summary>
internal sealed class SeenStates
{
    private const int BlockBits = 16;
    private const int MostBlocks = 1 << 15;

    private readonly (int Parent, ushort Step)[]?[] _parents = new (int, ushort)[]?[MostBlocks];
    private readonly Lock _growing = new();
    private ulong[] _hashes = new ulong[1 << 21];
    private int _count;

    public int Count => _count;

    /// <summary>So many states are the most that can be numbered: 2.1 thousand million.</summary>
    public static long Most => (long)MostBlocks << BlockBits;

    public long Bytes => _hashes.Length * 8L + _count * 8L;

    /// <summary>
    /// Time to <see cref="Grow"/>: threads finish the page that they are at, for which the other half is room enough.
    /// </summary>
    public bool IsHalfFull => _count * 2L >= _hashes.Length;

    /// <summary>False where a state of this hash was met before.</summary>
    public bool Add(ulong hash)
    {
        if (hash == 0)
            hash = 1;
        var hashes = _hashes;
        for (var at = hash & (ulong)(hashes.Length - 1); ; at = at + 1 & (ulong)(hashes.Length - 1))
        {
            var there = Volatile.Read(ref hashes[at]);
            if (there == 0)
                there = Interlocked.CompareExchange(ref hashes[at], hash, 0);
            if (there == 0)
                return true;
            if (there == hash)
                return false;
        }
    }

    /// <summary>The next state's number, from 0, and how it was reached.</summary>
    public int Number(int parent, int step)
    {
        var number = Interlocked.Increment(ref _count) - 1;
        var block = number >> BlockBits;
        if (Volatile.Read(ref _parents[block]) is null)
        {
            lock (_growing)
                _parents[block] ??= new (int, ushort)[1 << BlockBits];
        }
        _parents[block]![number & (1 << BlockBits) - 1] = (parent, checked((ushort)step));
        return number;
    }

    /// <summary>The steps from the first state to this one.</summary>
    public List<int> WayTo(int number)
    {
        var steps = new List<int>();
        while (number > 0)
        {
            var (parent, step) = _parents[number >> BlockBits]![number & (1 << BlockBits) - 1];
            steps.Add(step);
            number = parent;
        }
        steps.Reverse();
        return steps;
    }

    /// <summary>Doubles the room.</summary>
    public void Grow()
    {
        var old = _hashes;
        _hashes = new ulong[old.Length * 2];
        foreach (var hash in old)
            if (hash != 0)
                Add(hash);
    }
}
