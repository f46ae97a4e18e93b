// The slot cleaner deletes idle commit slots in passes. Every member runs one.
//
//   Receives                   From               Sends
//   CleanupRequest             the control plane  LocalRangeRequest to RangeActor, then PendingRequest to the coordinator
//   Tick                       its timer          as for CleanupRequest
//   MembershipViewChanged      NodeActor          nothing; the view selects the member that cleans
//   PassEnded, Status.Failure  its own pass       nothing
using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Transactions;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Services;

/// <summary>
/// Deletes the local cell's idle commit slots (keys that record transaction outcomes) by using <see cref="SlotCleaner"/>. The
/// control plane triggers each cleanup pass, with a local timer as a fallback. Only the lowest-numbered responsive member does
/// this work, but it is harmless if several members do.
/// </summary>
/// <param name="node">The context of the node.</param>
/// <param name="ranges">The node's range actor.</param>
/// <param name="coordinator">The node's coordinator actor.</param>
internal sealed class SlotCleanerActor(NodeContext node, IActorRef ranges, IActorRef coordinator) : UntypedActor, IWithTimers
{
    /// <summary>The maximum number of transaction commit slots to delete concurrently.</summary>
    public const int MaxConcurrentSlots = 64;

    private const int PageSize = 1024;
    private const int PageTimeoutMs = 5000;

    private readonly PhaseRunner _runner = new(coordinator, new Flow("(slot cleaner)", isUser: false));

    // The highest commit slot version seen in each shard by any cleanup pass. Versions only increase, so a slot at or below this
    // version has not changed since that pass. Idle slots are thus detected without keeping state for each slot.
    private readonly RecordVersion[] _highestListed = new RecordVersion[node.Configuration.Shards];
    private bool _isResponsible;
    private bool _isRunning;
    private long _earliestRequestMs = long.MinValue;
    private TimeSpan _fallbackDelay = SlotCleaner.Interval;

    public ITimerScheduler Timers { get; set; } = null!;

    protected override void PreStart() => ScheduleNextPass();

    protected override void PostStop() => _runner.Stop();

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case MembershipViewChanged view:
                _isResponsible = view.IsFirstResponsive(node.Self);
                break;
            case Frame frame when node.Codec.TryDecode(frame, out var request) && request is CleanupRequest:
                _fallbackDelay = 2 * SlotCleaner.Interval;
                ScheduleNextPass();
                // Ignore a cleanup request that arrives soon after the last pass, as can happen when the control plane's
                // singleton moves. Commit slots that are in use might not have changed yet, and would look idle.
                if (node.Time.MonotonicMs() >= _earliestRequestMs && TryStartPass())
                    node.Counters.CleanupsScheduled++;
                break;
            case Frame:
                node.Counters.CountBadFrame();
                break;
            case Tick:
                _fallbackDelay = SlotCleaner.Interval;
                ScheduleNextPass();
                if (TryStartPass())
                    node.Counters.CleanupFallbacks++;
                break;
            case PassEnded:
                _isRunning = false;
                _earliestRequestMs = node.Time.MonotonicMs() + TransactionContext.MaxSlotAgeMs;
                ScheduleNextPass();
                break;
            case Status.Failure failure:
                throw new InvalidOperationException("The slot cleaner has failed.", failure.Cause);
            default:
                Unhandled(message);
                break;
        }
    }

    private void ScheduleNextPass() => Timers.StartSingleTimer(Tick.Instance, Tick.Instance, _fallbackDelay);

    private bool TryStartPass()
    {
        if (!_isRunning && !_isResponsible)
            node.Counters.StaleCommitSlots = 0;
        if (_isRunning || !_isResponsible)
            return false;
        _isRunning = true;
        _ = RunPassAsync().PipeTo(Self, success: () => PassEnded.Instance);
        return true;
    }

    // Counts the idle commit slots for the backlog metric, and then deletes them, which takes much longer. Failed deletions are
    // retried in the next pass.
    private async Task RunPassAsync()
    {
        RecordVersion[] idleUpTo = [.. _highestListed];
        var stale = 0L;
        var options = new ParallelOptions { MaxDegreeOfParallelism = MaxConcurrentSlots };
        await foreach (var _ in ListIdleAsync(idleUpTo).ConfigureAwait(false))
            stale++;
        node.Counters.StaleCommitSlots = stale;
        if (stale == 0)
            return;
        await Parallel.ForEachAsync(ListIdleAsync(idleUpTo), options, CleanAsync).ConfigureAwait(false);
        node.Counters.StaleCommitSlots = Math.Max(0, stale);

        async ValueTask CleanAsync(RangeEntry slot, CancellationToken _)
        {
            if (await TryDeleteAsync(slot).ConfigureAwait(false))
                node.Counters.StaleCommitSlots = Math.Max(0, Interlocked.Decrement(ref stale));
        }
    }

    // The enumeration ends early if a range read is refused.
    private async IAsyncEnumerable<RangeEntry> ListIdleAsync(RecordVersion[] idleUpTo)
    {
        for (var remaining = TransactionKeys.Slots; remaining is not null && !_runner.IsStopped; )
        {
            var request = new RangeRequest(remaining, PageSize, PageTimeoutMs) { ReadsReservedKeys = true };
            var read = new LocalRangeRequest(request, RangeScope.Reserved, _runner.Flow) { IsCellOnly = true };
            ranges.Tell(read, ActorRefs.NoSender);
            var page = await read.Completion.Task.ConfigureAwait(false);
            foreach (var slot in page.Entries.Where(entry => TransactionKeys.IsSlot(entry.Key.Span)))
            {
                var shard = slot.Key.Shard(idleUpTo.Length);
                _highestListed[shard] = RecordVersion.Max(_highestListed[shard], slot.Version);
                if (slot.Version <= idleUpTo[shard])
                    yield return slot;
            }
            remaining = page.Remaining;
        }
    }

    private async ValueTask<bool> TryDeleteAsync(RangeEntry slot)
    {
        var last = await _runner.RunAsync(SlotCleaner.Delete(slot.Key, slot.Version, Rules.Protocol)).ConfigureAwait(false);
        // If the last phase succeeded and targeted the commit slot's own key, the slot was deleted or is no longer idle.
        return last is { IsDone: true, Requests: [var only] } && only.Key == slot.Key;
    }

    private sealed class PassEnded
    {
        public static readonly PassEnded Instance = new();
    }
}
