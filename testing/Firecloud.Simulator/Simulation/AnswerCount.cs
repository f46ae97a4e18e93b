// AnswerCount.cs - could a coordinator count these answers as a quorum (protocol.md section 4)? Written anew, not with the
// product's Tally: what one of the two has wrong the other may have right.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

/// <summary>One member's answer.</summary>
/// <param name="Member">Its index.</param>
/// <param name="Lives">The lives it knew; equal vectors are one object.</param>
/// <param name="Version">What it held, where that was asked.</param>
internal readonly record struct MemberAnswer(int Member, Lives Lives, EntryVersion Version);

internal static class AnswerCount
{
    /// <summary>
    /// True where there are answers, one per member and none of a life that another of them outdates, that amount to a quorum.
    /// Any may be lost, or come first: so it is enough that there is such a choice.
    /// </summary>
    /// <param name="answers">All that were sent.</param>
    /// <param name="votes">The members' votes.</param>
    /// <param name="ofAll">Not a quorum but all members are wanted.</param>
    /// <param name="below">Only answers with an older version than this one; any where it is none.</param>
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
