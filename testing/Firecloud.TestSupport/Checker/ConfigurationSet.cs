// The configurations that the linearizability search has already visited. This is Lowe's (2017) memoization of the Wing and Gong
// algorithm.
//
// A configuration consists of the set of linearized operations and the register state. The search can skip a configuration that
// it reaches a second time, or with fewer indeterminate operations left to use than on an earlier visit.
//
// Configurations are stored exactly, not as hashes. They stay small because completed operations are linearized almost in call
// order, so one number represents the whole linearized prefix.
namespace Firecloud.TestSupport.Checker;

internal sealed class ConfigurationSet(int certainCount, int indeterminateCount)
{
    private readonly HashSet<ulong[]> _seen = new(WordsComparer.Instance);

    // For each configuration that ends with a completed operation, the sets of indeterminate operations used by its visits.
    private readonly Dictionary<ulong[], List<ulong[]>> _visits = new(WordsComparer.Instance);
    private readonly ulong[] _certain = new ulong[(certainCount >> 6) + 1];
    private readonly ulong[] _indeterminate = new ulong[(indeterminateCount >> 6) + 1];
    private readonly Dictionary<RegisterState, uint> _states = [];

    public int Count => _seen.Count + _visits.Count;

    public bool IsCertainPlaced(int i) => (_certain[i >> 6] >> (i & 63) & 1) != 0;

    /// <summary>Returns true if the operation was placed, or was settled by an operation that was placed.</summary>
    public bool IsIndeterminateUsed(int i) => (_indeterminate[i >> 6] >> (i & 63) & 1) != 0;

    public void ToggleCertain(int i) => _certain[i >> 6] ^= 1UL << (i & 63);

    public void ToggleIndeterminate(int i) => _indeterminate[i >> 6] ^= 1UL << (i & 63);

    /// <param name="firstMissing">The index of the first completed operation, in call order, that is not linearized yet.</param>
    /// <param name="state">The current register state.</param>
    /// <param name="pending">
    /// The index of the operation that was just linearized, if its outcome is unknown. Otherwise -1. The next operation must
    /// depend on this operation's effect.
    /// </param>
    /// <param name="beforePending">
    /// The register state before the operation at index <paramref name="pending"/> was applied.
    /// </param>
    /// <returns>False if the search has already visited this configuration.</returns>
    public bool Add(int firstMissing, RegisterState state, int pending, RegisterState beforePending)
    {
        var from = firstMissing >> 6;
        var to = _certain.Length;
        while (to > from && _certain[to - 1] == 0)
            to--;
        var key = new ulong[2 + to - from + (pending < 0 ? 0 : _indeterminate.Length)];
        key[0] = (ulong)(uint)firstMissing << 32 | StateId(state);
        key[1] = pending < 0 ? 0 : (ulong)(uint)(pending + 1) << 32 | StateId(beforePending);
        _certain.AsSpan(from, to - from).CopyTo(key.AsSpan(2));
        if (pending < 0)
            return AddVisit(key);
        _indeterminate.CopyTo(key.AsSpan(2 + to - from));
        return _seen.Add(key);
    }

    private bool AddVisit(ulong[] key)
    {
        if (!_visits.TryGetValue(key, out var visits))
        {
            _visits.Add(
                key,
                [
                    [.. _indeterminate],
                ]
            );
            return true;
        }
        if (visits.Exists(earlier => IsSubset(earlier, _indeterminate)))
            return false;
        visits.RemoveAll(earlier => IsSubset(_indeterminate, earlier));
        visits.Add([.. _indeterminate]);
        return true;
    }

    private static bool IsSubset(ulong[] part, ulong[] whole)
    {
        for (var i = 0; i < part.Length; i++)
        {
            if ((part[i] & ~whole[i]) != 0)
                return false;
        }
        return true;
    }

    private uint StateId(RegisterState state)
    {
        if (!_states.TryGetValue(state, out var id))
            _states.Add(state, id = (uint)_states.Count);
        return id;
    }

    private sealed class WordsComparer : IEqualityComparer<ulong[]>
    {
        public static readonly WordsComparer Instance = new();

        public bool Equals(ulong[]? x, ulong[]? y) => x.AsSpan().SequenceEqual(y);

        public int GetHashCode(ulong[] obj)
        {
            var hash = 14695981039346656037UL;
            foreach (var word in obj)
            {
                // Only the low 32 bits become the hash code, and multiplication never carries high bits into them. The shift
                // below mixes in the high bits, which hold the operation indexes.
                hash = unchecked((hash ^ word) * 0x9E3779B97F4A7C15UL);
                hash ^= hash >> 32;
            }
            return (int)(uint)hash;
        }
    }
}
