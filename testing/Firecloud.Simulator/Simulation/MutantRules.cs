// The mutants of the protocol. Each class disables one safety rule, so that tests can verify that the simulator detects the
// resulting violation. Mutant.All registers the mutants by name.
using System.Numerics;
using Firecloud.Protocol;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Owner;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Watch;

namespace Firecloud.Simulator.Simulation;

internal static class MutantRules
{
    internal sealed class SettleLogEntryAfterAnyRead : Rules
    {
        public override bool IsSettled(EntryVersion chosen, EntryVersion accepted) => true;
    }

    internal sealed class SuppressGapEvent : Rules
    {
        public override bool CanContinueWithoutGap(Votes votes, MemberSet tailedMembers) => true;
    }

    internal sealed class ResumeInDifferentChangeLog : Rules
    {
        public override bool IsSameLog(ulong remote, ulong local) => true;
    }

    internal sealed class ResumeTokenSkipsUnsettledEntries : Rules
    {
        public override long GetTokenPosition(ChangeFeed feed) => feed.Next;
    }

    internal sealed class WatchWithoutLookBack : Rules
    {
        public override int LookBackEntries => 0;
    }

    internal sealed class TwoVotesFormQuorum : Rules
    {
        public override bool IsQuorum(Votes votes, MemberSet members) => votes.CountVotes(members) >= 2;
    }

    internal sealed class HalfOfMembersFormQuorum : Rules
    {
        public override bool IsQuorum(Votes votes, MemberSet members) => 2 * members.Count >= votes.Members;
    }

    // Simulates a coordinator that identifies a response by the link it arrived on, so that a duplicate over a different link
    // counts as a second vote.
    internal sealed class CountDuplicateResponses : Rules
    {
        private readonly HashSet<ReplicaResponse> _seen = new(ReferenceEqualityComparer.Instance);

        public override int GetSender(ReplicaResponse response) =>
            _seen.Add(response) ? response.From
            : response.From == 0 ? 1
            : 0;
    }

    internal sealed class CountStaleIncarnationVotes : Rules
    {
        public override bool IsOutdated(long knownIncarnation, long responseIncarnation) => false;
    }

    internal sealed class CountUnacceptedRecords : Rules
    {
        public override bool CountsAsAccepted(in StoredRecord stored) => true;
    }

    internal sealed class UseStaleIncarnationRecords : Rules
    {
        public override MemberSet GetUsableResponders(MemberSet counted, MemberSet responded) => responded;
    }

    internal sealed class UnacceptedRecordAbovePromise : Rules
    {
        public override bool PromisesOnCopy => false;

        public override bool HasLostOwnership(EntryVersion newest, Ballot currentBallot) => false;

        public override bool IsBelowStoredBallot(Ballot ballot, in RecordMetadata stored) => false;
    }

    /// <summary>
    /// Allows an unaccepted record above the promised ballot, and keeps only the redundant check in which the owner steps down
    /// when it sees a higher version.
    /// </summary>
    internal sealed class OnlyOwnerChecksRecordBallot : Rules
    {
        public override bool PromisesOnCopy => false;

        public override bool IsBelowStoredBallot(Ballot ballot, in RecordMetadata stored) => false;
    }

    /// <summary>
    /// Allows an unaccepted record above the promised ballot, and keeps only the redundant check in which the replica rejects an
    /// Accept below its record's ballot.
    /// </summary>
    internal sealed class OnlyReplicaChecksRecordBallot : Rules
    {
        public override bool PromisesOnCopy => false;

        public override bool HasLostOwnership(EntryVersion newest, Ballot currentBallot) => false;
    }

    internal sealed class PrepareWithoutPromise : Rules
    {
        public override bool MakesPromise(ReplicaOperation operation) =>
            operation is ReplicaOperation.Accept or ReplicaOperation.Confirm;
    }

    internal sealed class RespondBeforeSync : Rules
    {
        public override bool SyncsBeforeResponding => false;
    }

    internal sealed class ReadUnsyncedRecord : Rules
    {
        public override bool IsRecordSynced(IRecordStore store, in ReplicaItem item) => true;
    }

    internal sealed class ConfirmUnsyncedPromise : Rules
    {
        public override bool IsPromiseSynced(IRecordStore store, in ReplicaItem item) => true;
    }

    internal sealed class KeepBallotAcrossEpochs : Rules
    {
        public override bool IsSameEpoch(uint remote, uint local) => true;
    }

