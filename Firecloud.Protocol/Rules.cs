// Each member of Rules implements one protocol rule that looks optional but is required for correctness. Production code uses
// only the instance Rules.Protocol, and no public API accepts another.
//
// The simulator derives mutants that each disable one rule, and verifies that it detects the resulting violation. The mutants are
// listed in docs/internals/testing.md and under "Mutants" in docs/internals/protocol.md.
//
// Any change to this file changes the protocol and must be validated with the simulator.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Owner;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Watch;

namespace Firecloud.Protocol;

/// <summary>
/// The protocol rules that linearizability depends on. The members are virtual so that tests can disable individual rules.
/// </summary>
internal class Rules
{
    /// <summary>The standard rules, which production code always uses.</summary>
    public static readonly Rules Protocol = new();

    protected Rules() { }

    // ---- Voting and replica operations ----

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
    /// Gets a value indicating whether a replica that copies a record also promises the record's ballot in the same sync.
    /// Otherwise, the replica could acknowledge an older owner's write without storing it. Mutant: UnacceptedRecordAbovePromise.
    /// </summary>
    public virtual bool PromisesOnCopy => true;

    /// <summary>
    /// Returns true if an owner has lost its shard because it has encountered a version above its own ballot, regardless of any
    /// promises that it received. Mutant: UnacceptedRecordAbovePromise.
    /// </summary>
    public virtual bool HasLostOwnership(EntryVersion newest, Ballot currentBallot) => newest.Ballot > currentBallot;

    /// <summary>
    /// Returns true if an Accept must be rejected because its ballot is lower than that of the stored record. The replica would
    /// otherwise acknowledge a record that it does not store. Mutant: UnacceptedRecordAbovePromise.
    /// </summary>
    public virtual bool IsBelowStoredBallot(Ballot ballot, in RecordMetadata stored) => ballot < stored.Version.Ballot;

    /// <summary>
    /// Returns true if the operation makes the replica promise its ballot, which applies to every operation except Read. Without
    /// the promise, an older owner could write between a Prepare and its Accept. Mutant: PrepareWithoutPromise.
    /// </summary>
    public virtual bool MakesPromise(ReplicaOperation operation) => operation != ReplicaOperation.Read;

    /// <summary>
    /// Returns true if a message belongs to the local epoch. Votes from different epochs must never be combined, because their
    /// quorums need not intersect. Mutant: KeepBallotAcrossEpochs.
    /// </summary>
    public virtual bool IsSameEpoch(uint remote, uint local) => remote == local;

    /// <summary>
    /// Returns the boot ID to include in a ballot. Without a new random ID at every start, a restarted node could assign the same
    /// version to two values. Mutant: BallotWithoutBootId.
    /// </summary>
    public virtual ulong GetBallotBootId(ulong boot) => boot;

    /// <summary>
    /// Gets a value indicating whether a replica syncs its state before it sends a response that depends on that state.
    /// Otherwise, a crash could revoke a promise or a record that a quorum has counted. Mutant: RespondBeforeSync.
    /// </summary>
    public virtual bool SyncsBeforeResponding => true;

    /// <summary>
    /// Returns true if the key's record is durable, so that a response can return it without waiting for the pending sync. An
    /// unsynced record could be read and then lost in a crash. Mutant: ReadUnsyncedRecord.
    /// </summary>
    public virtual bool IsRecordSynced(IRecordStore store, in ReplicaItem item) => store.IsSynced(item.Shard, item.Key);

    /// <summary>
    /// Returns true if the same ballot is already durably promised, so that the response need not wait for the pending sync. A
    /// crash could revoke an unsynced promise that a quorum depends on. Mutant: ConfirmUnsyncedPromise.
    /// </summary>
    public virtual bool IsPromiseSynced(IRecordStore store, in ReplicaItem item) =>
        item.Ballot == store.GetPromised(item.Shard) && store.IsPromiseSynced(item.Shard);

    // ---- Reconfiguration ----

    /// <summary>
    /// Returns true if a store belongs to the current occupant of a member slot. A member that was removed and added again must
    /// not vote with its old store, because it has missed the purges in between. Mutant: RejoinWithOldStore.
    /// </summary>
    public virtual bool IsStoreOf(StoreIdentity store, Member member) => store.JoinedInEpoch == member.JoinedInEpoch;

