// Determines whether a coordinator could count a set of responses as a quorum. This implementation is deliberately independent of
// the production Tally class, so that the two are unlikely to share a bug.
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Engine;

/// <summary>A response that one member sent to a coordinator.</summary>
/// <param name="Member">The index of the member that sent the response.</param>
/// <param name="CrashVector">
/// The crash vector in the response. Vectors are interned, so equal vectors are the same object.
/// </param>
/// <param name="Version">The version that the member stored for the key, if the request asked for it.</param>
internal readonly record struct MemberResponse(int Member, CrashVector CrashVector, RecordVersion Version);

internal static class QuorumOracle
{
    /// <summary>
    /// Returns true if some subset of the responses forms a quorum. A valid subset has at most one response per member, and
    /// contains no response that the crash vector of another marks as stale. Every subset is considered, because responses can be
    /// lost or reordered.
    /// </summary>
    /// <param name="responses">All responses that were sent.</param>
    /// <param name="votes">The votes of the members.</param>
    /// <param name="requireAllMembers">True to require a response from every member instead of a quorum.</param>
    /// <param name="versionBound">
    /// An exclusive upper bound on the version of the responses to consider, or the default value for no bound.
    /// </param>
    public static bool CanFormQuorum(
        List<MemberResponse> responses,
        Votes votes,
        bool requireAllMembers,
        RecordVersion versionBound = default
    )
    {
        var (members, crashVector, hasSameCrashVectors) = (MemberSet.Empty, (CrashVector?)null, true);
        foreach (var response in responses)
        {
            if (!versionBound.IsNone && response.Version >= versionBound)
                continue;
            members = members.With(response.Member);
            hasSameCrashVectors &= crashVector is null || ReferenceEquals(crashVector, response.CrashVector);
            crashVector = response.CrashVector;
        }
        if (!IsSufficient(members, votes, requireAllMembers))
            return false;
        return hasSameCrashVectors
            || CanSelectQuorum(
                responses.FindAll(a => versionBound.IsNone || a.Version < versionBound),
                votes,
                requireAllMembers,
                0,
                []
            );
    }

    private static bool CanSelectQuorum(
        List<MemberResponse> responses,
        Votes votes,
        bool requireAllMembers,
        int member,
        List<MemberResponse> selected
    )
    {
        if (IsSufficient(selected.Aggregate(MemberSet.Empty, (members, a) => members.With(a.Member)), votes, requireAllMembers))
            return true;
        if (member == votes.Members)
            return false;
        foreach (var response in responses)
        {
            if (response.Member != member || selected.Exists(other => ShowsStale(other, response) || ShowsStale(response, other)))
                continue;
            selected.Add(response);
            if (CanSelectQuorum(responses, votes, requireAllMembers, member + 1, selected))
                return true;
            selected.RemoveAt(selected.Count - 1);
        }
        var canSkipMember = !requireAllMembers || !votes.AllMembers.Contains(member);
        return canSkipMember && CanSelectQuorum(responses, votes, requireAllMembers, member + 1, selected);
    }

    private static bool ShowsStale(in MemberResponse witness, in MemberResponse candidate) =>
        witness.CrashVector[candidate.Member] > candidate.CrashVector[candidate.Member];

    private static bool IsSufficient(MemberSet members, Votes votes, bool requireAllMembers) =>
        requireAllMembers ? members == votes.AllMembers : votes.IsQuorum(members);
}