    internal sealed class BallotWithoutBootId : Rules
    {
        public override ulong GetBallotBootId(ulong boot) => 1;
    }

    internal sealed class GetWithoutConfirm : Rules
    {
        public override bool NeedsConfirm => false;
    }

    internal sealed class GetJoinsEarlierConfirm : Rules
    {
        public override bool SealsConfirms => false;
    }

    internal sealed class GetReturnsUnchosenWrite : Rules
    {
        public override bool IsChosen(Record record, KeyState state) => true;
    }

    internal sealed class PrepareWithoutWriteBack : Rules
    {
        public override bool PrepareProvesChosen(RecordCall call, Votes votes, EntryVersion newest) => true;
    }

    internal sealed class ReadWithoutQuorumAgreement : Rules
    {
        public override bool ReadProvesChosen(RecordCall call, Votes votes, EntryVersion newest) => true;
    }

    internal sealed class TreatWithheldValueAsAbsent : Rules
    {
        public override bool IncludesValue(in StoredRecord newest) => true;
    }

    internal sealed class EvictKeyWithWriteInFlight : Rules
    {
        public override bool CanEvict(KeyState state) =>
            state.PendingPrepare is null && state.Waiting.Count == 0 && state.DeferredReplies.Count == 0;
    }

    internal sealed class BlindWriteOvertakesPrepare : Rules
    {
        public override bool CanWriteBlindly(KeyState state, in PendingOperation pendingOperation) =>
            pendingOperation.IsFirstAttempt && pendingOperation.Request.Operation.IsBlind;

        public override bool IsPrepareObsolete(KeyState state) => false;
    }

    internal sealed class ExecuteReorderedRequests : Rules
    {
        private readonly HashSet<(GatewayPeer, ulong)> _seen = [];

        // This mutant accepts reordered batches but still rejects duplicates, because executing duplicates is a different bug
        // that would be detected first.
        public override bool IsInOrder(GatewayPeer gateway, ulong serial) => _seen.Add((gateway, serial));
    }

    internal sealed class ExecuteDuplicateRequests : Rules
    {
        public override bool IsInOrder(GatewayPeer gateway, ulong serial) => serial >= gateway.LastSerial;
    }

    internal sealed class IgnoreGatewayEviction : Rules
    {
        public override bool WasSentSince(Request request, ulong trackedSinceSequence) => true;
    }

    internal sealed class FirstAttemptUnderAnyBallot : Rules
    {
        public override bool IsFirstAttempt(Request request, Ballot currentBallot, bool isReordered) =>
            request.Attempt == 1 && !isReordered;
    }

    internal sealed class RetryBelowFirstAttemptBallot : Rules
    {
        public override Ballot GetMinBallot(Request request) => request.Floor.Ballot;
    }

    internal sealed class IgnoreOvertakenFirstAttempt : Rules
    {
        public override bool IsFirstAttempt(Request request, Ballot currentBallot, bool isReordered) =>
            base.IsFirstAttempt(request, currentBallot, isReordered: false);
    }

    internal sealed class ExecuteBelowFloor : Rules
    {
        public override Ballot GetMinBallot(Request request) => base.GetMinBallot(request with { Floor = EntryVersion.None });
    }

    internal sealed class BlindWriteOmitsDedupWatermark : Rules
    {
        public override Record CreateBlindWriteRecord(EntryVersion version, RequestId request, in Decision decision)
        {
            var record = base.CreateBlindWriteRecord(version, request, decision);
            return new Record
            {
                Version = record.Version,
                Modified = record.Modified,
                Value = record.Value,
                ExpiresAt = record.ExpiresAt,
                RecentRequests = record.RecentRequests,
            };
        }
    }

    internal sealed class RetryIgnoresDedupWatermark : Rules
    {
        public override bool MayHaveBeenEvicted(Record latest, Request request) => false;
    }

    internal sealed class TrustUnrecordedFailedCondition : Rules
    {
        public override bool IsFailedConditionFinal(Reply reply, int attempts) => true;
    }

    // The gateway trusts the failed condition of its latest attempt, as it would if the failure had been recorded.
    internal sealed class RetryDoesNotRecordFailedCondition : Rules
    {
        public override bool RecordsFailedCondition(bool isFirstAttempt) => false;

        public override bool IsFailedConditionFinal(Reply reply, int attempts) => reply.Attempt == attempts;
    }

    internal sealed class SkipIncarnationRegistration : Rules
    {
        public override bool RegistersIncarnations => false;
    }

