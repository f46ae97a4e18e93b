// Determines whether a coordinator could count a set of responses as a quorum. This implementation is deliberately independent of
// the production Tally class, so that the two are unlikely to share a bug.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

/// <summary>A response that one member sent to a coordinator.</summary>
/// <param name="Member">The index of the member that sent the response.</param>
/// <param name="Lives">The crash vector in the response. Vectors are interned, so equal vectors are the same object.</param>
/// <param name="Version">The version that the member stored for the key, if the request asked for it.</param>
internal readonly record struct MemberAnswer(int Member, Lives Lives, EntryVersion Version);

internal static class AnswerCount
{
    /// <summary>
    /// Returns true if some subset of the responses forms a quorum, with one response per member and no response from an
    /// incarnation that another selected response shows to be stale. Any subset is sufficient, because responses can be lost or
    /// reordered.
    /// </summary>
    /// <param name="answers">All responses that were sent.</param>
    /// <param name="votes">The votes of the members.</param>
    /// <param name="ofAll">True to require a response from every member instead of a quorum.</param>
    /// <param name="below">
    /// An exclusive upper bound on the version of the responses to consider, or the default value for no bound.
    /// </param>
    public static bool CanCount(List<MemberAnswer> answers, Votes votes, bool ofAll, EntryVersion below = default)
    {
        var (members, lives, same) = (0u, (Lives?)null, true);
        foreach (var answer in answers)
        {
            if (!below.IsNone && answer.Version >= below)
                continue;
            members |= 1u << answer.Member;
            same &= lives is null || ReferenceEquals(lives, answer.Lives);
            lives = answer.Lives;
        }
        if (!Suffices(members, votes, ofAll))
            return false;
        return same || CanChoose(answers.FindAll(a => below.IsNone || a.Version < below), votes, ofAll, 0, []);
    }

    private static bool CanChoose(List<MemberAnswer> answers, Votes votes, bool ofAll, int member, List<MemberAnswer> chosen)
    {
        if (Suffices(chosen.Aggregate(0u, (mask, a) => mask | 1u << a.Member), votes, ofAll))
            return true;
        if (member == votes.Members)
            return false;
        foreach (var answer in answers)
        {
            if (answer.Member != member || chosen.Exists(other => Outdates(other, answer) || Outdates(answer, other)))
                continue;
            chosen.Add(answer);
            if (CanChoose(answers, votes, ofAll, member + 1, chosen))
                return true;
            chosen.RemoveAt(chosen.Count - 1);
        }
        var mayLack = !ofAll || (votes.AllMembers >> member & 1) == 0;
        return mayLack && CanChoose(answers, votes, ofAll, member + 1, chosen);
    }

    private static bool Outdates(in MemberAnswer knowing, in MemberAnswer old) =>
        knowing.Lives[old.Member] > old.Lives[old.Member];

    private static bool Suffices(uint members, Votes votes, bool ofAll) =>
        ofAll ? members == votes.AllMembers : votes.IsQuorum(members);
}