    /// <summary>
    /// Returns true if a message is accepted from another epoch. Most messages are not, because the quorums of different epochs
    /// need not intersect. Gateway requests and replies are safe, because a request specifies its ballot and decided results
    /// never change. Mutant: StateTransferAcrossEpochs.
    /// </summary>
    public virtual bool CanCrossEpochs(object message) =>
        message is RequestBatch or ReplyBatch or ConfigurationUpdate or ConfigurationUpdateRequest;

    /// <summary>
    /// Returns true if the next epoch may use the given votes. Every new quorum must intersect every earlier quorum that may have
    /// chosen a record, or that record could be lost. Mutant: ReconfigureWithoutQuorumOverlap.
    /// </summary>
    public virtual bool CanTransitionTo(ConfigurationRecord record, Votes votes) => record.CanTransitionTo(votes);

    // ---- Reads ----

    /// <summary>
    /// Gets a value indicating whether an owner must confirm its ballot before it serves a get. A newer owner's put may have
    /// completed before the get started. Mutant: GetWithoutConfirm.
    /// </summary>
    public virtual bool NeedsConfirm => true;

    /// <summary>
    /// Gets a value indicating whether a get requires a Confirm call that was sent after the get arrived. An earlier call does
    /// not prove that the ballot is still current. Mutant: GetWithoutConfirm.
    /// </summary>
    public virtual bool SealsConfirms => true;

    /// <summary>
    /// Returns true if a record is chosen and may therefore be returned by a get. A record that is still in flight may be lost.
    /// Mutant: GetReturnsUnchosenWrite.
    /// </summary>
    public virtual bool IsChosen(Record record, KeyState state) => record.Version <= state.ChosenUpTo;

    /// <summary>
    /// Returns true if a Prepare call proves that the latest version is chosen, which requires a quorum to have accepted that
    /// version. Mutant: PrepareWithoutWriteBack.
    /// </summary>
    public virtual bool PrepareProvesChosen(RecordCall call, Votes votes, EntryVersion newest) =>
        call.IsAcceptedByQuorum(votes, newest, this);

    /// <summary>
    /// Returns true if a quorum read proves that the latest version is chosen, which requires a quorum to have accepted that
    /// version. Mutant: ReadWithoutQuorumAgreement.
    /// </summary>
    public virtual bool ReadProvesChosen(RecordCall call, Votes votes, EntryVersion newest) =>
        call.IsAcceptedByQuorum(votes, newest, this);

    /// <summary>
    /// Returns true if a Read response includes the value. A large value that was omitted from the response must not be reported
    /// as absent. Mutant: TreatWithheldValueAsAbsent.
    /// </summary>
    public virtual bool IncludesValue(in StoredRecord newest) => !newest.IsValueOmitted;

    /// <summary>
    /// Returns true if a scan may return a record, which requires a quorum to have accepted it. A record on fewer members may
    /// have been deleted and purged on all others. Mutant: ScanWithoutQuorumAgreement.
    /// </summary>
    public virtual bool ScanProvesChosen(Votes votes, MemberSet acceptors) => IsQuorum(votes, acceptors);

    /// <summary>
    /// Returns true if a key can be evicted from the cache. A key with an in-flight write or Prepare call must stay, or a later
    /// operation could use an outdated value. Mutants: EvictKeyWithWriteInFlight, BlindWriteOvertakesPrepare.
    /// </summary>
    public virtual bool CanEvict(KeyState state) => state.IsIdle;

    /// <summary>
    /// Returns true if an operation may execute as a blind write. A blind write must not overtake a Prepare call for its key, or
    /// the waiting requests could use an outdated value. Mutant: BlindWriteOvertakesPrepare.
    /// </summary>
    public virtual bool CanWriteBlindly(KeyState state, in PendingOperation pendingOperation) =>
        state.PendingPrepare is null && pendingOperation.IsFirstAttempt && pendingOperation.Request.Operation.IsBlind;

    /// <summary>
    /// Returns true if the result of a Prepare call is obsolete, because the key was written while the call was in flight.
    /// Mutant: BlindWriteOvertakesPrepare.
    /// </summary>
    public virtual bool IsPrepareObsolete(KeyState state) => state.Latest is not null;