    internal sealed class RecoverStalePurgeWatermark : Rules
    {
        public override EntryVersion GetPurgeWatermark(StateChunk chunk) => EntryVersion.None;
    }

    internal sealed class PurgeTombstoneAfterQuorum : Rules
    {
        public override bool CanPurge(Votes votes, MemberSet accepted) => votes.IsQuorum(accepted);
    }

    internal sealed class IgnorePurgeWatermark : Rules
    {
        public override bool IsTooOld(in RecordMetadata stored, EntryVersion version, EntryVersion purgeWatermark) => false;

        public override bool IsTooOldToCopy(in RecordMetadata stored, EntryVersion version, EntryVersion purgeWatermark) => false;
    }

    internal sealed class RepairIgnoresPurgeWatermark : Rules
    {
        public override bool IsTooOldToCopy(in RecordMetadata stored, EntryVersion version, EntryVersion purgeWatermark) => false;
    }

    internal sealed class AbsentKeyOmitsDedupWatermark : Rules
    {
        public override Record CreateAbsentRecord(EntryVersion purgeWatermark) => Record.None;
    }

    internal sealed class RewriteRejectedRecord : Rules
    {
        public override bool RewritesOnlyNewest => false;
    }

    internal sealed class ExpireWithoutTombstone : Rules
    {
        public override bool WritesExpiry => false;
    }

    internal sealed class ExpireByReaderClock : Rules
    {
        public override Record? GetQuorumReadResult(Record newest, long wallMs) =>
            IsExpired(newest, wallMs) ? newest.AsExpired : newest;
    }

    internal sealed class ReadReturnsExpiredValue : Rules
    {
        public override Record? GetQuorumReadResult(Record newest, long wallMs) => newest;
    }

    internal sealed class ExpireTooEarly : Rules
    {
        public override bool IsExpired(Record record, long wallMs) =>
            record.EffectiveExpiresAt != 0 && record.EffectiveExpiresAt - 200 <= wallMs;
    }

    internal sealed class ExpireLeaseByWallClock : Rules
    {
        public override long GetExpiryClockMs(Record record, long wallMs, long knownForMs) => wallMs;
    }

    internal sealed class NeverExpireValues : Rules
    {
        public override bool IsExpired(Record record, long wallMs) => false;
    }

    internal sealed class WriteUsesExpiredValue : Rules
    {
        public override Record AsExpired(Record record) => record;
    }

    internal sealed class RetryReturnsStateAfterExpiration : Rules
    {
        public override bool IsUnchangedSince(Record record, in DedupEntry entry) => true;
    }

    internal sealed class TrustReplicaExpirationReport : Rules
    {
        public override bool ConfirmsReportedExpiry(Record record, long wallMs) => record.EffectiveExpiresAt != 0;
    }

    internal sealed class RejoinWithOldStore : Rules
    {
        public override bool IsStoreOf(StoreIdentity store, Member member) => true;
    }

    internal sealed class StateTransferAcrossEpochs : Rules
    {
        public override bool CanCrossEpochs(object message) =>
            base.CanCrossEpochs(message)
            || message
                is StateTransferRequest
                    or StateChunk
                    or IncarnationRequest
                    or IncarnationResponse
                    or RegisterIncarnation
                    or RegisterIncarnationAck;
    }

    internal sealed class ReconfigureWithoutQuorumOverlap : Rules
    {
        public override bool CanTransitionTo(ConfigurationRecord record, Votes votes) => true;
    }

    internal sealed class WatchReportsUnchosenWrite : Rules
    {
        public override OperationResult GetReportedState(in OperationResult read, EntryVersion accepted) =>
            read.Chosen < accepted ? read with { Version = accepted } : read;
    }

    internal sealed class ReuseListingFromBeforeWatch : Rules
    {
        public override bool ListsAfterStart(bool hasListed) => !hasListed;
    }

    internal sealed class CountMemberWithMissingEntries : Rules
    {
        public override bool CountsAfterMissingEntries(bool isHarmless, Votes votes, MemberSet counting) =>
            isHarmless || IsQuorum(votes, counting);
    }

    internal sealed class IgnoreLateFirstWrite : Rules
    {
        public override EntryVersion ReportedUpTo(EntryVersion chosen, EntryVersion abandoned) =>
            EntryVersion.Max(chosen, abandoned);
    }

    internal sealed class CountAdoptedLeaseFromTakeover : Rules
    {
        public override bool TracksAdoptedLeases => false;
    }
}
