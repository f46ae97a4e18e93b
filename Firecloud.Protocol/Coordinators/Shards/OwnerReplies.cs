using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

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
            Ballot = owner.GetBallotFor(status),
            Chosen = owner.NewestChosen,
            VotesReachable =
                status == ReplyStatus.DiskFull ? context.Reachability.VotesWithDiskSpace : context.Reachability.Votes,
        };

    /// <summary>
    /// Creates the reply for a get or for a transaction's read without a lock (Peek). A Peek receives a new version that marks
    /// the time of the read, so no write may run between reading the record and calling this method.
    /// </summary>
    public Reply ForRead(Request request, Record record) =>
        request.Operation.IsGet
            ? FromCurrentRecord(request, record, Outcome.Applied)
            : WithReadVersion(request, record, owner.NextVersion(), context.Node.LatestWallMs);

    /// <summary>Creates the reply to an atomic read. Pass null for the records to decline the read.</summary>
    public Reply ForAtomicRead(Request request, Record[]? records) =>
        WithoutValue(request, owner.NewestChosen) with
        {
            Records = records,
            OwnerWallMs = context.Node.LatestWallMs,
            ClockUncertaintyMs = context.Node.ClockUncertaintyMs,
        };

    /// <summary>Creates a reply that carries only an outcome and no value, for an operation within a transaction.</summary>
    public Reply WithoutValue(Request request, RecordVersion chosen, Outcome outcome = Outcome.Applied) =>
        CreateDoneReply(request, chosen, outcome, isOutcomeRecorded: false, default, default, valueKnown: false, 0, default);

    /// <summary>
    /// Replies to all pending requests for a key after the owner has lost the shard, so that their gateways can retry.
    /// </summary>
    /// <param name="state">The state of the key.</param>
    /// <param name="unsentStatus">The status for the requests that have written nothing.</param>
    public void Abandon(KeyState state, ReplyStatus unsentStatus)
    {
        state.Latest = null;
        if (state.IsIdle)
            return; // Fast path: the cache can be large, and most of its keys are idle.
        state.LockQueue?.Executor.Abandon(state.LockQueue, unsentStatus);
        foreach (var unsent in state.Waiting.Concat(state.DeferredReplies.ToArray().Select(a => a.PendingOperation)))
            context.Outbox.Reply(unsent.Origin, NotExecuted(unsent.Request, unsentStatus));
        // Discard the deferred replies, so that a ballot confirmation that is still in flight does not send a second reply.
        state.DeferredReplies.Truncate(0);
        foreach (var call in state.InFlight.ToArray())
        {
            if (call.PendingOperation is not { } sent)
                continue;
            var undecided = NotExecuted(sent.Request, ReplyStatus.Deposed) with { AssignedVersion = call.Record.Version };
            context.Outbox.Reply(sent.Origin, undecided);
        }
    }

    /// <summary>
    /// Creates the reply for a failed condition. The reply includes the current value, so that the client can retry a
    /// compare-and-set without another read.
    /// </summary>
    public Reply ForFailedCondition(Request request, Record record, in Decision decision) =>
        FromCurrentRecord(request, record, decision.Outcome);

    /// <summary>Creates the reply for a write that was chosen under the current ballot.</summary>
    public Reply ForWrite(Request request, AcceptCall call)
    {
        var record = call.Record;
        var decision = call.Decision;
        if (request.Operation.Kind == OperationKind.Finish)
            return WithoutValue(request, record.Version);
        if (request.Operation.Kind == OperationKind.Lock)
            return WithReadVersion(request, record, record.Version, record.Lock?.WallMs ?? context.Node.LatestWallMs);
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
        if (request.Operation.Kind == OperationKind.Lock)
        {
            return record.Lock is { } held && held.Version == entry.Version
                ? WithReadVersion(request, record, held.Version, held.WallMs)
                : WithoutValue(request, record.Version, Outcome.Conflict); // The lock has been removed since.
        }
        // Determine whether this request was the last change to the record. Checking the last deduplication entry is not enough,
        // because an expiration changes the record without adding an entry.
        var isLatest = record.RecentRequests[^1].Id == entry.Id && context.Rules.Expiration.IsUnchangedSince(record, entry);
        var isConditionFailed = entry.Outcome != Outcome.Applied;
        var returnsCurrentValue = isConditionFailed || ReturnsNew(request);
        var storesReturnedValue = returnsCurrentValue || record.KeepsPrevious;
        return CreateDoneReply(
            request,
            record.Version,
            entry.Outcome,
            isOutcomeRecorded: true,
            visibleVersion: GetVersionAfter(request, record, entry, isLatest),
            value: isLatest ? SelectValue(record, returnsCurrentValue) : default,
            valueKnown: isLatest && storesReturnedValue,
            number: entry.Number,
            expiry: isLatest ? ExpiryFor(request, record) : default
        );
    }

    // Returns the version that the key had after an earlier attempt of the request was executed.
    private static RecordVersion GetVersionAfter(Request request, Record record, DedupEntry entry, bool isLatest)
    {
        // The version at which a conditional write failed is unknown if the record has changed since then.
        if (entry.Outcome != Outcome.Applied)
            return isLatest ? record.VisibleVersion : RecordVersion.None;
        if (request.Operation.DeletesKey)
            return RecordVersion.None;
        var hasRenewedLock = !record.Acquired.IsNone && record.Acquired < entry.Version;
        return hasRenewedLock ? record.Acquired : entry.Version;
    }

    // Returns the version of an absent key's last deletion. If none is recorded, the tombstone may have been purged, so the
    // deduplication watermark serves as an upper bound.
    private static RecordVersion GetDeletionVersion(Record record) =>
        record.Modified.IsNone ? record.DedupWatermark : record.Modified;

    /// <summary>Creates the reply for a Lock or Peek.</summary>
    public Reply WithReadVersion(Request request, Record record, RecordVersion readVersion, long wallMs) =>
        FromCurrentRecord(request, record, Outcome.Applied) with
        {
            AssignedVersion = readVersion,
            VisibleVersion = record.Value is not null ? record.VisibleVersion : GetDeletionVersion(record),
            OwnerWallMs = wallMs,
            ClockUncertaintyMs = Math.Max(0, wallMs - context.Node.WallMs),
        };

    private Reply FromCurrentRecord(Request request, Record record, Outcome outcome) =>
        CreateDoneReply(
            request,
            record.Version,
            outcome,
            isOutcomeRecorded: false,
            visibleVersion: record.VisibleVersion,
            value: SelectValue(record, isCurrent: true),
            valueKnown: true,
            number: request.Operation.IsGet ? record.EvictionNumber : 0,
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