    // ---- At-most-once execution ----

    /// <summary>
    /// Returns true if a batch is newer than the last one from its gateway. Batches must execute in the order sent or not at all.
    /// Mutant: ExecuteReorderedRequests.
    /// </summary>
    public virtual bool IsInOrder(GatewayPeer gateway, ulong serial) => serial > gateway.LastSerial;

    /// <summary>
    /// Returns true if a request is a first attempt that executes under the ballot that it specified and before any of its
    /// retries. Only such an attempt may be a blind write. Mutants: FirstAttemptUnderAnyBallot, IgnoreOvertakenFirstAttempt.
    /// </summary>
    public virtual bool IsFirstAttempt(Request request, Ballot currentBallot, bool isReordered) =>
        request.Attempt == 1 && request.FirstAttemptBallot == currentBallot && !isReordered;

    /// <summary>
    /// Returns the lowest ballot under which a request may execute. This is the ballot of the request's floor or, for a retry,
    /// the first attempt's ballot if that is higher. If attempts can be reordered, the maximum boot ID forces a strictly higher
    /// ballot, because no coordinator uses that ID. Mutant: RetryBelowFirstAttemptBallot.
    /// </summary>
    public virtual Ballot GetMinBallot(Request request)
    {
        if (request.Attempt == 1)
            return request.Floor.Ballot;
        var requiresHigherBallot = (request.Mode & RequestMode.RequireHigherBallot) != 0 && !request.FirstAttemptBallot.IsNone;
        var requested = requiresHigherBallot
            ? request.FirstAttemptBallot with
            {
                Boot = ulong.MaxValue,
            }
            : request.FirstAttemptBallot;
        return requested > request.Floor.Ballot ? requested : request.Floor.Ballot;
    }

    /// <summary>
    /// Returns true if a requested ballot is within the ballot jump limit. Only members may raise a shard's round far above the
    /// highest known round, because a client could otherwise exhaust all rounds. Mutant: UnboundedBallotJump.
    /// </summary>
    public virtual bool IsWithinJumpLimit(Ballot requested, Ballot seen, bool isTrusted)
    {
        var baseRound = requested.Epoch == seen.Epoch ? seen.Round : 0;
        return requested <= seen || requested.Round <= (isTrusted ? Ballot.MaxRound / 2 : baseRound + Ballot.MaxRoundJump);
    }

    /// <summary>
    /// Returns true if a first attempt was provably sent after its gateway was added to the gateway table. If the gateway had
    /// been evicted, an older first attempt could arrive after its retry has executed. Mutant: IgnoreGatewayEviction.
    /// </summary>
    public virtual bool WasSentSince(Request request, ulong trackedSinceSequence) =>
        trackedSinceSequence == 0
        || (request.Floor.Ballot == request.FirstAttemptBallot && request.Floor.Sequence > trackedSinceSequence);

    /// <summary>
    /// Creates the record for a blind write, which starts a new deduplication list and sets the deduplication watermark to cover
    /// all earlier versions.
    /// </summary>
    public virtual Record CreateBlindWriteRecord(EntryVersion version, RequestId request, in Decision decision) =>
        Record.ForBlindWrite(version, request, decision);

    /// <summary>
    /// Returns true if an earlier attempt of the request may have been evicted from the record's deduplication list. Mutant:
    /// RetryIgnoresDedupWatermark.
    /// </summary>
    public virtual bool MayHaveBeenEvicted(Record latest, Request request) => latest.DedupWatermark > request.Floor;

    /// <summary>
    /// Returns true if a failed condition must be stored in the record. This is required for retries, to supersede any partial
    /// write from an earlier attempt. Mutant: RetryDoesNotRecordFailedCondition.
    /// </summary>
    public virtual bool RecordsFailedCondition(bool isFirstAttempt) => !isFirstAttempt;

    /// <summary>
    /// Returns true if the gateway may treat a failed condition as final. A failure that is not stored in the record is final
    /// only if no second attempt has been sent. Mutant: TrustUnrecordedFailedCondition.
    /// </summary>
    public virtual bool IsFailedConditionFinal(Reply reply, int attempts) =>
        reply.IsOutcomeRecorded || (attempts == 1 && reply.Attempt == 1);

