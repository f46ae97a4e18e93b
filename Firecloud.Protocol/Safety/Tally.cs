using System.Runtime.CompilerServices;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>
/// Counts the votes of the members that have responded to one quorum call. Each member counts at most once. A vote is ignored if
/// another response shows that the voter has since lost its state.
/// </summary>
/// <remarks>This is a mutable struct. Each call stores one instance, which must never be copied.</remarks>
internal struct Tally
{
    private CrashVectorArray _crashVectors;

    /// <summary>Gets the members that have responded.</summary>
    public MemberSet Responded { get; private set; }

    /// <summary>Records a member's response. A later response from the same member replaces the earlier one.</summary>
    public void Add(int member, CrashVector crashVector)
    {
        _crashVectors[member] = crashVector;
        Responded = Responded.With(member);
    }

    public void Clear() => this = default;

    /// <summary>
    /// Returns the members whose responses count towards a quorum. A member is excluded if another response shows that the member
    /// has lost its state since it responded.
    /// </summary>
    public readonly MemberSet GetCountedMembers(Votes votes, Rules? rules = null)
    {
        rules ??= Rules.Protocol;
        var counted = Responded;
        for (var i = 0; i < votes.Members; i++)
        {
            if (!Responded.Contains(i))
                continue;
            var incarnation = _crashVectors[i]![i];
            for (var j = 0; j < votes.Members; j++)
            {
                // Equal crash vectors are interned (see CrashVectorInterner), so a reference comparison handles the common case.
                if (!Responded.Contains(j) || ReferenceEquals(_crashVectors[i], _crashVectors[j]))
                    continue;
                if (rules.Quorums.IsOutdated(_crashVectors[j]![i], incarnation))
                    counted = counted.Without(i);
            }
        }
        return counted;
    }

    /// <summary>Returns true if the members whose responses count form a quorum.</summary>
    public readonly bool IsQuorum(Votes votes, Rules? rules = null) =>
        (rules ?? Rules.Protocol).Quorums.IsQuorum(votes, GetCountedMembers(votes, rules));

    /// <summary>
    /// Returns true if the responses from <paramref name="members"/> form a quorum. A response is ignored if its sender has since
    /// lost its state.
    /// </summary>
    /// <remarks>
    /// All responses are used to detect that a member has lost its state, including responses from outside
    /// <paramref name="members"/>.
    /// </remarks>
    public readonly bool IsQuorum(Votes votes, MemberSet members, Rules? rules = null) =>
        (rules ?? Rules.Protocol).Quorums.IsQuorum(votes, GetCountedMembers(votes, rules) & members);

    [InlineArray(Votes.MaxMembers)]
    private struct CrashVectorArray
    {
        private CrashVector? _first;
    }
}
