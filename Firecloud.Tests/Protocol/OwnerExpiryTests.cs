// Tests how a coordinator handles reads, writes and updates of values and leases that expire. See the expiration section of
// docs/protocol.md.
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class OwnerExpiryTests
{
    private const long At = 1000;

    private readonly Replicas _replicas = new();

    [Fact]
    public void A_value_is_there_until_its_time_and_gone_then()
    {
        var owner = Owner(At - 1);
        var got = owner.Run(2, Operation.Get with { ReturnsExpiry = true });
        Assert.Equal(("v", At), (Make.Text(got.Value), got.ExpiresAt));
        owner.Proposer.Context.WallMs = At;
        got = owner.Run(3, Operation.Get with { ReturnsExpiry = true });
        Assert.True(got is { Value: null, ValueKnown: true, ExpiresAt: 0, Visible.IsNone: true });
        Assert.True(_replicas.Stores[0].Get(0, Make.Key).Record.IsTombstone || !_replicas.Stores[0].Get(0, Make.Key).Record.Held);
    }

    [Fact]
    public void Without_a_clock_nothing_expires()
    {
        var owner = Owner(0);
        Assert.Equal("v", Make.Text(owner.Run(2, Operation.Get).Value));
    }

    [Fact]
    public void Nobody_is_told_before_a_quorum_has_the_tombstone()
    {
        var owner = Owner(At);
        Assert.Equal(ReplicaAsk.Accept, owner.Submit(2, Operation.Get).First(i => i.Ask != ReplicaAsk.Confirm).Ask);
        foreach (var member in new[] { 0, 1, 2, 3 })
            owner.DeliverOnly(member, i => i.Ask == ReplicaAsk.Confirm);
        owner.DeliverOnly(1, _ => true);
        owner.DeliverOnly(2, _ => true);
        Assert.Null(owner.ReplyTo(2));
        owner.DeliverOnly(3, _ => true);
        Assert.Null(owner.ReplyTo(2)!.Value);
        // The value stays expired even though the clock of the next owner is behind.
        var next = new OwnerBench(_replicas, self: 1).Own(above: owner.Ballot);
        next.Proposer.Context.WallMs = 1;
        Assert.Null(next.Run(3, Operation.Get).Value);
    }

    [Fact]
    public void A_write_that_finds_an_expired_value_is_one_write_and_finds_none()
    {
        var owner = Owner(At);
        var sent = owner.Submit(2, Operation.CompareAndSet((byte[]?)null, Make.Bytes("w")));
        Assert.Equal("w", Make.Text(Assert.Single(sent).Record!.Value));
        owner.Settle();
        Assert.Equal(Outcome.Applied, owner.ReplyTo(2)!.Outcome);
        Assert.Equal("w", Make.Text(owner.Run(3, Operation.Get).Value));
        // The new value has no expiration.
        owner.Proposer.Context.WallMs = long.MaxValue;
        Assert.Equal("w", Make.Text(owner.Run(4, Operation.Get).Value));
    }

    [Fact]
    public void An_increment_begins_anew()
    {
        var owner = Owner(At, "7");
        Assert.Equal(5, owner.Run(2, Operation.Increment(5)).Number);
    }

    [Fact]
    public void An_old_value_that_has_expired_is_none()
    {
        var owner = Owner(At);
        Assert.True(owner.Run(3, Operation.Put(Make.Bytes("w"), returnsOld: true)) is { Value: null, ValueKnown: true });
    }

    [Fact]
    public void A_no_because_of_an_expiry_waits_for_the_tombstone_too()
    {
        var owner = Owner(At);
        var sent = owner.Submit(2, Operation.CompareAndSet(Make.Bytes("v"), Make.Bytes("w")));
        Assert.True(sent.Single(i => i.Ask == ReplicaAsk.Accept).Record!.IsTombstone);
        owner.Settle();
        Assert.True(owner.ReplyTo(2) is { Outcome: Outcome.NotMatched, Value: null, ValueKnown: true });
    }

    [Fact]
    public void A_retry_is_told_what_it_came_to_but_not_what_an_expiry_has_taken_since()
    {
        var owner = Owner(At - 1, "v", Operation.CompareAndSet((byte[]?)null, Make.Bytes("w")), retry: true, dropAfterMs: 10_000);
        Assert.True(owner.ReplyTo(2) is { Outcome: Outcome.NotMatched, ValueKnown: true, Kept: true });
        owner.Proposer.Context.WallMs = At;
        owner.Run(3, Operation.Get);
        owner.Retry(2, Operation.CompareAndSet((byte[]?)null, Make.Bytes("w")));
        owner.Settle();
        Assert.True(owner.ReplyTo(2) is { Outcome: Outcome.NotMatched, ValueKnown: false, Value: null, Kept: true });
    }

    [Fact]
    public void A_reader_whose_clock_says_expired_asks_the_owner()
    {
        Owner(At - 1);
        var reader = new OwnerBench(_replicas, self: 1);
        reader.Proposer.Context.WallMs = At - 1;
        Assert.Equal("v", Make.Text(reader.Run(2, Operation.Get).Value));
        reader.Proposer.Context.WallMs = At;
        Assert.Equal(ReplyStatus.AskHolder, reader.Run(3, Operation.Get).Status);
    }

    [Fact]
    public void A_report_is_judged_by_the_owners_own_clock()
    {
        var owner = Owner(At - 1);
        owner.Proposer.Expire(Make.Key);
        Assert.Empty(owner.Flush());
        owner.Proposer.Context.WallMs = At;
        owner.Proposer.Expire(Make.Key);
        Assert.True(Assert.Single(owner.Flush()).Record!.IsTombstone);
    }

    [Fact]
    public void A_report_of_a_key_that_is_not_known_looks_it_up_first()
    {
        var first = Owner(At - 1);
        var owner = new OwnerBench(_replicas).Own(above: first.Ballot);
        owner.Proposer.Context.WallMs = At;
        owner.Proposer.Expire(Make.Key);
        Assert.Equal(ReplicaAsk.Lookup, Assert.Single(owner.Flush()).Ask);
        owner.Settle();
        Assert.All(_replicas.Stores, s => Assert.False(s.Get(0, Make.Key).Record.Value is not null));
        Assert.Empty(_replicas.Stores[0].Expired(long.MaxValue, 9));
    }

    [Fact]
    public void A_key_whose_value_expired_is_dropped_like_a_deleted_one()
    {
        var owner = Owner(At);
        owner.Run(2, Operation.Get);
        Assert.All(_replicas.Stores, s => Assert.Equal(0, s.Count));
    }

    [Fact]
    public void A_retry_of_an_update_is_told_the_same()
    {
        var append = Operation.Of(new Update { Change = UpdateChange.Append, ReturnsNew = true }, Make.Bytes("xy")) with
        {
            ReturnsExpiry = true,
        };
        var owner = Owner(At - 1, "v", append, retry: true);
        var first = owner.ReplyTo(2)!;
        Assert.Equal(("vxy", 3L, At, Outcome.Applied), (Make.Text(first.Value), first.Number, first.ExpiresAt, first.Outcome));
        owner.Retry(2, append);
        owner.Settle();
        var again = owner.ReplyTo(2)!;
        Assert.Equal(
            (Make.Text(first.Value), first.Number, first.ExpiresAt, first.Visible),
            (Make.Text(again.Value), again.Number, again.ExpiresAt, again.Visible)
        );
        // After a later write, the deduplication entry retains only the numeric result.
        owner.Run(3, Operation.Put(Make.Bytes("z"), returnsOld: true));
        owner.Retry(2, append);
        owner.Settle();
        Assert.True(owner.ReplyTo(2) is { Outcome: Outcome.Applied, ValueKnown: false, Number: 3 });
    }

    [Fact]
    public void An_update_returns_the_old_value_or_what_is_there_when_it_says_no()
    {
        var set = new Update { If = UpdateCondition.Absent, Change = UpdateChange.Set };
        var owner = Owner(At - 1);
        Assert.True(
            owner.Run(2, Operation.Of(set, Make.Bytes("w")) with { ReturnsOld = true })
                is { Outcome: Outcome.NotMatched, ValueKnown: true } no
                && Make.Text(no.Value) == "v"
        );
        Assert.Equal(
            "v",
            Make.Text(
                owner
                    .Run(3, Operation.Of(set with { If = UpdateCondition.Present }, Make.Bytes("w")) with { ReturnsOld = true })
                    .Value
            )
        );
    }

    [Fact]
    public void The_owner_knows_how_long_a_value_may_be()
    {
        var owner = new OwnerBench(_replicas, limits: OwnerBench.Limits with { MaxValue = 3 }).Own();
        owner.Run(1, Operation.Put(Make.Bytes("ab"), returnsOld: true));
        var append = Operation.Of(new Update { Change = UpdateChange.Append }, Make.Bytes("c"));
        Assert.Equal(3, owner.Run(2, append).Number);
        Assert.Equal(Outcome.TooLarge, owner.Run(3, append).Outcome);
    }

    [Fact]
    public void A_time_from_now_is_counted_by_the_owners_clock_when_it_decides()
    {
        var owner = Owner(At - 100);
        var ask = Operation.Get with { ReturnsExpiry = true };
        var fromNow = new Update { Change = UpdateChange.Keep, Expiry = ExpiryRule.At };
        Assert.Equal(Outcome.Applied, owner.Run(2, Operation.Of(fromNow, expiresAt: 250) with { ExpiresFromNow = true }).Outcome);
        Assert.Equal(At + 150, owner.Run(3, ask).ExpiresAt);
        // Expiration conditions compare the absolute time, which is the owner's clock plus the relative duration.
        Assert.Equal(
            Outcome.NotMatched,
            owner
                .Run(
                    4,
                    Operation.Of(fromNow with { ExpiryIf = ExpiryConditions.Later }, expiresAt: 250) with
                    {
                        ExpiresFromNow = true,
                    }
                )
                .Outcome
        );
        Assert.Equal(
            Outcome.Applied,
            owner
                .Run(
                    5,
                    Operation.Of(fromNow with { ExpiryIf = ExpiryConditions.Later }, expiresAt: 251) with
                    {
                        ExpiresFromNow = true,
                    }
                )
                .Outcome
        );
        foreach (var (life, until) in new[] { (70L, At - 30), (long.MaxValue, long.MaxValue) })
        {
            // This loop covers a put on a cached key. The code after the loop covers a blind put.
            owner.Run(6 + (ulong)until, Operation.Put(Make.Bytes("w")) with { ExpiresAt = life, ExpiresFromNow = true });
            Assert.Equal(until, owner.Run(7 + (ulong)until, ask).ExpiresAt);
        }
        var blind = new OwnerBench(new Replicas()).Own();
        blind.Proposer.Context.WallMs = 500;
        blind.Run(1, Operation.Put(Make.Bytes("w")) with { ExpiresAt = 70, ExpiresFromNow = true });
        Assert.Equal(570, blind.Run(2, ask).ExpiresAt);
        // A duration of 0 means no expiration, even if the expiration is relative.
        blind.Run(3, Operation.Put(Make.Bytes("w")) with { ExpiresFromNow = true });
        Assert.Equal(0, blind.Run(4, ask).ExpiresAt);
    }

    [Fact]
    public void A_lease_lasts_from_when_its_owner_knows_of_it_whatever_the_wall_clock_says()
    {
        var owner = new OwnerBench(_replicas).Own(above: _replicas.Stores[0].GetPromised(0));
        var context = owner.Proposer.Context;
        context.WallMs = At;
        var lease = Operation.Put(Make.Bytes("v")) with { ExpiresAt = 250, ExpiresFromNow = true, IsLease = true };
        owner.Run(1, lease);
        context.WallMs = 10 * At;
        owner.Proposer.OnTick(context.NowMs + 249);
        Assert.Equal("v", Make.Text(owner.Run(2, Operation.Get).Value));
        // Renewing the lease restarts its full duration.
        var renew = Operation.Of(new Update { Change = UpdateChange.Keep, Expiry = ExpiryRule.At }, expiresAt: 250) with
        {
            ExpiresFromNow = true,
            IsLease = true,
        };
        Assert.Equal(Outcome.Applied, owner.Run(3, renew).Outcome);
        owner.Proposer.OnTick(context.NowMs + 249);
        Assert.Equal("v", Make.Text(owner.Run(4, Operation.Get).Value));
        // A new shard owner restarts the lease's full duration.
        var next = new OwnerBench(_replicas, self: 1).Own(above: _replicas.Stores[0].GetPromised(0));
        next.Proposer.Context.WallMs = 10 * At;
        Assert.Equal("v", Make.Text(next.Run(5, Operation.Get).Value));
        next.Proposer.OnTick(next.Proposer.Context.NowMs + 250);
        Assert.Null(next.Run(6, Operation.Get).Value);
    }

    [Fact]
    public void A_lease_that_has_left_the_cache_ends_all_the_same()
    {
        var lease = Operation.Put(Make.Bytes("v")) with { ExpiresAt = 5000, ExpiresFromNow = true, IsLease = true };
        var owner = new OwnerBench(_replicas, limits: OwnerBench.Limits with { MaxCachedKeys = 1 }).Own();
        var others = Enumerable.Range(0, 4).Select(i => new Key($"other {i}")).ToList();
        owner.Run(1, lease);
        var number = 2ul;
        for (var now = 0; now <= 7000; now += 500)
        {
            owner.Proposer.OnTick(now);
            owner.Proposer.Context.WallMs = At + now;
            foreach (var other in others)
                owner.Submit(number++, Operation.Put(Make.Bytes("w")), other);
            owner.Settle();
            // Each get needs a new Prepare because the other writes evict the key from the cache.
            var value = owner.Run(number++, Operation.Get).Value;
            Assert.True(value is not null || now >= 5000, $"The lease expired too early, after {now} ms.");
            Assert.True(value is null || now < 7000, $"The lease has not expired after {now} ms.");
        }
    }

    // A deposed owner writes a lease 9 s after the takeover, and the new owner finds it on only one replica. The new owner must
    // not expire the lease early, even if it evicts the key from its cache.
    [Theory, InlineData(1), InlineData(1000)]
    public void Owner_keeps_an_adopted_lease_for_its_full_duration_after_cache_eviction(int cachedKeys)
    {
        var replicas = new Replicas();
        var old = new OwnerBench(replicas, self: 3).Own();
        old.Run(1, Operation.Get);
        var next = new OwnerBench(replicas, self: 0, OwnerBench.Limits with { MaxCachedKeys = cachedKeys }).Own(old.Ballot);
        old.Proposer.Context.WallMs = next.Proposer.Context.WallMs = 1;
        next.Submit(2, Operation.Get, new Key("other"));
        next.Deliver(0, 1);
        next.LoseMail();
        next.Proposer.OnTick(9000);
        old.Submit(3, TakeLock("A"));
        old.Deliver(3);
        next.Submit(Make.Request(3, TakeLock("A"), old.Ballot, attempt: 2));
        next.Deliver(3, 0);
        next.Settle();
        Assert.Equal(Outcome.Applied, next.ReplyTo(3)!.Outcome);

        var number = 10ul;
        Assert.Equal(Outcome.NotMatched, TakeAfterEviction(10_000));
        Assert.Equal(Outcome.NotMatched, TakeAfterEviction(18_999));
        Assert.Equal(Outcome.Applied, TakeAfterEviction(19_000));

        Outcome TakeAfterEviction(long nowMs)
        {
            for (var i = 0; i < 20; i++)
            {
                next.Submit(number++, Make.Put("v"), new Key($"x{i % 4}"));
                next.Settle();
            }
            next.Proposer.OnTick(nowMs);
            return next.Run(number++, TakeLock("B")).Outcome;
        }
    }

    // The failed condition of a retried request is written, which gives the lease a new version each time.
    [Fact]
    public void Inherited_lease_expires_although_it_is_rewritten_and_evicted_repeatedly()
    {
        var replicas = new Replicas();
        var old = new OwnerBench(replicas, self: 3).Own();
        var next = new OwnerBench(replicas, self: 0, OwnerBench.Limits with { MaxCachedKeys = 0 }).Own(old.Ballot);
        old.Proposer.Context.WallMs = next.Proposer.Context.WallMs = 1;
        old.Run(1, TakeLock("A"));
        for (var second = 0ul; second <= 10; second++)
        {
            next.Proposer.OnTick((long)second * 1000);
            var floor = next.Proposer.Owner(0).NewestChosen;
            next.Submit(Make.Request(10 + second, TakeLock("B"), old.Ballot, attempt: 2, floor));
            next.Settle();
            Assert.Equal(second < 10 ? Outcome.NotMatched : Outcome.Applied, next.ReplyTo(10 + second)!.Outcome);
            Assert.Equal(0, next.Proposer.KeysCached);
        }
    }

    [Fact]
    public void A_lease_that_the_next_owner_counts_anew_is_reported_once()
    {
        var owner = new OwnerBench(_replicas).Own();
        owner.Run(1, Operation.Put(Make.Bytes("v")) with { ExpiresAt = 250, ExpiresFromNow = true, IsLease = true });
        var next = new OwnerBench(_replicas, self: 1).Own(above: _replicas.Stores[0].GetPromised(0));
        next.Proposer.Context.WallMs = 10 * At;
        next.Proposer.Expire(Make.Key);
        next.Flush();
        next.Settle();
        var record = _replicas.Stores[0].Get(0, Make.Key).Record;
        Assert.Equal(("v", 10 * At + 250), (Make.Text(record.Value), record.ExpiresAt));
        next.Proposer.OnTick(next.Proposer.Context.NowMs + 250);
        next.Proposer.Expire(Make.Key);
        next.Flush();
        next.Settle();
        Assert.Null(_replicas.Stores[0].Get(0, Make.Key).Record.Value);
    }

    [Fact]
    public void Operation_rejects_a_lease_longer_than_the_maximum()
    {
        var lease = Operation.Put(Make.Bytes("v")) with { ExpiresAt = 250, ExpiresFromNow = true, IsLease = true };
        Assert.Null(lease.Wrong);
        Assert.NotNull((lease with { ExpiresAt = Operation.MostLeaseMs + 1 }).Wrong);
    }

    // Creates an owner whose key has a value that expires at ExpirationMs, and then sets the wall clock. The optional operation
    // runs as request 2.
    private OwnerBench Owner(long wallMs, string value = "v", Operation? then = null, bool retry = false, int dropAfterMs = 0)
    {
        var limits = OwnerBench.Limits with { DropAfterMs = dropAfterMs };
        var owner = new OwnerBench(_replicas, limits: limits).Own(above: _replicas.Stores[0].GetPromised(0));
        owner.Run(1, Operation.Put(Make.Bytes(value), returnsOld: true) with { ExpiresAt = At });
        owner.Proposer.Context.WallMs = wallMs;
        if (then is null)
            return owner;
        if (retry)
            owner.Retry(2, then);
        else
            owner.Submit(2, then);
        owner.Settle();
        return owner;
    }

    private static Operation TakeLock(string holder) =>
        LockOperations.Take(Make.Bytes(holder)) with
        {
            ExpiresAt = 10_000,
            ExpiresFromNow = true,
        };
}
