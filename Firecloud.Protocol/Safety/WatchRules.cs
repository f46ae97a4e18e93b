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
    /// Returns true if a watch is guaranteed to have missed no change. This requires the node to follow the complete change logs
    /// of a quorum, because every chosen write appears in at least one of those logs. Mutation tests cover this rule with the
    /// mutant SuppressGapEvent.
    /// </summary>
    public virtual bool CanContinueWithoutGap(QuorumRules quorums, Votes votes, MemberSet tailedMembers) =>
        quorums.IsQuorum(votes, tailedMembers);

    /// <summary>
    /// Returns true if watches may keep relying on a member's change log after that log has lost entries. A watch needs complete
    /// logs from a quorum, so the log counts only if no watcher needs the lost entries. It is not enough that the other members'
    /// logs still have those entries, because they may lose them too. Mutation tests cover this rule with the mutant
    /// CountMemberWithMissingEntries.
    /// </summary>
    /// <param name="isHarmless">True if all lost entries were written before any of the current watchers started.</param>
    /// <param name="votes">The votes of the members.</param>
    /// <param name="counting">The members whose change logs counted towards the quorum before the entries were lost.</param>
    public virtual bool CountsAfterMissingEntries(bool isHarmless, Votes votes, MemberSet counting) => isHarmless;

    /// <summary>
    /// Returns the version up to which a key's changes count as reported to watchers. This is the last version known to be
    /// chosen. A write with a higher version can still be chosen, even after the node has stopped polling for it. Mutation tests
    /// cover this rule with the mutant IgnoreLateFirstWrite.
    /// </summary>
    public virtual RecordVersion ReportedUpTo(RecordVersion chosen, RecordVersion abandoned) => chosen;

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
    /// because a write that was accepted before the watch started may reach a quorum only afterwards. Mutation tests cover this
    /// rule with the mutant WatchWithoutLookBack.
    /// </summary>
    public virtual int GetLookBackEntries(int retainedEntries) => retainedEntries;

    /// <summary>
    /// Returns the state that is reported to watchers. This is the result of a linearizable read, because a version that one
    /// member has accepted may never be chosen. Mutation tests cover this rule with the mutant WatchReportsUnchosenWrite.
    /// </summary>
    public virtual OperationResult GetReportedState(in OperationResult read, RecordVersion accepted) => read;

    /// <summary>
    /// Returns true if a new watcher must read all watched keys after the node has confirmed that the watch is active. An earlier
    /// read cannot be reused, because changes made between that read and the start of the watch would be missed. Mutation tests
    /// cover this rule with the mutant ReuseListingFromBeforeWatch.
    /// </summary>
    public virtual bool ListsAfterStart(bool hasListed) => true;

    /// <summary>
    /// Returns the epoch that a cell's fingerprint contains for one of its shards. It reveals a shard that has left and returned.
    /// Mutation tests cover this rule with the mutant FingerprintOmitsArrival.
    /// </summary>
    public virtual uint GetFingerprintEpoch(ShardLocation location) => location.Epoch;

    /// <summary>
    /// Returns true if a watch may resume from a token without a gap. The log positions of a cell say nothing about a shard that
    /// was elsewhere. Mutation tests cover this rule with the mutant ResumeAcrossMove.
    /// </summary>
    public virtual bool CanResume(bool hasSameFingerprints) => hasSameFingerprints;

    /// <summary>
    /// Returns true if a watch must read its keys again because of a cell's fingerprint. Mutation tests cover this rule with the
    /// mutant IgnoreFingerprintChange.
    /// </summary>
    public virtual bool RevealsMove(bool hasFingerprintChanged) => hasFingerprintChanged;

    /// <summary>
    /// Returns true if a watch may report a cell's change of a key. Only one cell reports a key between two full reads, because
    /// the responses of two cells are not ordered. Mutation tests cover this rule with the mutant ReportFromBothCells.
    /// </summary>
    public virtual bool MayReport(bool servedAtFullRead, bool servesNow) => servedAtFullRead && servesNow;
}
