using Firecloud.Common.Primitives;

namespace Firecloud.Protocol.Model;

/// <summary>The number of votes of each member. A quorum is any set of members with more than half of all votes.</summary>
/// <remarks>
/// Any two quorums have a member in common. See Gifford, "Weighted Voting for Replicated Data" (1979), and "Voting" in
/// docs/internals/protocol.md.
/// </remarks>
internal sealed class Votes
{
    /// <summary>The maximum number of members in a replica group. Fixed-size arrays use this length.</summary>
    public const int MaxMembers = 8;

    private readonly int[] _votes;

    /// <summary>Creates a vote distribution in which every slot has a member.</summary>
    /// <param name="votes">The number of votes of each member slot, from 0 to 100. The list must have 1 to 8 entries.</param>
    /// <exception cref="ArgumentException">
    /// The number of slots or a vote count is out of range, or all vote counts are 0.
    /// </exception>
    public Votes(IReadOnlyList<int> votes)
        : this(votes, MemberSet.All) { }

    /// <summary>Creates a vote distribution that may contain vacant slots.</summary>
    /// <param name="votes">The number of votes of each member slot, from 0 to 100. The list must have 1 to 8 entries.</param>
    /// <param name="members">The occupied slots. Vacant slots must have 0 votes.</param>
    /// <exception cref="ArgumentException">
    /// The number of slots or a vote count is out of range, or all vote counts are 0.
    /// </exception>
    internal Votes(IReadOnlyList<int> votes, MemberSet members)
    {
        if (votes.Count is < 1 or > MaxMembers)
        {
            throw new ArgumentException(
                $"The replica group has {votes.Count} members, but it must have between 1 and {MaxMembers}."
            );
        }
        foreach (var voteCount in votes)
        {
            if (voteCount is < 0 or > 100)
                throw new ArgumentException($"A member has {voteCount} votes, but the number must be between 0 and 100.");
        }
        _votes = [.. votes];
        Total = _votes.Sum();
        if (Total == 0)
            throw new ArgumentException("All members have 0 votes, so no quorum exists. Give at least one member a vote.");
        Quorum = Total / 2 + 1;
        AllMembers = members & MemberSet.FirstN(_votes.Length);
        Invariant.That(CountVotes(MemberSet.All - AllMembers) == 0);
        var maxVotes = _votes.Max();
        Master = _votes.Count(v => v == maxVotes) == 1 ? Array.IndexOf(_votes, maxVotes) : -1;
    }

    /// <summary>Gets the number of member slots, including slots that are vacant because their member was removed.</summary>
    public int Members => _votes.Length;

    /// <summary>Gets the sum of the votes of all members.</summary>
    public int Total { get; }

    /// <summary>Gets the number of votes that a quorum requires, which is more than half of <see cref="Total"/>.</summary>
    public int Quorum { get; }

    /// <summary>Gets the indexes of all current members.</summary>
    public MemberSet AllMembers { get; }

    /// <summary>Gets the number of votes of a member.</summary>
    /// <param name="member">The zero-based member index. An index beyond the last slot has 0 votes.</param>
    public int this[int member] => member < _votes.Length ? _votes[member] : 0;

    /// <summary>Returns the sum of the votes of a set of members.</summary>
    /// <param name="members">The set of members.</param>
    public int CountVotes(MemberSet members)
    {
        var sum = 0;
        foreach (var member in members)
            sum += this[member];
        return sum;
    }

    /// <summary>Returns true if the given members form a quorum.</summary>
    /// <param name="members">The set of members.</param>
    public bool IsQuorum(MemberSet members) => CountVotes(members) >= Quorum;

    /// <summary>
    /// Gets the index of the master, or -1 if there is none. The master is the member with more votes than any other, and it
    /// breaks ties.
    /// </summary>
    public int Master { get; }

    /// <summary>
    /// Returns true if every quorum of this vote distribution shares a member with every quorum of another distribution.
    /// </summary>
    /// <param name="other">The vote distribution of another epoch.</param>
    internal bool QuorumsIntersect(Votes other)
    {
        var slots = MemberSet.FirstN(MaxMembers);
        foreach (var members in slots.GetSubsets())
        {
            if (IsQuorum(members) && other.IsQuorum(slots - members))
                return false;
        }
        return true;
    }

    /// <summary>
    /// Returns the number of distinct quorums that the given members can form. Members without votes are ignored.
    /// </summary>
    /// <param name="members">The set of members.</param>
    internal int CountQuorums(MemberSet members)
    {
        MemberSet voters = [.. members.Where(member => this[member] > 0)];
        return voters.GetSubsets().Count(IsQuorum);
    }

    /// <summary>Returns the number of members in the smallest quorum.</summary>
    internal int GetMinQuorumSize() => AllMembers.GetSubsets().Where(IsQuorum).Min(members => members.Count);

    /// <summary>Returns a copy of the vote counts, indexed by member slot.</summary>
    internal int[] ToArray() => [.. _votes];

    /// <summary>Returns true if both distributions assign the same number of votes to every slot.</summary>
    internal bool HasSameVotes(Votes other)
    {
        for (var i = 0; i < MaxMembers; i++)
        {
            if (this[i] != other[i])
                return false;
        }
        return true;
    }

    /// <summary>Returns the vote counts separated by commas, for example "2,1,1,1".</summary>
    public override string ToString() => string.Join(',', _votes);
}
