// Counts votes in the model. Each member counts once, and a response is ignored if another response shows a later incarnation of
// its sender. Sets of members are represented as bit masks.
namespace Firecloud.Simulator.Explorer;

/// <summary>The precomputed quorums of one epoch's configuration.</summary>
internal sealed class Quorums
{
    private readonly int _members;
    private readonly bool _countsLives;
    private readonly bool _losesMemory;
    private readonly bool[] _isQuorum;
    private readonly bool[] _isJustOne;

    public Quorums(Scope scope, int epoch, ModelRules rules)
    {
        (_members, All) = (scope.Members, (1 << scope.Members) - 1);
        (_losesMemory, _countsLives) = (scope.LosesMemory, scope.LosesMemory && rules.IsOutdated);
        var (configuration, members) = (scope.Configurations[epoch], Enumerable.Range(0, _members));
        Everyone = configuration.Members.Aggregate(0, (set, i) => set | 1 << i);
        var votes = Enumerable
            .Range(0, All + 1)
            .Select(set => members.Where(i => (set >> i & 1) != 0).Sum(configuration.VotesOf))
            .ToArray();
        _isQuorum =
        [
            .. votes.Select(
                (sum, set) =>
                    rules.IsQuorum switch
                    {
                        Majority.TwoVotes => sum >= 2,
                        Majority.HalfTheMembers => 2 * int.PopCount(set) >= _members,
                        _ => 2 * sum > votes[All],
                    }
            ),
        ];
        _isJustOne =
        [
            .. _isQuorum.Select(
                (isQuorum, set) =>
                    isQuorum && Enumerable.Range(0, _members).Any(i => (set >> i & 1) != 0 && !_isQuorum[set & ~(1 << i)])
            ),
        ];
    }

    /// <summary>Gets the bit mask of all replicas, including those that are not members in this epoch.</summary>
    public int All { get; }

    /// <summary>Gets the bit mask of the replicas that are members in this epoch.</summary>
    public int Everyone { get; }

    public bool this[int members] => _isQuorum[members];

    public static int Life(long vector, int member) => (int)(vector >> 2 * member & 3);

    public static long Raised(long vector, int member, int life) =>
        Life(vector, member) >= life ? vector : vector & ~(3L << 2 * member) | (long)life << 2 * member;

    /// <summary>
    /// Returns the responses that do not come from a stale incarnation. The field and shift locate the crash vector that each
    /// replica sent with its response.
    /// </summary>
    public int Counted(State state, int answers, int field, int shift)
    {
        if (!_countsLives)
            return answers;
        var counted = answers;
        for (var i = 0; i < _members; i++)
        {
            for (var k = 0; k < _members; k++)
            {
                if ((answers >> i & 1) == 0 || (answers >> k & 1) == 0)
                    continue;
                if (Life(state.Replica(k, field) >> shift, i) > Life(state.Replica(i, field) >> shift, i))
                    counted &= ~(1 << i);
            }
        }
        return counted;
    }

    /// <summary>
    /// Returns true if the responses form a quorum that would be lost by removing one particular response. A coordinator acts
    /// when such a quorum is first reached.
    /// </summary>
    public bool IsJustReached(State state, int answers, int field, int shift)
    {
        if (!_losesMemory)
            return _isJustOne[answers];
        if (!_isQuorum[Counted(state, answers, field, shift)])
            return false;
        for (var i = 0; i < _members; i++)
        {
            if ((answers >> i & 1) != 0 && !_isQuorum[Counted(state, answers & ~(1 << i), field, shift)])
                return true;
        }
        return false;
    }

    /// <summary>
    /// Returns true if any subset of the responses forms a quorum. Subsets must be checked because an additional response can
    /// reveal that another response comes from a stale incarnation.
    /// </summary>
    public bool HasAny(State state, int answers, int field, int shift)
    {
        if (!_losesMemory)
            return _isQuorum[answers];
        for (var some = answers; some > 0; some = some - 1 & answers)
        {
            if (_isQuorum[Counted(state, some, field, shift)])
                return true;
        }
        return false;
    }
}
