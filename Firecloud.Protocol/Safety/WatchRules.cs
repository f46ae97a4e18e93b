using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for reporting every chosen change to watchers.</summary>
internal class WatchRules
{
    /// <summary>
    /// Returns true if a logged write is settled, which means that its version or a newer one has been read. Until then, the
    /// write may still be chosen and the key must be polled. Mutant: SettleLogEntryAfterAnyRead.
    /// </summary>
    public virtual bool IsSettled(EntryVersion chosen, EntryVersion accepted) => chosen >= accepted;

    /// <summary>
    /// Returns true if a watch can continue without a gap event. This requires the node to follow the complete change logs of a
    /// quorum. Every chosen write appears in at least one of those logs, so no change is missed. Mutant: SuppressGapEvent.
    /// </summary>
    public virtual bool CanContinueWithoutGap(QuorumRules quorums, Votes votes, MemberSet tailedMembers) =>
        quorums.IsQuorum(votes, tailedMembers);

    /// <summary>
    /// Returns true if a member still counts towards the watch quorum after entries of its change log were lost. If a watcher may
    /// need those entries, the member is excluded until the watchers have received a gap event and read their keys again. The
    /// other members' logs cannot compensate, because they may lose their entries for the same write later. Mutant:
    /// CountMemberWithMissingEntries.
    /// </summary>
    /// <param name="isHarmless">True if all lost entries are older than the start of every watcher.</param>
    /// <param name="votes">The votes of the members.</param>
    /// <param name="counting">The members that counted before the loss.</param>
    public virtual bool CountsAfterMissingEntries(bool isHarmless, Votes votes, MemberSet counting) => isHarmless;

    /// <summary>
    /// Returns the version up to which the watch hub ignores new log entries of a key. This is the last version known to be
    /// chosen. A later version is not ignored even if the hub has stopped polling for it, because that write can still be chosen.
    /// Mutant: IgnoreLateFirstWrite.
    /// </summary>
    public virtual EntryVersion ReportedUpTo(EntryVersion chosen, EntryVersion abandoned) => chosen;

    /// <summary>
    /// Returns true if a log position refers to the current change log. A member starts a new log at every restart, which
    /// invalidates all earlier positions. Mutant: ResumeInDifferentChangeLog.
    /// </summary>
    public virtual bool IsSameLog(ulong remote, ulong local) => remote == local;

    /// <summary>
    /// Returns the log position to include in a resume token. This is the position of the first entry whose write may not have
    /// been reported to watchers yet. Mutant: ResumeTokenSkipsUnsettledEntries.
    /// </summary>
    public virtual long GetTokenPosition(long firstUnsettled, long next) => firstUnsettled;

    /// <summary>
    /// Returns the number of past log entries that a node reads when it starts tailing a change log. Recently accepted writes
    /// may still be chosen later. Mutant: WatchWithoutLookBack.
    /// </summary>
    public virtual int GetLookBackEntries(int retainedEntries) => retainedEntries;

    /// <summary>
    /// Returns the state that is reported to watchers. This is the result of a linearizable read, because a version that one
    /// member has accepted may never be chosen. Mutant: WatchReportsUnchosenWrite.
    /// </summary>
    public virtual OperationResult GetReportedState(in OperationResult read, EntryVersion accepted) => read;

    /// <summary>
    /// Returns true if a new watcher must list its keys after the node's first response, even if it has listed them before.
    /// Changes between an earlier listing and that response would be missed. Mutant: ReuseListingFromBeforeWatch.
    /// </summary>
    public virtual bool ListsAfterStart(bool hasListed) => true;
}
