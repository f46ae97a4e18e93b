// The mutants of the protocol. Each class disables one safety rule, so that tests can verify that the simulator detects the
// resulting violation. Mutant.All registers the mutants by name.
using System.Numerics;
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal static class PlantedRules
{
    internal sealed class WhatIsReadSettles : Rules
    {
        public override bool IsSettled(EntryVersion chosen, EntryVersion accepted) => true;
    }

    internal sealed class HolesAreNoGaps : Rules
    {
        public override bool MayGoOn(Votes votes, uint followed) => true;
    }

    internal sealed class LogsAreAllOne : Rules
    {
        public override bool IsSameLog(ulong theirs, ulong own) => true;
    }

    internal sealed class TokensNameWhatWasHeard : Rules
    {
        public override long Known(ChangeFeed feed) => feed.Next;
    }

    internal sealed class NobodyLooksBack : Rules
    {
        public override int LookBack => 0;
    }

    internal sealed class TwoVotesDecide : Rules
    {
        public override bool IsQuorum(Votes votes, uint members) => votes.Of(members) >= 2;
    }

    internal sealed class HalfTheMembersDecide : Rules
    {
        public override bool IsQuorum(Votes votes, uint members) => 2 * BitOperations.PopCount(members) >= votes.Members;
    }

    // Simulates a coordinator that identifies a response by the link it arrived on, so that a duplicate over a different link
    // counts as a second vote.
    internal sealed class RepeatedAnswersCount : Rules
    {
        private readonly HashSet<ReplicaAnswer> _seen = new(ReferenceEqualityComparer.Instance);

        public override int Origin(ReplicaAnswer answer) =>
            _seen.Add(answer) ? answer.From
            : answer.From == 0 ? 1
            : 0;
    }

    internal sealed class EarlierLivesCount : Rules
    {
        public override bool IsOutdated(long knownLife, long ownLife) => false;
    }

    internal sealed class HeardCounts : Rules
    {
        public override bool CountsAsHeld(in StoredRecord answer) => true;
    }

    internal sealed class OutdatedAnswersTell : Rules
    {
        public override uint Tells(uint counted, uint answered) => answered;
    }

    internal sealed class HearingPromisesNothing : Rules
    {
        public override bool HearingPromises => false;

        public override bool HasLost(EntryVersion newest, Ballot held) => false;

        public override bool IsBelow(Ballot ballot, in RecordFacts own) => false;
    }

    /// <summary>
    /// Allows an unaccepted record above the promised ballot, and keeps only the redundant check in which the owner steps down
    /// when it sees a higher version.
    /// </summary>
    internal sealed class OnlyOwnersYield : Rules
    {
        public override bool HearingPromises => false;

        public override bool IsBelow(Ballot ballot, in RecordFacts own) => false;
    }

    /// <summary>
    /// Allows an unaccepted record above the promised ballot, and keeps only the redundant check in which the replica rejects an
    /// Accept below its record's ballot.
    /// </summary>
    internal sealed class OnlyReplicasRefuse : Rules
    {
        public override bool HearingPromises => false;

        public override bool HasLost(EntryVersion newest, Ballot held) => false;
    }

    internal sealed class LookupsPromiseNothing : Rules
    {
        public override bool Promises(ReplicaAsk ask) => ask is ReplicaAsk.Accept or ReplicaAsk.Confirm;
    }

    internal sealed class AnswersOvertakeTheSync : Rules
    {
        public override bool SyncsBeforeAnswering => false;
    }

    internal sealed class ReadsOvertakeAnything : Rules
    {
        public override bool IsRecordSynced(IRecordStore store, in ReplicaItem item) => true;
    }

    internal sealed class PromisesOvertakeTheSync : Rules
    {
        public override bool IsPromiseSynced(IRecordStore store, in ReplicaItem item) => true;
    }

    internal sealed class EpochsMix : Rules
    {
        public override bool SameEpoch(uint theirs, uint own) => true;
    }

    internal sealed class OneBootForEver : Rules
    {
        public override ulong BootOfBallot(ulong boot) => 1;
    }

    internal sealed class GetsNeedNoConfirm : Rules
    {
        public override bool NeedsConfirm => false;
    }

    internal sealed class GetsJoinOldConfirms : Rules
    {
        public override bool SealsConfirms => false;
    }

    internal sealed class InFlightIsRead : Rules
    {
        public override bool IsChosen(Record record, KeyState state) => true;
    }

    internal sealed class LookupsAlwaysDecide : Rules
    {
        public override bool LookupDecides(RecordRound round, Votes votes, EntryVersion newest) => true;
    }

    internal sealed class ReadsAlwaysDecide : Rules
    {
        public override bool ReadDecides(RecordRound round, Votes votes, EntryVersion newest) => true;
    }

    internal sealed class WithheldIsAbsent : Rules
    {
        public override bool KnowsValue(in StoredRecord newest) => true;
    }

    internal sealed class WritesAreEvicted : Rules
    {
        public override bool MayEvict(KeyState state) =>
            state.Lookup is null && state.Waiting.Count == 0 && state.Answers.Count == 0;
    }

    internal sealed class LookupsAreOvertaken : Rules
    {
        public override bool MayGoBlind(KeyState state, in Job job) => job.Fresh && job.Request.Operation.IsBlind;

        public override bool IsVoid(KeyState state) => false;
    }

    internal sealed class OldRequestsRun : Rules
    {
        private readonly HashSet<(GatewayPeer, ulong)> _seen = [];

        // This mutant accepts reordered batches but still rejects duplicates, because executing duplicates is a different bug
        // that would be detected first.
        public override bool InOrder(GatewayPeer gateway, ulong serial) => _seen.Add((gateway, serial));
    }

    internal sealed class RequestsRunTwice : Rules
    {
        public override bool InOrder(GatewayPeer gateway, ulong serial) => serial >= gateway.LastSerial;
    }

    internal sealed class ForgottenOrderIsNone : Rules
    {
        public override bool IsSentSince(Request request, ulong knownFrom) => true;
    }

    internal sealed class AnyBallotIsFresh : Rules
    {
        public override bool IsFresh(Request request, Ballot held, bool isOvertaken) => request.Attempt == 1 && !isOvertaken;
    }

    internal sealed class RetriesGoLower : Rules
    {
        public override Ballot LeastBallot(Request request) => request.Floor.Ballot;
    }

    internal sealed class RetriesMayOvertake : Rules
    {
        public override bool IsFresh(Request request, Ballot held, bool isOvertaken) =>
            base.IsFresh(request, held, isOvertaken: false);
    }

    internal sealed class FloorsAreIgnored : Rules
    {
        public override Ballot LeastBallot(Request request) => base.LeastBallot(request with { Floor = EntryVersion.None });
    }

    internal sealed class BlindForgetsNothing : Rules
    {
        public override Record Blind(EntryVersion version, RequestId request, in Decision decision)
        {
            var record = base.Blind(version, request, decision);
            return new Record
            {
                Version = record.Version,
                Modified = record.Modified,
                Value = record.Value,
                ExpiresAt = record.ExpiresAt,
                Writers = record.Writers,
            };
        }
    }

    internal sealed class FallenIdsAreForgotten : Rules
    {
        public override bool MayBeForgotten(Record latest, Request request) => false;
    }

    internal sealed class EveryNoIsBelieved : Rules
    {
        public override bool TakesNo(Reply reply, int attempts) => true;
    }

    // The gateway trusts the failed condition of its latest attempt, as it would if the failure had been recorded.
    internal sealed class RetriesWriteNoNo : Rules
    {
        public override bool WritesNo(bool fresh) => false;

        public override bool TakesNo(Reply reply, int attempts) => reply.Attempt == attempts;
    }

    internal sealed class LivesAreNotNoted : Rules
    {
        public override bool NotesLives => false;
    }

    internal sealed class DroppedStaysBehind : Rules
    {
        public override EntryVersion DroppedIn(StateChunk chunk) => EntryVersion.None;
    }

    internal sealed class QuorumMayDrop : Rules
    {
        public override bool MayDrop(Votes votes, uint accepted) => votes.IsQuorum(accepted);
    }

    internal sealed class DroppedIsForgotten : Rules
    {
        public override bool IsTooOld(in RecordFacts own, EntryVersion version, EntryVersion dropped) => false;

        public override bool IsTooOldToHear(in RecordFacts own, EntryVersion version, EntryVersion dropped) => false;
    }

    internal sealed class AnythingIsHeard : Rules
    {
        public override bool IsTooOldToHear(in RecordFacts own, EntryVersion version, EntryVersion dropped) => false;
    }

    internal sealed class AbsentForgetsNothing : Rules
    {
        public override Record Absent(EntryVersion dropped) => Record.None;
    }

    internal sealed class RefusedIsRewritten : Rules
    {
        public override bool RewritesNewest => false;
    }

    internal sealed class OwnersTellWithoutATombstone : Rules
    {
        public override bool WritesExpiry => false;
    }

    internal sealed class ReadersTellByTheirClock : Rules
    {
        public override Record? ReadTells(Record newest, long wallMs) => IsOver(newest, wallMs) ? newest.Over : newest;
    }

    internal sealed class ReadersTellWhatExpired : Rules
    {
        public override Record? ReadTells(Record newest, long wallMs) => newest;
    }

    internal sealed class ExpiriesComeEarly : Rules
    {
        public override bool IsOver(Record record, long wallMs) => record.Expires != 0 && record.Expires - 200 <= wallMs;
    }

    internal sealed class WallClocksEndLeases : Rules
    {
        public override long ClockFor(Record record, long wallMs, long knownForMs) => wallMs;
    }

    internal sealed class NothingExpires : Rules
    {
        public override bool IsOver(Record record, long wallMs) => false;
    }

    internal sealed class WritesFindWhatExpired : Rules
    {
        public override Record Over(Record record) => record;
    }

    internal sealed class RetriesAreToldWhatIsThereNow : Rules
    {
        public override bool IsAsLeftBy(Record record, in Writer writer) => true;
    }

    internal sealed class ReportsAreBelieved : Rules
    {
        public override bool IsOverAsReported(Record record, long wallMs) => record.Expires != 0;
    }

    internal sealed class RemovedMembersRemember : Rules
    {
        public override bool IsMemoryOf(StoreIdentity memory, Member member) => true;
    }

    internal sealed class MemoriesCrossEpochs : Rules
    {
        public override bool MayCross(object message) =>
            base.MayCross(message)
            || message is StateQuestion or StateChunk or LifeQuestion or LifeAnswer or LifeAnnouncement or LifeNoted;
    }

    internal sealed class VotesJump : Rules
    {
        public override bool MayBecome(ConfigurationRecord record, Votes votes) => true;
    }

    internal sealed class WhatIsInFlightIsTold : Rules
    {
        public override OperationResult WatchTells(in OperationResult read, EntryVersion accepted) =>
            read.Chosen < accepted ? read with { Version = accepted } : read;
    }

    internal sealed class EarlierListsAreEnough : Rules
    {
        public override bool ListsAfterBeginning(bool hasListed) => !hasListed;
    }

    internal sealed class OtherMembersCoverHoles : Rules
    {
        public override bool CountsAfterHole(bool isHarmless, Votes votes, uint counting) =>
            isHarmless || IsQuorum(votes, counting);
    }

    internal sealed class AbandonedWritesAreIgnored : Rules
    {
        public override EntryVersion ReportedUpTo(EntryVersion chosen, EntryVersion abandoned) =>
            EntryVersion.Max(chosen, abandoned);
    }

    internal sealed class AdoptedLeasesCountFromTakeover : Rules
    {
        public override bool TracksAdoptedLeases => false;
    }
}
