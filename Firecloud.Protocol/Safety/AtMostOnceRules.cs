using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for executing each request at most once.</summary>
internal class AtMostOnceRules
{
    /// <summary>
    /// Returns true if a batch is newer than the last one from its gateway. Batches must execute in the order sent or not at all.
    /// Mutant: ExecuteReorderedRequests.
    /// </summary>
    public virtual bool IsInOrder(IBatchSender gateway, ulong serial) => serial > gateway.LastSerial;

    /// <summary>
    /// Returns true if a request can be treated as a first attempt. The attempt must execute under the ballot that it specified,
    /// and no retry may have overtaken it. Only such an attempt may be a blind write. Mutants: FirstAttemptUnderAnyBallot,
    /// IgnoreOvertakenFirstAttempt.
    /// </summary>
    public virtual bool IsFirstAttempt(Request request, Ballot currentBallot, bool isReordered) =>
        request.Attempt == 1 && request.FirstAttemptBallot == currentBallot && !isReordered;

    /// <summary>
    /// Returns the lowest ballot under which a request may execute. Every attempt needs at least the ballot of the highest
    /// version that its gateway knew to be chosen. A retry also needs at least the first attempt's ballot, or a strictly higher
    /// one if attempts can be reordered. The maximum boot ID expresses "strictly higher", because no coordinator uses that ID.
    /// Mutant: RetryBelowFirstAttemptBallot.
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
}