    // ---- Recovery ----

    /// <summary>
    /// Gets a value indicating whether a replica stores a recovering member's new incarnation number before it transfers its
    /// state. Otherwise, the member's lost promises would still count. Mutant: SkipIncarnationRegistration.
    /// </summary>
    public virtual bool RegistersIncarnations => true;

    /// <summary>
    /// Returns a new incarnation number that exceeds those of all earlier epochs. The members that stored the earlier numbers may
    /// have left, and a reused number would let responses from a lost store count.
    /// </summary>
    public virtual long NextIncarnation(long known, uint epoch) => CrashVector.NextIncarnation(known, epoch);

    /// <summary>
    /// Returns the purge watermark that a recovering replica adopts from a chunk. The sender must read the watermark after the
    /// records, or a delayed message could restore a deleted value. Mutant: RecoverStalePurgeWatermark.
    /// </summary>
    public virtual EntryVersion GetPurgeWatermark(StateChunk chunk) => chunk.PurgeWatermark;

    // ---- Tombstone purging ----

    /// <summary>
    /// Returns true if an Accept must be rejected because the key is not stored and the version is not above the purge watermark.
    /// A delayed message could otherwise restore a deleted value. Mutant: IgnorePurgeWatermark.
    /// </summary>
    public virtual bool IsTooOld(in RecordMetadata stored, EntryVersion version, EntryVersion purgeWatermark) =>
        !stored.Exists && version <= purgeWatermark;

    /// <summary>
    /// Returns true if a copied record must be rejected because the key is not stored and the version is not above the purge
    /// watermark. Anti-entropy could otherwise restore a deleted value. Mutant: RepairIgnoresPurgeWatermark.
    /// </summary>
    public virtual bool IsTooOldToCopy(in RecordMetadata stored, EntryVersion version, EntryVersion purgeWatermark) =>
        !stored.Exists && version <= purgeWatermark;

    /// <summary>
    /// Returns true if a tombstone can be purged, which requires every member to have accepted it. A member without the tombstone
    /// could restore the old value. Mutants: PurgeTombstoneAfterQuorum, PurgeUnacceptedTombstone.
    /// </summary>
    public virtual bool CanPurge(Votes votes, MemberSet accepted) => accepted == votes.AllMembers;

    /// <summary>
    /// Gets a value indicating whether a record that a replica rejected as too old is rewritten only if it is still the key's
    /// latest record. Mutant: RewriteRejectedRecord.
    /// </summary>
    public virtual bool RewritesOnlyNewest => true;

    /// <summary>
    /// Returns the record of an absent key. Its deduplication watermark equals the purge watermark, because purged tombstones may
    /// have contained requests up to that version. Mutant: AbsentKeyOmitsDedupWatermark.
    /// </summary>
    public virtual Record CreateAbsentRecord(EntryVersion purgeWatermark) => Record.Absent(purgeWatermark);

    // ---- Expiration ----

    /// <summary>
    /// Returns true if the value has expired according to the local clock. The clocks of other nodes are never used. Mutants:
    /// ExpireTooEarly, NeverExpireValues.
    /// </summary>
    public virtual bool IsExpired(Record record, long wallMs) =>
        record.EffectiveExpiresAt != 0 && record.EffectiveExpiresAt <= wallMs;

    /// <summary>
    /// Returns the time against which an owner checks a value's expiration. For a lease, the time is derived from the monotonic
    /// clock, so that a wall-clock jump cannot end the lease early. Mutant: ExpireLeaseByWallClock.
    /// </summary>
    public virtual long GetExpiryClockMs(Record record, long wallMs, long knownForMs) =>
        record.LeaseMs == 0 ? wallMs : record.ExpiresAt - record.LeaseMs + knownForMs;

    /// <summary>
    /// Gets a value indicating whether an owner measures an inherited lease that is not known to be chosen from the time of
    /// adoption, even after the key is evicted from its cache. The time of the takeover would be too early, because a deposed
    /// owner may have written the record long afterwards. Mutant: CountAdoptedLeaseFromTakeover.
    /// </summary>
    public virtual bool TracksAdoptedLeases => true;

