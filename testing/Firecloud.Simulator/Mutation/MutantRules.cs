// The mutants of the protocol. Each class disables one safety rule, so that tests can verify that the simulator detects the
// resulting violation. Mutant.All registers the mutants by name.
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Wire;
using Firecloud.Simulator.Engine;

namespace Firecloud.Simulator.Mutation;

internal static class MutantRules
{
    internal sealed class SettleLogEntryAfterAnyRead : WatchRules
    {
        public override bool IsSettled(RecordVersion chosen, RecordVersion accepted) => true;
    }

    internal sealed class ReportNewKeyAsDeleted : WatchRules
    {
        public override bool IsDeleted(bool hasReportedValue, bool hasLoggedDeletion) => true;
    }

    internal sealed class SuppressGapEvent : WatchRules
    {
        public override bool CanContinueWithoutGap(QuorumRules quorums, Votes votes, MemberSet tailedMembers) => true;
    }

    internal sealed class ResumeInDifferentChangeLog : WatchRules
    {
        public override bool IsSameLog(ulong remote, ulong local) => true;
    }

    internal sealed class TwoVotesFormQuorum : QuorumRules
    {
        public override bool IsQuorum(Votes votes, MemberSet members) => votes.CountVotes(members) >= 2;
    }

    internal sealed class HalfOfMembersFormQuorum : QuorumRules
    {
        public override bool IsQuorum(Votes votes, MemberSet members) => 2 * members.Count >= votes.Members;
    }

    internal sealed class CountStaleIncarnationVotes : QuorumRules
    {
        public override bool IsOutdated(long knownIncarnation, long responseIncarnation) => false;
    }

    internal sealed class CountUnacceptedRecords : QuorumRules
    {
        public override bool CountsAsAccepted(in StoredRecord stored) => true;
    }

    internal sealed class UnacceptedRecordAbovePromise : CopyWithoutPromise
    {
        public override bool HasLostOwnership(RecordVersion newest, Ballot currentBallot) => false;

        public override bool IsBelowStoredBallot(Ballot ballot, RecordVersion stored) => false;
    }

    internal sealed class PrepareWithoutPromise : BallotRules
    {
        public override bool MakesPromise(ReplicaOperation operation) =>
            operation is ReplicaOperation.Accept or ReplicaOperation.Confirm;
    }

    internal sealed class KeepBallotAcrossEpochs : ReconfigurationRules
    {
        public override bool IsSameEpoch(uint remote, uint local) => true;
    }

    internal sealed class GetReturnsUnchosenWrite : ReadRules
    {
        public override bool IsChosen(Record record, RecordVersion chosenUpTo) => true;
    }

    internal sealed class TreatWithheldValueAsAbsent : ReadRules
    {
        public override bool IncludesValue(in StoredRecord newest) => true;
    }

    internal sealed class EvictKeyWithWriteInFlight : KeyCacheRules
    {
        public override bool CanEvict(bool hasWaitingRequests, bool hasUnfinishedWrites) => !hasWaitingRequests;
    }

    internal sealed class BlindWriteOvertakesPrepare : KeyCacheRules
    {
        public override bool CanWriteBlindly(Request request, bool isFirstAttempt, bool isPreparing) =>
            isFirstAttempt && request.Operation.IsBlind;

        public override bool IsPrepareObsolete(Record? cached) => false;
    }

    internal sealed class ExecuteReorderedRequests : AtMostOnceRules
    {
        private readonly HashSet<(IBatchSender, ulong)> _seen = [];

        // The injected bug is that reordered batches are accepted. Duplicates are still rejected, because executing them is a
        // different bug that the simulation would detect first.
        public override bool IsInOrder(IBatchSender gateway, ulong serial) => _seen.Add((gateway, serial));
    }

    internal sealed class ExecuteDuplicateRequests : AtMostOnceRules
    {
        public override bool IsInOrder(IBatchSender gateway, ulong serial) => serial >= gateway.LastSerial;
    }

    internal sealed class IgnoreGatewayEviction : AtMostOnceRules
    {
        public override bool WasSentSince(Request request, ulong trackedSinceSequence) => true;
    }

    internal sealed class FirstAttemptUnderAnyBallot : AtMostOnceRules
    {
        public override bool IsFirstAttempt(Request request, Ballot currentBallot, bool isReordered) =>
            request.Attempt == 1 && !isReordered;
    }

    internal sealed class RetryBelowFirstAttemptBallot : AtMostOnceRules
    {
        public override Ballot GetMinBallot(Request request) => request.Floor.Ballot;
    }

    internal sealed class IgnoreOvertakenFirstAttempt : AtMostOnceRules
    {
        public override bool IsFirstAttempt(Request request, Ballot currentBallot, bool isReordered) =>
            base.IsFirstAttempt(request, currentBallot, isReordered: false);
    }

    internal sealed class ExecuteBelowFloor : AtMostOnceRules
    {
        public override Ballot GetMinBallot(Request request) => base.GetMinBallot(request with { Floor = RecordVersion.None });
    }

    internal sealed class BlindWriteOmitsDedupWatermark : AtMostOnceRules
    {
        public override Record CreateBlindWriteRecord(RecordVersion version, RequestId request, in Decision decision)
        {
            var record = base.CreateBlindWriteRecord(version, request, decision);
            return new Record
            {
                Version = record.Version,
                Modified = record.Modified,
                Value = record.Value,
                ValueKind = record.ValueKind,
                ExpiresAt = record.ExpiresAt,
                RecentRequests = record.RecentRequests,
            };
        }
    }

