using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for reporting every chosen change to watchers.</summary>
internal class WatchRules
{
    /// <summary>
    /// Returns true if a watch can stop rereading a key, because a read has returned the version that a replica reported as
    /// accepted, or a newer one. Until then, the reported write may still be chosen. Mutation tests cover this rule with the
    /// mutant SettleLogEntryAfterAnyRead.
    /// </summary>
    public virtual bool IsSettled(RecordVersion chosen, RecordVersion accepted) => chosen >= accepted;

    /// <summary>
    /// Returns true if a watch reports a key as deleted after a read has found no value. This requires a reported value or a
    /// logged deletion, because the read may otherwise just precede the write that creates the key. Mutation tests cover this
    /// rule with the mutant ReportNewKeyAsDeleted.
    /// </summary>
    public virtual bool IsDeleted(bool hasReportedValue, bool hasLoggedDeletion) => hasReportedValue || hasLoggedDeletion;

    /// <summary>
    /// Returns true if a watch is guaranteed to have missed no change. This requires the node to follow the complete change logs
    /// of a quorum, because every chosen write appears in at least one of those logs. Mutation tests cover this rule with the
    /// mutant SuppressGapEvent.
    /// </summary>
    public virtual bool CanContinueWithoutGap(QuorumRules quorums, Votes votes, MemberSet tailedMembers) =>
        quorums.IsQuorum(votes, tailedMembers);

    /// <summary>
    /// Returns true if a log position refers to the current change log. A member starts a new log at every restart, which
    /// invalidates all earlier positions. Mutation tests cover this rule with the mutant ResumeInDifferentChangeLog.
    /// </summary>
    public virtual bool IsSameLog(ulong remote, ulong local) => remote == local;

    /// <summary>
    /// Returns true if a watch may report a key change received from a cell. The cell must serve the key now and must have served
    /// it when the watch last read all its keys, because changes from different cells are not ordered. Mutation tests cover this
    /// rule with the mutant ReportFromBothCells.
    /// </summary>
    public virtual bool MayReport(bool servedAtFullRead, bool servesNow) => servedAtFullRead && servesNow;
}
