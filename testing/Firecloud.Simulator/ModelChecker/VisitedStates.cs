// Stores visited states as 64-bit hashes in an open-addressing table, together with the step that led to each state.
//
// A hash collision would hide part of the state space. For n states its probability is about n² / 2^65, which is 1 in 100,000 for
// 20 million states.
namespace Firecloud.Simulator.ModelChecker;

/// <summary>
/// The set of visited states. Threads can add states concurrently, but <see cref="Grow"/> requires exclusive access.
/// </summary>
internal sealed class VisitedStates
{
    private const int BlockBits = 16;
    private const int MaxBlocks = 1 << 15;

    private readonly (int Parent, ushort Step)[]?[] _parents = new (int, ushort)[]?[MaxBlocks];
    private readonly Lock _allocationLock = new();
    private ulong[] _hashes = new ulong[1 << 21];
    private int _count;

    public int Count => _count;

    /// <summary>Gets the maximum number of states that the set can index, which is about 2.1 billion.</summary>
    public static long MaxCount => (long)MaxBlocks << BlockBits;

    public long Bytes => _hashes.Length * 8L + _count * 8L;

    /// <summary>
    /// Gets a value indicating whether the hash table is half full, in which case <see cref="Grow"/> must be called. The free
    /// half lets the worker threads finish their current batches of states first.
    /// </summary>
    public bool IsHalfFull => _count * 2L >= _hashes.Length;

    /// <summary>Adds a state's hash. Returns false if the hash was already present.</summary>
    public bool Add(ulong hash)
    {
        if (hash == 0)
            hash = 1;
        var hashes = _hashes;
        for (var slot = hash & (ulong)(hashes.Length - 1); ; slot = slot + 1 & (ulong)(hashes.Length - 1))
        {
            var existing = Volatile.Read(ref hashes[slot]);
            if (existing == 0)
                existing = Interlocked.CompareExchange(ref hashes[slot], hash, 0);
            if (existing == 0)
                return true;
            if (existing == hash)
                return false;
        }
    }

    /// <summary>
    /// Assigns the next zero-based index to a new state, and records the parent state and the transition that led to it.
    /// </summary>
    public int AssignIndex(int parent, int step)
    {
        var number = Interlocked.Increment(ref _count) - 1;
        var block = number >> BlockBits;
        if (Volatile.Read(ref _parents[block]) is null)
        {
            lock (_allocationLock)
                _parents[block] ??= new (int, ushort)[1 << BlockBits];
        }
        _parents[block]![number & (1 << BlockBits) - 1] = (parent, checked((ushort)step));
        return number;
    }

    /// <summary>Returns the indexes of the transitions that lead from the initial state to the given state.</summary>
    public List<int> GetPathTo(int number)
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

    /// <summary>Doubles the capacity of the hash table.</summary>
    public void Grow()
    {
        var old = _hashes;
        _hashes = new ulong[old.Length * 2];
        foreach (var hash in old)
            if (hash != 0)
                Add(hash);
    }
}
