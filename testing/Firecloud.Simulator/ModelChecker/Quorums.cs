// Counts votes in the model. Each member counts once, and a response is ignored if another response shows a later incarnation of
// its sender. Sets of members are represented as bit masks.
namespace Firecloud.Simulator.ModelChecker;

/// <summary>The precomputed quorums of one epoch's configuration.</summary>
internal sealed class Quorums
{
    private readonly int _members;
    private readonly bool _checksIncarnations;
    private readonly bool _canLoseState;
    private readonly bool[] _isQuorum;
    private readonly bool[] _isJustReached;

    public Quorums(Scope scope, int epoch, ModelRules rules)
    {
        (_members, AllReplicas) = (scope.Members, (1 << scope.Members) - 1);
        (_canLoseState, _checksIncarnations) = (scope.CanLoseState, scope.CanLoseState && rules.IgnoresStaleIncarnations);
        var (configuration, members) = (scope.Configurations[epoch], Enumerable.Range(0, _members));
        AllMembers = configuration.Members.Aggregate(0, (set, i) => set | 1 << i);
        var votes = Enumerable
            .Range(0, AllReplicas + 1)
            .Select(set => members.Where(i => (set >> i & 1) != 0).Sum(configuration.VotesOf))
            .ToArray();
        _isQuorum =
        [
            .. votes.Select(
                (sum, set) =>
                    rules.Quorum switch
                    {
                        QuorumRule.TwoVotes => sum >= 2,
                        QuorumRule.HalfTheMembers => 2 * int.PopCount(set) >= _members,
                        _ => 2 * sum > votes[AllReplicas],
                    }
            ),
        ];
        _isJustReached =
        [
            .. _isQuorum.Select(
                (isQuorum, set) =>
                    isQuorum && Enumerable.Range(0, _members).Any(i => (set >> i & 1) != 0 && !_isQuorum[set & ~(1 << i)])
            ),
        ];
    }

    /// <summary>Gets the bit mask of all replicas, including those that are not members in this epoch.</summary>
    public int AllReplicas { get; }

    /// <summary>Gets the bit mask of the replicas that are members in this epoch.</summary>
    public int AllMembers { get; }

    public bool this[int members] => _isQuorum[members];

    public static int GetIncarnation(long vector, int member) => (int)(vector >> 2 * member & 3);

    public static long WithIncarnation(long vector, int member, int incarnation) =>
        GetIncarnation(vector, member) >= incarnation ? vector : vector & ~(3L << 2 * member) | (long)incarnation << 2 * member;

    /// <summary>
    /// Returns the bit mask of the responses that count toward a quorum, which excludes those from an outdated incarnation of a
    /// replica. Each response's crash vector is read from the replica's state word <c>field</c>, at bit offset <c>shift</c>.
    /// </summary>
    public int GetCountedResponses(State state, int responses, int field, int shift)
    {
        if (!_checksIncarnations)
            return responses;
        var counted = responses;
        for (var i = 0; i < _members; i++)
        {
            for (var k = 0; k < _members; k++)
            {
                if ((responses >> i & 1) == 0 || (responses >> k & 1) == 0)
                    continue;
                if (GetIncarnation(state.Replica(k, field) >> shift, i) > GetIncarnation(state.Replica(i, field) >> shift, i))
                    counted &= ~(1 << i);
            }
        }
        return counted;
    }

    /// <summary>
    /// Returns true if the responses form a quorum, but would not without one of them. This models a coordinator that acts as
    /// soon as the last required response arrives.
    /// </summary>
    public bool IsJustReached(State state, int responses, int field, int shift)
    {
        if (!_canLoseState)
            return _isJustReached[responses];
        if (!_isQuorum[GetCountedResponses(state, responses, field, shift)])
            return false;
        for (var i = 0; i < _members; i++)
        {
            if ((responses >> i & 1) != 0 && !_isQuorum[GetCountedResponses(state, responses & ~(1 << i), field, shift)])
                return true;
        }
        return false;
    }

    /// <summary>
    /// Returns true if any subset of the responses forms a quorum. A subset can be a quorum even if the full set is not, because
    /// one response can invalidate another by showing that its sender has since lost its state.
    /// </summary>
    public bool ContainsQuorum(State state, int responses, int field, int shift)
    {
        if (!_canLoseState)
            return _isQuorum[responses];
        for (var subset = responses; subset > 0; subset = subset - 1 & responses)
        {
            if (_isQuorum[GetCountedResponses(state, subset, field, shift)])
                return true;
        }
        return false;
    }
}
