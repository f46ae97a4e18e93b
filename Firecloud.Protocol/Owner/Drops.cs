// A shard owner purges a tombstone after every member has accepted it and a delay has passed (see "Tombstone purging" in
// docs/protocol.md).
//
// The delay is needed because purging also discards the tombstone's deduplication list. A request in that shard that was in
// flight at the time could then end as unknown when it is retried. After the delay, such retries have normally completed.
namespace Firecloud.Protocol;

/// <summary>Queues the tombstones that every member has accepted, and purges them after a delay.</summary>
internal sealed class Drops(ProposerContext context)
{
    private readonly Queue<(AcceptRound Round, long DueMs)> _waiting = new();
    private readonly int _delayMs = context.Limits.DropAfterMs;
    private readonly int _most = context.Limits.MaxLingering;
    // A tombstone can be large, because it may retain the previous value.
    private readonly long _mostBytes = context.Limits.Memory / 8;
    private long _bytes;

    public int Waiting => _waiting.Count;

    /// <summary>
    /// Handles a replica's response to the Accept of a chosen tombstone. The purge is scheduled once every member has accepted
    /// the tombstone.
    /// </summary>
    public void OnAnswer(AcceptRound round)
    {
        var votes = context.Configuration.Votes;
        if (round.AwaitsDrop || !context.Rules.MayDrop(votes, round.Tally.Counted(votes, context.Rules)))
            return;
        round.AwaitsDrop = true;
        _waiting.Enqueue((round, context.NowMs + _delayMs));
        _bytes += round.Record.BytesHeld;
        while (_waiting.Count > 0 && (_delayMs == 0 || _waiting.Count > _most || _bytes > _mostBytes))
            DropOldest();
    }

    /// <summary>
    /// Purges the tombstones that are due. Purging pauses while any member is unreachable, because that member would miss the
    /// Purge request.
    /// </summary>
    public void OnTick()
    {
        if (!context.Reach.IsEverybody)
            return;
        while (_waiting.TryPeek(out var oldest) && oldest.DueMs <= context.NowMs)
            DropOldest();
    }

    // Removes the oldest tombstone from the queue, and purges it if it is still the latest record of its key.
    private void DropOldest()
    {
        var round = _waiting.Dequeue().Round;
        _bytes -= round.Record.BytesHeld;
        round.AwaitsDrop = false;
        round.State.Forget(round);
        if (!round.Owner!.ForgetTombstone(round))
            return;
        context.Outbox.ToAll.Add(
            new ReplicaItem(ReplicaAsk.Drop, 0, round.Shard, round.Record.Version.Ballot, round.State.Key, round.Record)
        );
    }
}
