namespace Firecloud.Protocol;

/// <summary>Builds the replies that a shard owner sends to gateways.</summary>
internal sealed class OwnerReplies(ProposerContext context, ShardOwner owner)
{
    public Reply NotRun(Request request, ReplyStatus status) =>
        new()
        {
            Id = request.Id,
            Attempt = request.Attempt,
            Status = status,
            Shard = owner.Shard,
            Ballot = owner.HighestSeen,
            Chosen = owner.NewestChosen,
            VotesReachable = context.Reach.Votes,
        };

    public Reply Read(Request request, Record record) => Seen(request, record, Outcome.Applied);

    /// <summary>
    /// Creates the reply for a failed condition. The reply includes the current value, so that the client can retry a
    /// compare-and-set without another read.
    /// </summary>
    public Reply Refusal(Request request, Record record, in Decision decision) => Seen(request, record, decision.Outcome);

    /// <summary>Creates the reply for a write that was chosen under the current ballot.</summary>
    public Reply Written(Request request, AcceptRound round)
    {
        var (record, decision) = (round.Record, round.Decision);
        var now = !decision.Writes || ReturnsNew(request);
        return Done(
            request,
            record.Version,
            decision.Outcome,
            kept: true,
            visible: record.Visible,
            value: now ? record.Value : record.Previous,
            valueKnown: now || decision.KeepsPrevious,
            number: decision.Number,
            expiry: ExpiryFor(request, record)
        );
    }

    /// <summary>
    /// Creates the reply for a retry that was found in the record's deduplication list. The outcome is always known, but the
    /// value is known only if the record has not changed since.
    /// </summary>
    public Reply Remembered(Request request, Record record, Writer writer)
    {
        // An expiration can also have changed the record, although it adds no deduplication entry.
        var last = record.Writers[^1].Id == writer.Id && context.Rules.IsAsLeftBy(record, writer);
        var said = writer.Outcome != Outcome.Applied;
        var now = said || ReturnsNew(request);
        return Done(
            request,
            record.Version,
            writer.Outcome,
            kept: true,
            // A failed condition returns the version that it was evaluated against, which is no longer known once the record has
            // changed.
            visible: said ? (last ? record.Visible : EntryVersion.None)
                : request.Operation.Removes ? EntryVersion.None
                : writer.Version,
            value: !last ? null
                : now ? record.Value
                : record.Previous,
            valueKnown: last && (now || record.KeepsPrevious),
            number: writer.Number,
            expiry: last ? ExpiryFor(request, record) : default
        );
    }

    private Reply Seen(Request request, Record record, Outcome outcome) =>
        Done(
            request,
            record.Version,
            outcome,
            kept: false,
            visible: record.Visible,
            value: record.Value,
            valueKnown: true,
            number: 0,
            expiry: ExpiryFor(request, record)
        );

    private Reply Done(
        Request request,
        EntryVersion chosen,
        Outcome outcome,
        bool kept,
        EntryVersion visible,
        byte[]? value,
        bool valueKnown,
        long number,
        (long At, long LeaseMs) expiry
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
            Kept = kept,
            Visible = visible,
            Value = value,
            ValueKnown = valueKnown,
            Number = number,
            ExpiresAt = expiry.At,
            LeaseMs = expiry.LeaseMs,
        };

    private static bool ReturnsNew(Request request) => request.Operation.Update is { ReturnsNew: true };

    private static (long At, long LeaseMs) ExpiryFor(Request request, Record record) =>
        request.Operation.ReturnsExpiry ? (record.Expires, record.LeaseMs) : default;
}
