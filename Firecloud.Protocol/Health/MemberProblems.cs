using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Health;

/// <summary>The health problem that each member last reported. The default value has no problems.</summary>
internal readonly record struct MemberProblems
{
    private const int BitsPerMember = 8;

    private ulong Bits { get; init; }

    /// <summary>Gets the members whose problem delays their responses.</summary>
    public MemberSet Slow => Find(problem => problem.IsSlow());

    /// <summary>Gets the members whose votes cannot complete a write.</summary>
    public MemberSet Stalled => Find(problem => problem == HealthProblem.StalledDisk);

    public HealthProblem this[int member] => (HealthProblem)(byte)(Bits >> (member * BitsPerMember));

    public MemberProblems With(int member, HealthProblem problem) =>
        new() { Bits = Bits ^ ((ulong)(this[member] ^ problem) << (member * BitsPerMember)) };

    /// <summary>
    /// Returns the slow members that no quorum needs, starting with the worst problem. They own no shards and serve no reads.
    /// </summary>
    /// <param name="usable">The members that are reachable and voting.</param>
    /// <param name="votes">The votes of the members.</param>
    public MemberSet SelectDemoted(MemberSet usable, Votes votes)
    {
        var problems = this;
        var demoted = MemberSet.Empty;
        foreach (var member in (Slow & usable).OrderByDescending(member => problems[member]))
        {
            if (votes.IsQuorum(usable - demoted.With(member)))
                demoted = demoted.With(member);
        }
        return demoted;
    }

    private MemberSet Find(Predicate<HealthProblem> matches)
    {
        var members = MemberSet.Empty;
        for (var member = 0; member < Votes.MaxMembers; member++)
        {
            if (matches(this[member]))
                members = members.With(member);
        }
        return members;
    }
}
