// Quorums.cs - counting (section 4): votes, each member once, and not at all where another answer that counts knows of a later
// life. Sets of members are bit masks.
namespace Firecloud.Simulator.Explorer;

/// <summary>The quorums of one epoch.</summary>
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

    /// <summary>Every replica, member or not.</summary>
    public int All { get; }

    /// <summary>Every member.</summary>
    public int Everyone { get; }

    public bool this[int members] => _isQuorum[members];

    public static int Life(long vector, int member) => (int)(vector >> 2 * member & 3);

    public static long Raised(long vector, int member, int life) =>
        Life(vector, member) >= life ? vector : vector & ~(3L << 2 * member) | (long)life << 2 * member;

    /// <summary>
    /// Those of the answers that count; the replicas keep the vectors that they answered with in a field, at a shift.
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

    /// <summary>A quorum, which without some one of the answers is none: the moment at which a coordinator acts.</summary>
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

    /// <summary>Some of the answers are a quorum. With lives a set can be one, and a larger set none.</summary>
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
