using Akka.Actor;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Transactions;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Node;

/// <summary>
/// Lists the commit slots of the local cell and passes the idle ones to <see cref="SlotCleaner"/>. The control plane starts each
/// pass, and a timer takes over while its requests are missing. Only the first responsive member does this work, but it is
/// harmless if several members do.
/// </summary>
/// <param name="node">The context of the node.</param>
/// <param name="ranges">The node's range actor.</param>
/// <param name="coordinator">The node's coordinator actor.</param>
internal sealed class SlotCleanerActor(NodeContext node, IActorRef ranges, IActorRef coordinator) : UntypedActor, IWithTimers
{
    /// <summary>The maximum number of slots that are deleted at the same time.</summary>
    public const int MaxConcurrentSlots = 16;

    private const int PageSize = 1024;
    private const int PageTimeoutMs = 5000;

    private readonly Flow _flow = new("(slot cleaner)");

    // The highest slot version of each shard that a pass has listed. The versions of a shard only increase, so a slot that is not
    // above this version has not changed since that pass. The memory usage is therefore independent of the number of slots.
    private readonly RecordVersion[] _highestListed = new RecordVersion[node.Configuration.Shards];
    private bool _isResponsible;
    private bool _isRunning;
    private long _earliestRequestMs = long.MinValue;
    private TimeSpan _fallbackDelay = SlotCleaner.Interval;
    private volatile bool _isStopped;

    public ITimerScheduler Timers { get; set; } = null!;

    protected override void PreStart() => ScheduleNextPass();

    protected override void PostStop() => _isStopped = true;

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case MembershipViewChanged view:
                var responsive = view.Usable - view.Suspected;
                _isResponsible = responsive.Contains(node.Self) && !Enumerable.Range(0, node.Self).Any(responsive.Contains);
                break;
            case Frame frame when node.TryDecode(frame, out var request) && request is CleanupRequest:
                _fallbackDelay = 2 * SlotCleaner.Interval;
                ScheduleNextPass();
                // After a move of the singleton, a request can follow a pass so closely that slots in use would look idle.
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
                (_isRunning, _earliestRequestMs) = (false, node.Time.MonotonicMs() + TransactionContext.MaxSlotAgeMs);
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
        if (_isRunning || !_isResponsible)
            return false;
        _isRunning = true;
        _ = RunPassAsync().PipeTo(Self, success: () => PassEnded.Instance);
        return true;
    }

    // A refused page ends the pass, and a slot that could not be deleted stays until the next pass.
    private async Task RunPassAsync()
    {
        RecordVersion[] idleUpTo = [.. _highestListed];
        for (var remaining = TransactionKeys.Slots; remaining is not null && !_isStopped; )
        {
            var request = new RangeRequest(remaining, PageSize, PageTimeoutMs) { ReadsReservedKeys = true };
            var read = new LocalRangeRequest(request, RangeScope.Reserved, _flow) { IsCellOnly = true };
            ranges.Tell(read, ActorRefs.NoSender);
            var page = await read.Completion.Task.ConfigureAwait(false);
            var idle = new List<RangeEntry>();
            foreach (var slot in page.Entries.Where(entry => TransactionKeys.IsSlot(entry.Key.Span)))
            {
                var shard = slot.Key.Shard(idleUpTo.Length);
                _highestListed[shard] = RecordVersion.Max(_highestListed[shard], slot.Version);
                if (slot.Version <= idleUpTo[shard])
                    idle.Add(slot);
            }
            var options = new ParallelOptions { MaxDegreeOfParallelism = MaxConcurrentSlots };
            await Parallel.ForEachAsync(idle, options, (slot, _) => DeleteAsync(slot)).ConfigureAwait(false);
            remaining = page.Remaining;
        }
    }

    private async ValueTask DeleteAsync(RangeEntry slot)
    {
        foreach (var phase in SlotCleaner.Delete(slot.Key, slot.Version, node.Configuration.Shards, Rules.Protocol))
        {
            if (_isStopped)
                return;
            PendingCall[] calls =
            [
                .. phase.Requests.Select(r => new PendingCall(r.Key, r.Operation, phase.TimeoutMs)
                {
                    IsInternal = true,
                    Flow = _flow,
                }),
            ];
            coordinator.Tell(calls, ActorRefs.NoSender);
            phase.Results = await Task.WhenAll(calls.Select(call => call.Task)).ConfigureAwait(false);
        }
    }

    private sealed class PassEnded
    {
        public static readonly PassEnded Instance = new();
    }
}
