// A shard owner purges a tombstone after every member has accepted it and a delay has passed (see "Tombstone purging" in
// docs/internals/protocol.md).
//
// Purging also discards the tombstone's deduplication list. Afterwards, a retry of any earlier request in the same shard may have
// an unknown outcome. The delay gives such retries time to complete.
using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Queues the tombstones that every member has accepted, and purges them after a delay.</summary>
internal sealed class TombstonePurger(ProposerContext context)
{
    private readonly Queue<(AcceptCall Call, long DueMs)> _pending = new();
    private readonly int _delayMs = context.Limits.TombstonePurgeDelayMs;
    private readonly int _maxCount = context.Limits.MaxRetransmitBacklog;

    // The size limit for tombstones that await purging. A tombstone can be large, because it may retain the deleted value so
    // that a retried request can return that value.
    private readonly long _maxBytes = context.Limits.MaxMemoryBytes / 8;
    private long _bytes;
    private long _lastOutageMs = long.MinValue;

    public int PendingCount => _pending.Count;

    /// <summary>
    /// Handles a replica's response to the write of a tombstone that has already reached a quorum. The purge is scheduled once
    /// every member has accepted the tombstone.
    /// </summary>
    public void OnResponse(AcceptCall call)
    {
        if (!context.Rules.Moves.AllowsPurge(call.Owner!.Role))
            return;
        var votes = context.Configuration.Votes;
        if (call.AwaitsPurge || !context.Rules.Purging.CanPurge(votes, call.Tally.GetCountedMembers(votes, context.Rules)))
            return;
        call.AwaitsPurge = true;
        Measure(call);
        _pending.Enqueue((call, context.NowMs + _delayMs));
        _bytes += call.Record.SizeInBytes;
        while (_pending.TryPeek(out var oldest) && MustPurgeImmediately() && !MayBeLogged(oldest.Call))
            PurgeOldest();
    }

    /// <summary>
    /// Purges the tombstones that are due. Purging pauses while any member is unreachable, because that member would miss the
    /// Purge request.
    /// </summary>
    public void OnTick()
    {
        if (context.Reachability.Responsive != context.Configuration.Votes.AllMembers)
            _lastOutageMs = context.NowMs;
        if (!context.Reachability.AreAllReachable)
            return;
        while (_pending.TryPeek(out var oldest) && oldest.DueMs <= context.NowMs && !MayBeLogged(oldest.Call))
            PurgeOldest();
    }

    // Without the tombstone, a replay of the commit log would restore an earlier write to the key.
    private bool MayBeLogged(AcceptCall tombstone) => context.Log.HasWritesBefore(tombstone);

    private bool MustPurgeImmediately() => _delayMs == 0 || _pending.Count > _maxCount || _bytes > _maxBytes;

    // Throttles deletes to the speed of the slowest member, which would otherwise fall ever further behind and block all purges.
    // Writes from before the end of an outage are not measured, because they do not reflect the member's speed.
    private void Measure(AcceptCall call)
    {
        var isLate = context.NowMs - call.StartedMs > 2 * context.Limits.ThrottleAfterMs || context.Calls.IsBacklogHalfFull;
        var indicatesSlowMember = call.IsInBacklog && isLate && call.StartedMs > _lastOutageMs;
        if (indicatesSlowMember)
            context.Node.Throttles.Purges.OnProgress(1, context.NowMs);
        else
            context.Node.Throttles.Purges.OnCaughtUp();
    }

    // Removes the oldest tombstone from the queue, and purges it if it is still the latest record of its key.
    private void PurgeOldest()
    {
        var call = _pending.Dequeue().Call;
        _bytes -= call.Record.SizeInBytes;
        call.AwaitsPurge = false;
        call.State.Release(call);
        if (!call.Owner!.TryReleaseTombstone(call))
            return;
        context.Outbox.ToAll.Add(
            new ReplicaItem(ReplicaOperation.Purge, 0, call.Shard, call.Record.Version.Ballot, call.State.Key, call.Record)
        );
    }
}
