using Xunit;

namespace Firecloud.Tests.Protocol.Replicas;

public sealed class SlowLinkTests
{
    private const int KeyCount = 2000;
    private const int MaxQueueMs = 60;
    private static readonly string Value = new('v', 1000);

    private readonly ReplicaGroup _group = new(sliceRecords: 800, frameSize: 48 << 10, turnMs: 10_000);

    private double LongestQueueMs => _group.Uplinks.Max(link => link.LongestQueueMs);

    private int SentRecords => _group.Pages.Where(page => page.From != 3).Sum(page => page.Entries.Count);

    [Theory, InlineData(2), InlineData(20)]
    public void Recovery_uses_most_of_a_slow_link_with_a_short_queue_and_copies_each_record_once(int mbitPerSecond)
    {
        _group.Put([0, 1, 2], Enumerable.Range(0, KeyCount), value: Value);
        _group.LimitUplinks(mbitPerSecond);

        var recovery = _group.StartRecovery();
        _group.RunUntil(() => recovery.IsDone, timeoutMs: (int)(1.6 * _group.Uplinks[0].GetTransferMs(KeyCount * Value.Length)));

        _group.AssertConverged();
        Assert.Equal(KeyCount, SentRecords);
        Assert.InRange(LongestQueueMs, 0, MaxQueueMs);
    }

    [Fact]
    public void Recovery_stops_repeating_its_requests_if_every_record_takes_longer_than_the_shortest_timeout()
    {
        _group.Put([0, 1, 2], Enumerable.Range(0, 20), value: new string('v', 200_000));
        _group.LimitUplinks(mbitPerSecond: 2);

        var recovery = _group.StartRecovery();
        _group.RunUntil(() => recovery.IsDone);

        Assert.InRange(SentRecords, 20, 24);
    }

    [Fact]
    public void Recovery_over_a_long_and_fast_path_reaches_several_full_pages_per_round_trip()
    {
        _group.Put([0, 1, 2], Enumerable.Range(0, 20_000));
        _group.LimitUplinks(mbitPerSecond: 1000, delayMs: 40);

        var recovery = _group.StartRecovery();
        _group.RunUntil(() => recovery.IsDone, timeoutMs: 22 * 80);

        _group.AssertConverged();
    }

    [Fact]
    public void Repair_pass_keeps_the_queues_short_and_copies_mostly_the_outdated_records()
    {
        _group.Put([0, 1, 2, 3], Enumerable.Range(0, 2 * KeyCount), value: Value);
        _group.Put([0, 1, 2], Enumerable.Range(KeyCount, KeyCount), sequence: 2, Value);
        _group.LimitUplinks(mbitPerSecond: 10);

        _group.RunUntil(() => _group.Observed.AntiEntropy.CopiedRecords == KeyCount);

        Assert.InRange(SentRecords, KeyCount, 1.25 * KeyCount);
        Assert.InRange(LongestQueueMs, 0, 2 * MaxQueueMs);
    }

    [Fact]
    public void Comparison_copies_a_record_that_takes_longer_than_the_shortest_timeout()
    {
        _group.Put([0, 1, 2], [1], value: new string('v', 500_000));
        _group.LimitUplinks(mbitPerSecond: 2);

        _group.RunUntil(() => _group.Get(1).Record.Exists, timeoutMs: 10_000);

        Assert.InRange(_group.Uplinks.Sum(link => link.SentBytes), 500_000, 1_100_000);
    }
}
