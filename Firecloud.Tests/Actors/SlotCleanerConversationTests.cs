using Akka.Actor;
using Akka.TestKit;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Services;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Actors;

public sealed class SlotCleanerConversationTests : ConversationTestKit
{
    private readonly TestProbe _ranges;
    private readonly TestProbe _coordinator;
    private NodeCounters _counters = null!;

    public SlotCleanerConversationTests(ITestOutputHelper output)
        : base(output)
    {
        (_ranges, _coordinator) = (CreateTestProbe(), CreateTestProbe());
        Start<SlotCleanerActor>(1, node =>
        {
            _counters = node.Counters;
            return Props.Create(() => new SlotCleanerActor(node, _ranges.Ref, _coordinator.Ref));
        });
    }

    [Fact]
    public void Cleaner_lists_the_commit_slot_keys_every_minute_and_only_on_the_first_responsive_member()
    {
        Time.Advance(TimeSpan.FromSeconds(60));
        SetReachable(1, 2, 3);
        Time.Advance(TimeSpan.FromSeconds(59));
        Assert.False(_ranges.HasMessages);

        Time.Advance(TimeSpan.FromSeconds(2));

        var read = _ranges.ExpectMsg<LocalRangeRequest>();
        Assert.Equal((TransactionKeys.Slots, false), (read.Request.Interval, read.Request.WithValues));
        Assert.True(read.IsCellOnly);
    }

    [Fact]
    public void Cleaner_schedules_its_own_passes_only_after_the_control_plane_stops_requesting_them()
    {
        SendRemote(new CleanupRequest(), Client);
        SetReachable(1, 2, 3);
        Time.Advance(TimeSpan.FromSeconds(119));
        Assert.False(_ranges.HasMessages);

        Time.Advance(TimeSpan.FromSeconds(2));

        _ranges.ExpectMsg<LocalRangeRequest>();
    }

    [Fact]
    public void Cleaner_starts_only_one_pass_for_two_consecutive_cleanup_requests()
    {
        SetReachable(1, 2, 3);

        SendRemote(new CleanupRequest(), Client);
        _ranges.ExpectMsg<LocalRangeRequest>().Completion.SetResult(new RangeResponse([], null));
        SendRemote(new CleanupRequest(), Client);

        Assert.False(_ranges.HasMessages);
    }

    [Fact]
    public async Task Cleaner_reads_only_commit_slots_unchanged_since_the_last_pass_and_limits_concurrent_reads()
    {
        SetReachable(1, 2, 3);
        RangeEntry[] idle = [.. Enumerable.Range(1, 2 * SlotCleanerActor.MaxConcurrentSlots).Select(i => Slot(i, sequence: i))];
        (await StartPassAsync()).Completion.SetResult(new RangeResponse([Slot(0, sequence: 1001), .. idle], null));

        var secondPass = await StartPassAsync();
        Assert.False(_coordinator.HasMessages);
        var rest = TransactionKeys.Slots.After(idle[^1].Key.Span, isReverse: false);
        var page = new RangeResponse([Slot(0, sequence: 1002), .. idle], rest);
        secondPass.Completion.SetResult(page with { Remaining = null });
        (await _ranges.ExpectMsgAsync<LocalRangeRequest>()).Completion.SetResult(page);
        Assert.Equal(idle.Length, _counters.StaleCommitSlots);

        var read = new List<Key>();
        while (read.Count < idle.Length)
        {
            var count = Math.Min(SlotCleanerActor.MaxConcurrentSlots, idle.Length - read.Count);
            var gets = Enumerable.Range(0, count).Select(_ => _coordinator.ExpectMsg<PendingRequest[]>().Single()).ToList();
            Assert.False(_coordinator.HasMessages || _ranges.HasMessages);
            read.AddRange(gets.Select(get => get.Key));
            gets.ForEach(get => get.Complete(FailureResults.Cancelled));
        }
        Assert.Equal(rest, (await _ranges.ExpectMsgAsync<LocalRangeRequest>()).Request.Interval);
        Assert.Equal(idle.Select(slot => slot.Key).ToHashSet(), [.. read]);
        Assert.False(_coordinator.HasMessages);
    }

    private static RangeEntry Slot(int name, int sequence) =>
        new(TransactionKeys.ForSlot((UInt128)name), Make.Version(1, (ulong)sequence), ValueKind.String, null, 0, 0);

    // Advances the clock repeatedly, because the previous pass ends on another thread and may not have restarted the timer yet.
    private async Task<LocalRangeRequest> StartPassAsync()
    {
        await AwaitAssertAsync(
            () =>
            {
                Time.Advance(SlotCleaner.Interval);
                Assert.True(_ranges.HasMessages);
            },
            interval: TimeSpan.FromMilliseconds(5)
        );
        return await _ranges.ExpectMsgAsync<LocalRangeRequest>();
    }
}
