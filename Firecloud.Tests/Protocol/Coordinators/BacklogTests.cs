// Tests in virtual time that expiration and purging keep up with the writers. Small batches and a slow network limit expiration
// to about 200 keys per second.
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class BacklogTests
{
    private const long StartMs = 1_000_000;

    private static readonly CoordinatorLimits Limits = new(
        new GatewayLimits(16384, 1500, 20, 300),
        OwnerHarness.Limits with
        {
            MaxCachedKeys = 1000,
            MaxRetransmitBacklog = 4096,
            RetransmitAfterMs = 5000,
            TombstonePurgeDelayMs = 500,
        },
        65536,
        48 << 10
    );
    private static readonly Operation Expiring = Make.Put("v") with { ExpiresAt = 500, ExpiresFromNow = true };

    private VirtualTimeCluster _cluster = Create(Limits);
    private int _writes;

    private long MaxStored => _cluster.Stores.Max(store => store.Count);

    private long Throttled => _cluster.Nodes.Sum(node => node.Proposer.Context.Node.Throttles.ThrottledWrites);

    [Theory, InlineData(0), InlineData(60_000), InlineData(-60_000)]
    [Trait("Category", "Extended")]
    public void Writers_of_expiring_keys_slow_down_to_the_rate_of_expiration(int otherClocksMs)
    {
        Array.Fill(_cluster.WallOffsetsMs!, StartMs + otherClocksMs, 1, 3);
        Write(Expiring, concurrency: 16, untilMs: 30_000);

        Assert.InRange(RunAndGetPeak(30_000), 1, 2500);
        Assert.InRange(_writes, 4000, 12_000);
        _cluster.RunUntil(45_000);
        Assert.Equal(0, MaxStored);
    }

    [Fact]
    public void Expiration_throttling_exempts_non_expiring_writes_renewals_locks_and_occasional_writers()
    {
        var (session, heavy) = (new Key("session"), Flow.Local);
        _cluster.Call(0, session, Expiring with { ExpiresAt = 60_000, IsLease = true });
        Write(Expiring, concurrency: 16, untilMs: 6000);
        _cluster.RunUntil(3000);
        Write(Expiring, concurrency: 150, untilMs: 6000);
        _cluster.RunUntil(5000);
        var renew = Operation.FromUpdate(new Update { Change = UpdateChange.Keep, Expiry = ExpiryRule.Renew });

        TimedCall[] spared =
        [
            _cluster.Call(0, new Key("plain"), Make.Put("v"), flow: heavy),
            _cluster.Call(0, new Key("deleted"), Operation.Delete(), flow: heavy),
            _cluster.Call(0, session, renew, flow: heavy),
            _cluster.Call(0, ReservedKeys.Create("lock"), Expiring, flow: heavy),
            _cluster.Call(0, new Key("own lock"), Expiring with { Kind = OperationKind.CompareAndSet }, flow: heavy),
            _cluster.Call(0, new Key("urgent"), Expiring, timeoutMs: 100, heavy),
            _cluster.Call(0, new Key("other connection"), Expiring, flow: new Flow(heavy.Principal)),
            _cluster.Call(1, new Key("other gateway"), Expiring),
        ];
        var throttled = _cluster.Call(0, new Key("throttled"), Expiring, flow: heavy);
        _cluster.RunUntil(5100);

        Assert.All(spared, call => Assert.Equal((true, ResultKind.Done), (call.CompletedAtMs > 0, call.Result.Kind)));
        Assert.Equal(-1, throttled.CompletedAtMs);
        _cluster.Nodes[0].Gateway.Close("The node is shutting down.");
        Assert.Equal((ResultKind.Done, true), (throttled.Result.Kind, throttled.Result.Backpressure is not null));
    }

    [Theory]
    [InlineData(false, 64, 1000, true), InlineData(false, 1, 1000, false), InlineData(false, 64, 4000, false)]
    [InlineData(true, 64, 1000, false)]
    public void Bulk_write_is_delayed_only_while_it_delays_many_clients(bool areOthersBulk, int clients, int atMs, bool isDelayed)
    {
        Write(Make.Put("v") with { IsBulk = areOthersBulk }, clients, untilMs: 1000);
        _cluster.RunUntil(500);
        _cluster.Call(1, new Key("measured"), Make.Put("v") with { IsBulk = true });
        _cluster.RunUntil(atMs);

        var call = _cluster.Call(1, new Key("bulk"), Make.Put("v") with { IsBulk = true });
        _cluster.RunUntil(atMs + 200);

        Assert.Equal((ResultKind.Done, isDelayed, 0), (call.Result.Kind, call.Result.Backpressure is not null, Throttled));
    }

    [Theory, InlineData(30, false), InlineData(70, true)]
    public void Commit_slot_creation_is_throttled_when_deleting_old_slots_takes_longer_than_the_cleanup_interval(
        int seconds,
        bool isThrottled
    )
    {
        for (var second = 1u; second <= seconds; second++)
        {
            _cluster.Call(0, TransactionKeys.ForSlot(second), Operation.Delete());
            _cluster.RunUntil(1000 * second);
        }

        for (var slot = 100u; slot < 200; slot++)
            _cluster.Call(0, TransactionKeys.ForSlot(slot), Operation.Put(CommitRecord.Empty));
        _cluster.RunUntil(_cluster.NowMs + 100);

        Assert.Equal(isThrottled, Throttled > 0);
    }

    [Theory, InlineData(1, false), InlineData(1 << 20, true)]
    public void Backlog_of_large_values_throttles_only_the_writers_of_large_values(int valueBytes, bool isThrottled)
    {
        var large = Operation.Put(new byte[1 << 20]) with { ExpiresAt = StartMs + 1000 };
        Write(large, concurrency: 1, untilMs: 900);
        _cluster.RunUntil(4000);
        Write(Operation.Put(new byte[valueBytes]) with { ExpiresAt = StartMs + 60_000 }, concurrency: 8, untilMs: 4030);
        _cluster.RunUntil(4100);
        Assert.Equal(isThrottled, Throttled > 0);
    }

    [Fact]
    public void Expiration_takes_larger_batches_if_delays_cannot_slow_down_the_writers()
    {
        Write(Expiring, concurrency: 8, untilMs: 50_000, timeoutMs: 100);
        Assert.InRange(RunAndGetPeak(50_000), 1, 6500);
    }

    [Fact]
    public void New_shard_owner_resumes_a_mass_expiration_and_tombstones_are_purged_when_the_old_owner_returns()
    {
        _cluster = Create(Limits with { Proposer = Limits.Proposer with { MaxRetransmitBacklog = 100 } });
        Write(Make.Put("v") with { ExpiresAt = StartMs + 1000 }, concurrency: 1500, untilMs: 0);
        _cluster.RunUntil(2500);
        _cluster.FailMember(0);
        _cluster.RunUntil(12_000);
        Assert.Equal(0, _cluster.Stores[1].Totals.Keys);
        Assert.InRange(_cluster.Stores[1].Tombstones.Total, 1000, 1500);

        _cluster.RestoreMember();
        _cluster.RunUntil(27_000);

        Assert.Equal(0, MaxStored);
    }

    [Fact, Trait("Category", "Extended")]
    public void Deletes_trigger_neither_throttling_nor_tombstone_cleanup_requests_while_a_member_is_down()
    {
        _cluster.FailMember(3);
        Write(Operation.Delete(), concurrency: 10, untilMs: 8000);
        _cluster.RunUntil(5000);
        Assert.Equal(0, _cluster.RefreshRequests);

        _cluster.RestoreMember();
        _cluster.RunUntil(20_000);

        Assert.Equal((0, 0), (Throttled, MaxStored));
    }

    [Fact]
    public void Expiration_continues_while_writes_for_a_failed_member_fill_the_retransmit_backlog()
    {
        _cluster = Create(Limits with { Proposer = Limits.Proposer with { MaxMemoryBytes = 400_000 } });
        _cluster.FailMember(3);
        Write(Expiring, concurrency: 100, untilMs: 0);
        Write(Operation.Put(new byte[1000]), concurrency: 4, untilMs: 4000);
        _cluster.RunUntil(3000);
        Assert.Equal(0, _cluster.Stores[0].Totals.Expiring);
    }

    [Fact, Trait("Category", "Extended")]
    public void Deletes_slow_down_to_the_rate_of_the_slowest_member()
    {
        _cluster.MsPerAccept[3] = 0.8;
        Write(Operation.Delete(), concurrency: 50, untilMs: 12_000);
        Assert.InRange(RunAndGetPeak(12_000), 1, 5000);
        Assert.InRange(_writes, 12_000, 20_000);
    }

    private static VirtualTimeCluster Create(CoordinatorLimits limits)
    {
        var cluster = new VirtualTimeCluster(limits, shards: 4, keysPerRefresh: 8)
        {
            DelayMs = 10,
            WallOffsetsMs = [StartMs, StartMs, StartMs, StartMs],
        };
        cluster.RunUntil(100);
        return cluster;
    }

    private void Write(Operation operation, int concurrency, long untilMs, int timeoutMs = 5000)
    {
        for (var i = 0; i < concurrency; i++)
        {
            var call = _cluster.Call(0, new Key($"k{_writes++}"), operation, timeoutMs);
            call.OnCompleted = () =>
            {
                Assert.Equal(ResultKind.Done, call.Result.Kind);
                Write(operation, _cluster.NowMs < untilMs ? 1 : 0, untilMs, timeoutMs);
            };
        }
    }

    private long RunAndGetPeak(long untilMs)
    {
        var peak = 0L;
        for (; _cluster.NowMs < untilMs; peak = Math.Max(peak, MaxStored))
            _cluster.RunUntil(_cluster.NowMs + 100);
        return peak;
    }
}
