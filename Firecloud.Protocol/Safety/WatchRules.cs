using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for reporting every chosen change to watchers.</summary>
internal class WatchRules
{
    /// <summary>
    /// Returns true if a write in a change log needs no further polling, because a read has returned that version or a newer one.
    /// Until then, the write may still be chosen. Mutation tests cover this rule with the mutant SettleLogEntryAfterAnyRead.
    /// </summary>
    public virtual bool IsSettled(EntryVersion chosen, EntryVersion accepted) => chosen >= accepted;

    /// <summary>
    /// Returns true if a watch is guaranteed to have missed no change. This requires the node to follow the complete change logs
    /// of a quorum, because every chosen write appears in at least one of those logs. Mutation tests cover this rule with the
    /// mutant SuppressGapEvent.
    /// </summary>
    public virtual bool CanContinueWithoutGap(QuorumRules quorums, Votes votes, MemberSet tailedMembers) =>
        quorums.IsQuorum(votes, tailedMembers);

    /// <summary>
    /// Returns true if a member's change log still counts towards the quorum of logs that watches need, after the log has lost
    /// entries. The log counts only if no watcher needs the lost entries. Relying on the other members' logs would be unsafe,
    /// because they may later lose the same entries. Mutation tests cover this rule with the mutant
    /// CountMemberWithMissingEntries.
    /// </summary>
    /// <param name="isHarmless">True if all lost entries were written before any of the current watchers started.</param>
    /// <param name="votes">The votes of the members.</param>
    /// <param name="counting">The members whose change logs counted towards the quorum before the entries were lost.</param>
    public virtual bool CountsAfterMissingEntries(bool isHarmless, Votes votes, MemberSet counting) => isHarmless;

    /// <summary>
    /// Returns the highest version of a key for which new change log entries can be ignored. This is the last version known to be
    /// chosen. A write with a higher version can still be chosen, even after the node has stopped polling for it. Mutation tests
    /// cover this rule with the mutant IgnoreLateFirstWrite.
    /// </summary>
    public virtual EntryVersion ReportedUpTo(EntryVersion chosen, EntryVersion abandoned) => chosen;

    /// <summary>
    /// Returns true if a log position refers to the current change log. A member starts a new log at every restart, which
    /// invalidates all earlier positions. Mutation tests cover this rule with the mutant ResumeInDifferentChangeLog.
    /// </summary>
    public virtual bool IsSameLog(ulong remote, ulong local) => remote == local;

    /// <summary>
    /// Returns the log position to include in a resume token. This is the position of the first entry whose write may not have
    /// been reported to watchers yet. Mutation tests cover this rule with the mutant ResumeTokenSkipsUnsettledEntries.
    /// </summary>
    public virtual long GetTokenPosition(long firstUnsettled, long next) => firstUnsettled;

    /// <summary>
    /// Returns the number of existing entries that a node reads when it starts following a change log. These entries are needed
    /// because a write that was accepted before the start may be chosen after it. Mutation tests cover this rule with the mutant
    /// WatchWithoutLookBack.
    /// </summary>
    public virtual int GetLookBackEntries(int retainedEntries) => retainedEntries;

    /// <summary>
    /// Returns the state that is reported to watchers. This is the result of a linearizable read, because a version that one
    /// member has accepted may never be chosen. Mutation tests cover this rule with the mutant WatchReportsUnchosenWrite.
    /// </summary>
    public virtual OperationResult GetReportedState(in OperationResult read, EntryVersion accepted) => read;

    /// <summary>
    /// Returns true if a new watcher must list its keys after the node has confirmed the start of the watch. A listing from
    /// before the start cannot be reused, because changes between that listing and the start would be missed. Mutation tests
    /// cover this rule with the mutant ReuseListingFromBeforeWatch.
    /// </summary>
    public virtual bool ListsAfterStart(bool hasListed) => true;
}
