using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for deciding which responses and records count towards a quorum.</summary>
internal class QuorumRules
{
    /// <summary>
    /// Returns true if the members have more than half of all votes. A weaker test would let two disjoint sets of members both
    /// decide. Mutation tests cover this rule with the mutant TwoVotesFormQuorum.
    /// </summary>
    public virtual bool IsQuorum(Votes votes, MemberSet members) => votes.IsQuorum(members);

    /// <summary>
    /// Returns true if a response was sent before its sender lost its state and started a new incarnation. Such a response must
    /// not count towards a quorum, because the sender no longer remembers its promise. Mutation tests cover this rule with the
    /// mutant CountStaleIncarnationVotes.
    /// </summary>
    public virtual bool IsOutdated(long knownIncarnation, long responseIncarnation) => knownIncarnation > responseIncarnation;

    /// <summary>
    /// Returns true if a stored record counts towards a quorum. A record that was copied by recovery or repair does not count.
    /// Otherwise, a client could read a value that was never chosen and is later lost. Mutation tests cover this rule with the
    /// mutant CountUnacceptedRecords.
    /// </summary>
    public virtual bool CountsAsAccepted(in StoredRecord stored) => !stored.IsUnaccepted;

    /// <summary>
    /// Returns true if a scan may return a record, which requires a quorum to have accepted it. A record that only a minority
    /// stores may be a deleted value that the other members have already purged. Mutation tests cover this rule with the mutant
    /// ScanWithoutQuorumAgreement.
    /// </summary>
    public virtual bool ScanProvesChosen(Votes votes, MemberSet acceptors) => IsQuorum(votes, acceptors);
}
