using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Owner;

/// <summary>Builds the replies that a shard owner sends to gateways.</summary>
internal sealed class OwnerReplies(ProposerContext context, ShardOwner owner)
{
    public Reply NotExecuted(Request request, ReplyStatus status) =>
        new()
        {
            Id = request.Id,
            Attempt = request.Attempt,
            Status = status,
            Shard = owner.Shard,
            Ballot = owner.HighestSeen,
            Chosen = owner.NewestChosen,
            VotesReachable = context.Reachability.Votes,
        };

    public Reply ForRead(Request request, Record record) => FromCurrentRecord(request, record, Outcome.Applied);

    /// <summary>
    /// Creates the reply for a failed condition. The reply includes the current value, so that the client can retry a
    /// compare-and-set without another read.
    /// </summary>
    public Reply ForFailedCondition(Request request, Record record, in Decision decision) =>
        FromCurrentRecord(request, record, decision.Outcome);

    /// <summary>Creates the reply for a write that was chosen under the current ballot.</summary>
    public Reply ForWrite(Request request, AcceptCall call)
    {
        var (record, decision) = (call.Record, call.Decision);
        var returnsCurrentValue = !decision.Writes || ReturnsNew(request);
        return CreateDoneReply(
            request,
            record.Version,
            decision.Outcome,
            isOutcomeRecorded: true,
            visibleVersion: record.VisibleVersion,
            value: SelectValue(record, returnsCurrentValue),
            valueKnown: returnsCurrentValue || decision.KeepsPrevious,
            number: decision.Number,
            expiry: ExpiryFor(request, record)
        );
    }

    /// <summary>
    /// Creates the reply to a retry of a request that has already been executed. The outcome comes from the record's
    /// deduplication list. The value is included only if the record has not changed since that request.
    /// </summary>
    public Reply ForDuplicate(Request request, Record record, DedupEntry entry)
    {
        // Determine whether this request was the last change to the record. Checking the last deduplication entry is not enough,
        // because an expiration changes the record without adding an entry.
        var isLatest = record.RecentRequests[^1].Id == entry.Id && context.Rules.Expiration.IsUnchangedSince(record, entry);
        var isConditionFailed = entry.Outcome != Outcome.Applied;
        var returnsCurrentValue = isConditionFailed || ReturnsNew(request);
        return CreateDoneReply(
            request,
            record.Version,
            entry.Outcome,
            isOutcomeRecorded: true,
            // If a conditional write failed, return the version that the key had at that time. That version is unknown if the
            // record has changed since then.
            visibleVersion: isConditionFailed ? (isLatest ? record.VisibleVersion : RecordVersion.None)
                : request.Operation.DeletesKey ? RecordVersion.None
                : entry.Version,
            value: isLatest ? SelectValue(record, returnsCurrentValue) : default,
            valueKnown: isLatest && (returnsCurrentValue || record.KeepsPrevious),
            number: entry.Number,
            expiry: isLatest ? ExpiryFor(request, record) : default
        );
    }

    private Reply FromCurrentRecord(Request request, Record record, Outcome outcome) =>
        CreateDoneReply(
            request,
            record.Version,
            outcome,
            isOutcomeRecorded: false,
            visibleVersion: record.VisibleVersion,
            value: SelectValue(record, isCurrent: true),
            valueKnown: true,
            number: 0,
            expiry: ExpiryFor(request, record)
        );

    private Reply CreateDoneReply(
        Request request,
        RecordVersion chosen,
        Outcome outcome,
        bool isOutcomeRecorded,
        RecordVersion visibleVersion,
        (byte[]? Bytes, ValueKind Kind) value,
        bool valueKnown,
        long number,
        (long At, long LeaseMs, bool HasExpired) expiry
    ) =>
        new()
        {
            Id = request.Id,
            Attempt = request.Attempt,
            Status = ReplyStatus.Done,
            Shard = owner.Shard,
            Ballot = owner.Ballot,
            Chosen = chosen,
            Outcome = outcome,
            IsOutcomeRecorded = isOutcomeRecorded,
            VisibleVersion = visibleVersion,
            Value = value.Bytes,
            ValueKind = value.Kind,
            ValueKnown = valueKnown,
            Number = number,
            ExpiresAt = expiry.At,
            LeaseMs = expiry.LeaseMs,
            HasExpired = expiry.HasExpired,
        };

    private static (byte[]? Bytes, ValueKind Kind) SelectValue(Record record, bool isCurrent) =>
        isCurrent ? (record.Value, record.ValueKind) : (record.Previous, record.PreviousKind);

    private static bool ReturnsNew(Request request) => request.Operation.Update is { ReturnsNew: true };

    private static (long At, long LeaseMs, bool HasExpired) ExpiryFor(Request request, Record record) =>
        request.Operation.ReturnsExpiry ? (record.EffectiveExpiresAt, record.LeaseMs, record.IsExpiryTombstone) : default;
}
