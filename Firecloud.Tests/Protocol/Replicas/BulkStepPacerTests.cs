using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Replicas;

public class BulkStepPacerTests
{
    private const int TickMicros = 20_000;

    private readonly BulkStepPacer _pacer;
    private long _nowMicros;

    public BulkStepPacerTests() => _pacer = new BulkStepPacer(() => _nowMicros);

    [Fact]
    public void Bulk_work_is_not_limited_without_clients() => Assert.Equal(1, MeasureShare(requestsPerSecond: 0));

    [Theory, InlineData(200, 5000, 1), InlineData(2000, 1000, 1), InlineData(2000, 10_000, 0.2)]
    public void Bulk_work_is_limited_by_the_delay_that_it_causes(int requestsPerSecond, int stepMicros, double share) =>
        Assert.Equal(share, MeasureShare(requestsPerSecond, stepMicros), tolerance: 0.03);

    [Theory]
    [InlineData(1000)]
    [InlineData(50_000)]
    public void Bulk_work_gets_a_minimum_share_of_the_time_under_any_load(int stepMicros) =>
        Assert.Equal(ClientDelay.MinShare, MeasureShare(requestsPerSecond: 100_000, stepMicros), tolerance: 0.02);

    [Fact]
    public void Idle_period_is_not_followed_by_a_burst()
    {
        _nowMicros += 3_600_000_000;
        Assert.InRange(MeasureShare(requestsPerSecond: 1_000_000, seconds: 1), 0.05, 0.15);
    }

    [Fact]
    public void Bulk_work_is_no_longer_throttled_soon_after_the_client_load_ends()
    {
        MeasureShare(requestsPerSecond: 100_000);
        MeasureShare(requestsPerSecond: 0, seconds: 5);
        Assert.InRange(MeasureShare(requestsPerSecond: 0, seconds: 1), 0.9, 1);
    }

    [Fact]
    public void Replica_under_load_delays_bulk_range_reads_but_not_ordinary_range_reads()
    {
        var store = new MemoryRecordStore(1, 4) { Identity = new StoreIdentity(1) { ClusterId = 1 } };
        var limits = new ReplicaLimits(1000, new AntiEntropyLimits(100, 10, 1000)) { NowMicros = () => _nowMicros += 10_000 };
        var replica = new Replica(Make.Configuration(), 2, store, limits, new Random(7));
        replica.SetView(new ReplicaView(NodeState.Voting, [0, 1, 2, 3], [0, 1, 2, 3], []) { ClusterId = 1 }, 0);
        var read = new ReplicaItem(ReplicaOperation.Read, 1, 0, Ballot.None, Make.Key, null);
        replica.OnRequest(new ReplicaRequest(0, 1, 7, [.. Enumerable.Repeat(read, 1000)]));

        Assert.Equal([1ul], Request(1, SliceReader.BulkClient));
        Assert.Empty(Request(2, SliceReader.BulkClient));
        Assert.Equal([3ul], Request(3, SliceReader.Client));
        _nowMicros += 100_000;
        Assert.Equal([4ul, 2ul], Request(4, SliceReader.Client));

        IEnumerable<ulong> Request(ulong nonce, SliceReader reader)
        {
            replica.OnRangeSliceRequest(new(0, nonce, KeyInterval.All, false, 1, RangeSliceContent.Keys) { Reader = reader });
            return replica.Flush().Immediate.Select(m => m.Message).OfType<RangeSlice>().Select(page => page.Nonce);
        }
    }

    [Fact]
    public void Throttled_bulk_reads_do_not_delay_other_range_reads()
    {
        var ranges = new RangeHarness();
        for (var i = 0; i < 10; i++)
            ranges.Start(RangeHarness.Request() with { IsBulk = true });
        var pacedPages = ranges.TakeSlices();
        ranges.Start(RangeHarness.Request());
        ranges.DeliverAll();
        Assert.Null(Assert.Single(ranges.Reader.Responses).Response.Refusal);
        ranges.Deliver(pacedPages);
        ranges.DeliverAll();
        Assert.True(ranges.Reader.IsIdle);
    }

    private double MeasureShare(int requestsPerSecond, int stepMicros = 1000, int seconds = 10)
    {
        var (start, busyMicros, requests) = (_nowMicros, 0.0, 0L);
        while (_nowMicros - start < seconds * 1_000_000L)
        {
            for (; requests < (_nowMicros - start) * requestsPerSecond / 1_000_000; requests++)
                _pacer.OnClientRequests(1);
            if (_pacer.DelayMicros > 0)
            {
                _nowMicros += TickMicros;
                continue;
            }
            using (_pacer.Measure())
                _nowMicros += stepMicros;
            busyMicros += stepMicros;
        }
        return busyMicros / (_nowMicros - start);
    }
}