    internal sealed class RetryIgnoresDedupWatermark : AtMostOnceRules
    {
        public override bool MayHaveBeenEvicted(Record latest, Request request) => false;
    }

    internal sealed class HistoryCoversFirstAttempts : AtMostOnceRules
    {
        public override bool IsCoveredByHistory(Request request, Ballot currentBallot) => true;
    }

    internal sealed class TrustUnrecordedFailedCondition : AtMostOnceRules
    {
        public override bool IsFailedConditionFinal(Reply reply, int attempts) => true;
    }

    // Injects a deliberate bug: when a retried compare-and-set fails, the failure is not stored in the key's record. The gateway
    // still reports the failure as final, although an earlier attempt may yet succeed.
    internal sealed class RetryDoesNotRecordFailedCondition : AtMostOnceRules
    {
        public override bool IsFailedConditionFinal(Reply reply, int attempts) => reply.Attempt == attempts;
    }

    internal sealed class PurgeTombstoneAfterQuorum : PurgingRules
    {
        public override bool CanPurge(Votes votes, MemberSet accepted) => votes.IsQuorum(accepted);
    }

    internal sealed class IgnorePurgeWatermark : PurgingRules
    {
        public override bool IsTooOld(RecordVersion stored, RecordVersion version, RecordVersion purgeWatermark) => false;

        public override bool IsTooOldToCopy(RecordVersion stored, RecordVersion version, RecordVersion purgeWatermark) => false;
    }

    internal sealed class RepairIgnoresPurgeWatermark : PurgingRules
    {
        public override bool IsTooOldToCopy(RecordVersion stored, RecordVersion version, RecordVersion purgeWatermark) => false;
    }

    internal sealed class RepairAfterPurge : PurgingRules
    {
        public override bool MayStoreDecided(bool wasPurgedDuringRound) => true;
    }

    internal sealed class AbsentKeyOmitsDedupWatermark : PurgingRules
    {
        public override Record CreateAbsentRecord(RecordVersion purgeWatermark) => Record.None;
    }

    internal sealed class ExpireByReaderClock : ExpirationRules
    {
        public override Record? GetQuorumReadResult(Record newest, long wallMs) =>
            IsExpired(newest, wallMs) ? newest.AsExpired : newest;
    }

    internal sealed class ReadReturnsExpiredValue : ExpirationRules
    {
        public override Record? GetQuorumReadResult(Record newest, long wallMs) => newest;
    }

    internal sealed class ExpireTooEarly : ExpirationRules
    {
        public override bool IsExpired(Record record, long wallMs) =>
            record.EffectiveExpiresAt != 0 && record.EffectiveExpiresAt - 200 <= wallMs;
    }

    internal sealed class ExpireLeaseByWallClock : ExpirationRules
    {
        public override long GetExpiryClockMs(Key key, Record record, long wallMs, long knownForMs) => wallMs;
    }

    internal sealed class RestartSlidingExpiration : ExpirationRules
    {
        public override bool IsLease(Key key, Record record) => record.LeaseMs > 0;
    }

    internal sealed class FollowLocalClock : ExpirationRules
    {
        public override int GetClockMajority(int members) => 1;
    }

    internal sealed class TrustLocalClockAtStart : ExpirationRules
    {
        public override ClockOffset? GetOffsetWithoutMajority(ClockOffset allKnown) => null;
    }

    internal sealed class NeverExpireValues : ExpirationRules
    {
        public override bool IsExpired(Record record, long wallMs) => false;
    }

    internal sealed class WriteUsesExpiredValue : ExpirationRules
    {
        public override Record AsExpired(Record record) => record;
    }

    internal sealed class RetryReturnsStateAfterExpiration : ExpirationRules
    {
        public override bool IsUnchangedSince(Record record, in DedupEntry entry) => true;
    }

    internal sealed class TrustReplicaExpirationReport : ExpirationRules
    {
        public override bool ConfirmsReportedExpiry(Record record, long wallMs) => record.EffectiveExpiresAt != 0;
    }

    internal sealed class RejoinWithOldStore : ReconfigurationRules
    {
        public override bool IsStoreOf(uint storeJoinedInEpoch, Member member) => true;
    }

    internal sealed class RecoverAcrossEpochs : ReconfigurationRules
    {
        public override bool MayProcess(MessageKind kind, uint senderEpoch, uint localEpoch) =>
            base.MayProcess(kind, senderEpoch, localEpoch)
            || kind
                is MessageKind.RangeSliceRequest
                    or MessageKind.RangeSlice
                    or MessageKind.IncarnationRequest
                    or MessageKind.IncarnationResponse
                    or MessageKind.RegisterIncarnation
                    or MessageKind.RegisterIncarnationAck;
    }

    internal sealed class ReconfigureWithoutQuorumOverlap : ReconfigurationRules
    {
        public override bool CanTransitionTo(ConfigurationRecord record, Votes votes) => true;
    }

    // A deliberately faulty rule, with which a scan returns a record even if no quorum has accepted it. The tests use it to show
    // that the quorum check is necessary.
    internal sealed class ScanWithoutQuorumAgreement : QuorumRules
    {
        public override bool ScanProvesChosen(Votes votes, MemberSet acceptors) => true;
    }

    internal sealed class RangeReturnsUndecidedKey : RangeRules
    {
        public override bool IsUndecided(in MergedKey key) => false;
    }

    internal sealed class RangeReturnsExpiredValue : RangeRules
    {
        public override bool MayHaveExpired(in MergedKey key, long wallMs) => false;
    }

    internal sealed class SlotInRandomCell : TransactionRules
    {
        public override UInt128 GetSlotName(Key key, UInt128 random) => (random << 64) | random;
    }
}