    /// <summary>
    /// Returns true if a value that a replica reported as expired has also expired according to the owner's clock. Mutant:
    /// TrustReplicaExpirationReport.
    /// </summary>
    public virtual bool ConfirmsReportedExpiry(Record record, long wallMs) => IsExpired(record, wallMs);

    /// <summary>
    /// Gets a value indicating whether a tombstone must be chosen before a value is reported as expired. Otherwise, the value
    /// could reappear under a later owner whose clock is behind. Mutant: ExpireWithoutTombstone.
    /// </summary>
    public virtual bool WritesExpiry => true;

    /// <summary>
    /// Returns the record against which a write to an expired key is evaluated, which has no value. Mutant: WriteUsesExpiredValue.
    /// </summary>
    public virtual Record AsExpired(Record record) => record.AsExpired;

    /// <summary>
    /// Returns the record that a quorum read may return, or null if the get must be redirected to the owner. If the value has
    /// expired by the local clock, a non-owner must report neither the value nor its absence. Mutants: ExpireByReaderClock, ReadReturnsExpiredValue.
    /// </summary>
    public virtual Record? GetQuorumReadResult(Record newest, long wallMs) => IsExpired(newest, wallMs) ? null : newest;

    /// <summary>
    /// Returns true if the value has not changed since the given request. After an expiration, the value that a failed condition
    /// was evaluated against is no longer known. Mutant: RetryReturnsStateAfterExpiration.
    /// </summary>
    public virtual bool IsUnchangedSince(Record record, in DedupEntry entry) => record.IsUnchangedSince(entry);

    // ---- Watches ----

    /// <summary>
    /// Returns true if a logged write is settled, which means that its version or a newer one has been read. Until then, the
    /// write may still be chosen and the key must be polled. Mutant: SettleLogEntryAfterAnyRead.
    /// </summary>
    public virtual bool IsSettled(EntryVersion chosen, EntryVersion accepted) => chosen >= accepted;

    /// <summary>
    /// Returns true if a watch can continue without a gap event. No change is missed while the complete logs of a quorum are
    /// tailed, because every chosen write appears in at least one of them. Mutant: SuppressGapEvent.
    /// </summary>
    public virtual bool CanContinueWithoutGap(Votes votes, MemberSet tailedMembers) => IsQuorum(votes, tailedMembers);

    /// <summary>
    /// Returns true if a member still counts towards the watch quorum after entries of its change log were lost. Unless the loss
    /// is harmless, the member does not count until the watchers have received a gap event and read their keys again. The other
    /// members' logs cannot compensate, because each of those members may accept the same write later, while it is losing entries
    /// itself. Mutant: CountMemberWithMissingEntries.
    /// </summary>
    /// <param name="isHarmless">True if all lost entries are older than the start of every watcher.</param>
    /// <param name="votes">The votes of the members.</param>
    /// <param name="counting">The members that counted before the loss.</param>
    public virtual bool CountsAfterMissingEntries(bool isHarmless, Votes votes, MemberSet counting) => isHarmless;

    /// <summary>
    /// Returns the version up to which the watch hub ignores new log entries of a key. A version that the hub stopped polling for
    /// without seeing it chosen is not ignored, because that write can still be chosen at any later time. Mutant: IgnoreLateFirstWrite.
    /// </summary>
    public virtual EntryVersion ReportedUpTo(EntryVersion chosen, EntryVersion abandoned) => chosen;

    /// <summary>
    /// Returns true if a log position refers to the current change log. A member starts a new log at every restart, which
    /// invalidates all earlier positions. Mutant: ResumeInDifferentChangeLog.
    /// </summary>
    public virtual bool IsSameLog(ulong remote, ulong local) => remote == local;

    /// <summary>
    /// Returns the log position to include in a resume token. The position covers only settled entries, because later entries
    /// have not been reported to watchers yet. Mutant: ResumeTokenSkipsUnsettledEntries.
    /// </summary>
    public virtual long GetTokenPosition(ChangeFeed feed) => feed.FirstUnsettledPosition;

    /// <summary>
    /// Gets the number of past log entries that a node reads when it starts tailing a change log. Recently accepted writes may
    /// still be chosen later. Mutant: WatchWithoutLookBack.
    /// </summary>
    public virtual int LookBackEntries => ChangeLog.LookBack;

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
