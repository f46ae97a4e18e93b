using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for deciding which responses and records count towards a quorum.</summary>
internal class QuorumRules
{
    /// <summary>
    /// Returns true if the members have more than half of all votes. A weaker test would let two disjoint sets of members both
    /// decide. Mutant: TwoVotesFormQuorum.
    /// </summary>
    public virtual bool IsQuorum(Votes votes, MemberSet members) => votes.IsQuorum(members);

    /// <summary>
    /// Returns the member that a response is attributed to. This must be the authenticated sender rather than the last relay, or
    /// one vote could count twice. Mutant: TwoVotesFormQuorum.
    /// </summary>
    public virtual int GetSender(ReplicaResponse response) => response.From;

    /// <summary>
    /// Returns true if a response comes from an outdated incarnation of a member. Such a response must not count, because the
    /// member has since lost the promise that it made. Mutant: CountStaleIncarnationVotes.
    /// </summary>
    public virtual bool IsOutdated(long knownIncarnation, long responseIncarnation) => knownIncarnation > responseIncarnation;

    /// <summary>
    /// Returns true if a stored record counts towards a quorum. A record that was copied rather than accepted must not count, or
    /// a value that was never chosen could be read and then lost. Mutant: CountUnacceptedRecords.
    /// </summary>
    public virtual bool CountsAsAccepted(in StoredRecord stored) => !stored.IsUnaccepted;

    /// <summary>
    /// Returns the members whose returned records may be used. Records from outdated incarnations are excluded, because they may
    /// have been deleted and purged on all other members. Mutant: UseStaleIncarnationRecords.
    /// </summary>
    public virtual MemberSet GetUsableResponders(MemberSet counted, MemberSet responded) => counted;

    /// <summary>
    /// Returns true if a scan may return a record, which requires a quorum to have accepted it. A record on fewer members may
    /// have been deleted and purged on all others. Mutant: ScanWithoutQuorumAgreement.
    /// </summary>
    public virtual bool ScanProvesChosen(Votes votes, MemberSet acceptors) => IsQuorum(votes, acceptors);
}
