using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for executing each request at most once.</summary>
internal class AtMostOnceRules
{
    /// <summary>
    /// Returns true if a batch is newer than the last one from its gateway. Batches must execute in the order sent or not at all.
    /// Mutation tests cover this rule with the mutant ExecuteReorderedRequests.
    /// </summary>
    public virtual bool IsInOrder(IBatchSender gateway, ulong serial) => serial > gateway.LastSerial;

    /// <summary>
    /// Returns true if a request can be treated as a first attempt, which may skip reading the current record. The attempt must
    /// execute under the ballot that the gateway expected, and must arrive before any of its retries. Mutation tests cover this
    /// rule with the mutants FirstAttemptUnderAnyBallot and IgnoreOvertakenFirstAttempt.
    /// </summary>
    public virtual bool IsFirstAttempt(Request request, Ballot currentBallot, bool isReordered) =>
        request.Attempt == 1 && request.FirstAttemptBallot == currentBallot && !isReordered;

    /// <summary>
    /// Returns the lowest ballot under which a request may execute. A first attempt needs at least the ballot of the minimum
    /// version that the request specifies. A retry also needs at least the ballot of the first attempt. If the attempts can be
    /// reordered, the retry needs a strictly higher ballot, so that a late first attempt is rejected. Mutation tests cover this
    /// rule with the mutant RetryBelowFirstAttemptBallot.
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
    /// Returns true if a requested ballot is not too far above the highest known ballot. Clients may raise the round only by a
    /// bounded amount, because they could otherwise exhaust the round numbers. Members have a much higher limit.
    /// </summary>
    public virtual bool IsWithinJumpLimit(Ballot requested, Ballot seen, bool isTrusted)
    {
        var baseRound = requested.Epoch == seen.Epoch ? seen.Round : 0;
        return requested <= seen || requested.Round <= (isTrusted ? Ballot.MaxRound / 2 : baseRound + Ballot.MaxRoundJump);
    }

    /// <summary>
    /// Returns true if a request's first attempt was provably sent after the coordinator began tracking the sender. An attempt
    /// sent earlier could be a duplicate, because its retry may already have executed. Mutation tests cover this rule with the
    /// mutant IgnoreGatewayEviction.
    /// </summary>
    public virtual bool WasSentSince(Request request, ulong trackedSinceSequence) =>
        trackedSinceSequence == 0
        || (request.Floor.Ballot == request.FirstAttemptBallot && request.Floor.Sequence > trackedSinceSequence);

    /// <summary>
    /// Creates the record for a blind write, which does not read the previous record. The new record starts a new deduplication
    /// list, and marks the entries of all previous versions as possibly missing.
    /// </summary>
    public virtual Record CreateBlindWriteRecord(RecordVersion version, RequestId request, in Decision decision) =>
        Record.ForBlindWrite(version, request, decision);

    /// <summary>
    /// Returns true if an earlier attempt of the request may have been evicted from the record's deduplication list. Mutation
    /// tests cover this rule with the mutant RetryIgnoresDedupWatermark.
    /// </summary>
    /// <remarks>
    /// Fence operations are exempt, because they are idempotent and must be stored to supersede a partially replicated write.
    /// Mutation tests cover this exception with the mutant SkipFenceAfterEviction.
    /// </remarks>
    public virtual bool MayHaveBeenEvicted(Record latest, Request request) =>
        latest.DedupWatermark > request.Floor
        && latest.DedupWatermark.Ballot >= request.FirstAttemptBallot
        && !request.Operation.IsFence;

    /// <summary>
    /// Returns true if a request can have executed under the current ballot only as a retry. The owner's retry history, which
    /// omits first attempts, then shows whether it has. Mutation tests cover this rule with the mutant
    /// HistoryCoversFirstAttempts.
    /// </summary>
    public virtual bool IsCoveredByHistory(Request request, Ballot currentBallot) =>
        !request.FirstAttemptBallot.IsNone && request.FirstAttemptBallot < currentBallot;

    /// <summary>
    /// Returns true if a write attempt can never execute, so that the gateway may resubmit the write as a new request. This holds
    /// for a first attempt that specifies the empty ballot, which no coordinator holds. See <see cref="IsFirstAttempt"/>.
    /// </summary>
    public virtual bool CannotExecute(int attempt, Ballot firstAttemptBallot) => attempt == 1 && firstAttemptBallot.IsNone;

    /// <summary>
    /// Returns true if the gateway may report the failure of a conditional write to the caller. The failure is final if the owner
    /// stored it in the record, or if the request was never retried. Mutation tests cover this rule with the mutant
    /// TrustUnrecordedFailedCondition.
    /// </summary>
    public virtual bool IsFailedConditionFinal(Reply reply, int attempts) =>
        reply.IsOutcomeRecorded || (attempts == 1 && reply.Attempt == 1);
}
