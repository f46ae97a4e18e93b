// Tests how a coordinator handles reads, writes and updates of values and leases that expire. See the expiration section of
// docs/internals/protocol.md.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class OwnerExpiryTests
{
    private const long ExpirationMs = 1000;

    private static readonly Key LockKey = new(LockNames.ToKey("job"u8));

    private readonly ReplicaSet _replicas = new();

    [Fact]
    public void Get_returns_a_value_until_its_expiration_time_and_null_afterwards()
    {
        var owner = CreateOwner(ExpirationMs - 1);
        var reply = owner.Run(2, Operation.Get with { ReturnsExpiry = true });
        Assert.Equal(("v", ExpirationMs), (Make.Text(reply.Value), reply.ExpiresAt));
        owner.Proposer.Context.Node.WallMs = ExpirationMs;
        reply = owner.Run(3, Operation.Get with { ReturnsExpiry = true });
        Assert.True(reply is { Value: null, ValueKnown: true, ExpiresAt: 0, VisibleVersion.IsNone: true });
        Assert.True(
            _replicas.Stores[0].Get(0, Make.Key).Record.IsTombstone || !_replicas.Stores[0].Get(0, Make.Key).Record.Exists
        );
    }

    [Fact]
    public void Value_does_not_expire_when_the_wall_clock_of_the_shard_owner_reads_zero()
    {
        var owner = CreateOwner(0);
        Assert.Equal("v", Make.Text(owner.Run(2, Operation.Get).Value));
    }

    [Fact]
    public void Get_reports_an_expiration_only_after_a_quorum_accepts_the_tombstone()
    {
        var owner = CreateOwner(ExpirationMs);
        Assert.Equal(
            ReplicaOperation.Accept,
            owner.Submit(2, Operation.Get).First(i => i.Operation != ReplicaOperation.Confirm).Operation
        );
        foreach (var member in new[] { 0, 1, 2, 3 })
            owner.DeliverOnly(member, i => i.Operation == ReplicaOperation.Confirm);
        owner.DeliverOnly(1, _ => true);
        owner.DeliverOnly(2, _ => true);
        Assert.Null(owner.ReplyTo(2));
        owner.DeliverOnly(3, _ => true);
        Assert.Null(owner.ReplyTo(2)!.Value);
        // The value stays expired even though the clock of the next shard owner has not reached the expiration time.
        var next = new OwnerHarness(_replicas, self: 1).BecomeOwner(above: owner.Ballot);
        next.Proposer.Context.Node.WallMs = 1;
        Assert.Null(next.Run(3, Operation.Get).Value);
    }

    [Fact]
    public void CompareAndSet_treats_an_expired_value_as_absent_and_sends_its_tombstone_in_the_same_round()
    {
        var owner = CreateOwner(ExpirationMs);
        var sent = owner.Submit(2, Operation.CompareAndSet((byte[]?)null, Make.Bytes("w")));
        Assert.Equal([null, "w"], sent.Select(item => Make.Text(item.Record!.Value)));
        owner.DeliverAll();
        Assert.Equal(Outcome.Applied, owner.ReplyTo(2)!.Outcome);
        Assert.Equal("w", Make.Text(owner.Run(3, Operation.Get).Value));
        // The new value has no expiration.
        owner.Proposer.Context.Node.WallMs = long.MaxValue;
        Assert.Equal("w", Make.Text(owner.Run(4, Operation.Get).Value));
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Lock_reports_an_expiration_only_after_a_quorum_accepts_it(bool isSpeculative)
    {
        var owner = CreateOwner(ExpirationMs);
        owner.Submit(2, TransactionStep.CreateLock(new(new(1, 1), Make.Version(1, 1), 1, 250), 1, isSpeculative));
        owner.Deliver(0);
        Assert.Null(owner.ReplyTo(2));
        owner.Deliver(1);
        var reply = owner.ReplyTo(2)!;
        Assert.Equal((Outcome.Applied, null, isSpeculative), (reply.Outcome, reply.Value, reply.IsSpeculative));
    }

    [Fact]
    public void Increment_of_an_expired_value_starts_from_zero()
    {
        var owner = CreateOwner(ExpirationMs, "7");
        Assert.Equal(5, owner.Run(2, Operation.Increment(5)).Number);
    }

    [Fact]
    public void Put_returns_no_previous_value_if_that_value_has_expired()
    {
        var owner = CreateOwner(ExpirationMs);
        Assert.True(owner.Run(3, Operation.Put(Make.Bytes("w"), returnsOld: true)) is { Value: null, ValueKnown: true });
    }

    [Fact]
    public void CompareAndSet_that_fails_on_an_expired_value_writes_a_tombstone()
    {
        var owner = CreateOwner(ExpirationMs);
        var sent = owner.Submit(2, Operation.CompareAndSet(Make.Bytes("v"), Make.Bytes("w")));
        Assert.True(sent.Single(i => i.Operation == ReplicaOperation.Accept).Record!.IsTombstone);
        owner.DeliverAll();
        Assert.True(owner.ReplyTo(2) is { Outcome: Outcome.NotMatched, Value: null, ValueKnown: true });
    }

    [Fact]
    public void Retry_returns_the_original_outcome_but_omits_a_value_that_has_since_expired()
    {
        var owner = CreateOwner(
            ExpirationMs - 1,
            "v",
            Operation.CompareAndSet((byte[]?)null, Make.Bytes("w")),
            retry: true,
            dropAfterMs: 10_000
        );
        Assert.True(owner.ReplyTo(2) is { Outcome: Outcome.NotMatched, ValueKnown: true, IsOutcomeRecorded: true });
        owner.Proposer.Context.Node.WallMs = ExpirationMs;
        owner.Run(3, Operation.Get);
        owner.Retry(2, Operation.CompareAndSet((byte[]?)null, Make.Bytes("w")));
        owner.DeliverAll();
        Assert.True(owner.ReplyTo(2) is { Outcome: Outcome.NotMatched, ValueKnown: false, Value: null, IsOutcomeRecorded: true });
    }

    [Fact]
    public void Node_redirects_a_get_to_the_shard_owner_if_the_value_has_expired_by_the_local_clock()
    {
        CreateOwner(ExpirationMs - 1);
        var reader = new OwnerHarness(_replicas, self: 1);
        reader.Proposer.Context.Node.WallMs = ExpirationMs - 1;
        Assert.Equal("v", Make.Text(reader.Run(2, Operation.Get).Value));
        reader.Proposer.Context.Node.WallMs = ExpirationMs;
        Assert.Equal(ReplyStatus.Redirect, reader.Run(3, Operation.Get).Status);
    }

    [Fact]
    public void Shard_owner_deletes_an_expiring_key_only_when_its_own_clock_reaches_the_expiration_time()
    {
        var owner = CreateOwner(ExpirationMs - 1);
        owner.Proposer.Expire(Make.Key);
        Assert.Empty(owner.Flush());
        owner.Proposer.Context.Node.WallMs = ExpirationMs;
        owner.Proposer.Expire(Make.Key);
        Assert.True(Assert.Single(owner.Flush()).Record!.IsTombstone);
    }

    [Fact]
    public void Owner_sends_a_Prepare_before_expiring_an_uncached_key()
    {
        var first = CreateOwner(ExpirationMs - 1);
        var owner = new OwnerHarness(_replicas).BecomeOwner(above: first.Ballot);
        owner.Proposer.Context.Node.WallMs = ExpirationMs;
        owner.Proposer.Expire(Make.Key);
        Assert.Equal(ReplicaOperation.Prepare, Assert.Single(owner.Flush()).Operation);
        owner.DeliverAll();
        Assert.All(_replicas.Stores, s => Assert.False(s.Get(0, Make.Key).Record.Value is not null));
        Assert.Empty(_replicas.Stores[0].GetExpiredKeys(long.MaxValue, 9));
    }

    [Fact]
    public void Expired_key_is_purged_like_a_deleted_key()
    {
        var owner = CreateOwner(ExpirationMs);
        owner.Run(2, Operation.Get);
        Assert.All(_replicas.Stores, s => Assert.Equal(0, s.Count));
    }

    [Fact]
    public void Retry_of_an_update_returns_the_original_result()
    {
        var append = Operation.FromUpdate(new Update { Change = UpdateChange.Append, ReturnsNew = true }, Make.Bytes("xy")) with
        {
            ReturnsExpiry = true,
        };
        var owner = CreateOwner(ExpirationMs - 1, "v", append, retry: true);
        var first = owner.ReplyTo(2)!;
        Assert.Equal(
            ("vxy", 3L, ExpirationMs, Outcome.Applied),
            (Make.Text(first.Value), first.Number, first.ExpiresAt, first.Outcome)
        );
        owner.Retry(2, append);
        owner.DeliverAll();
        var retried = owner.ReplyTo(2)!;
        Assert.Equal(
            (Make.Text(first.Value), first.Number, first.ExpiresAt, first.VisibleVersion),
            (Make.Text(retried.Value), retried.Number, retried.ExpiresAt, retried.VisibleVersion)
        );
        // Overwrite the key, then retry the earlier append (request 2). The retry still returns the length that the append
        // produced, but no longer returns the value.
        owner.Run(3, Operation.Put(Make.Bytes("z"), returnsOld: true));
        owner.Retry(2, append);
        owner.DeliverAll();
        Assert.True(owner.ReplyTo(2) is { Outcome: Outcome.Applied, ValueKnown: false, Number: 3 });
    }

    [Fact]
    public void Update_returns_the_previous_value_whether_or_not_its_condition_holds()
    {
        var set = new Update { If = UpdateCondition.Absent, Change = UpdateChange.Set };
        var owner = CreateOwner(ExpirationMs - 1);
        Assert.True(
            owner.Run(2, Operation.FromUpdate(set, Make.Bytes("w")) with { ReturnsOld = true })
                is { Outcome: Outcome.NotMatched, ValueKnown: true } failed
                && Make.Text(failed.Value) == "v"
        );
        Assert.Equal(
            "v",
            Make.Text(
                owner
                    .Run(
                        3,
                        Operation.FromUpdate(set with { If = UpdateCondition.Present }, Make.Bytes("w")) with
                        {
                            ReturnsOld = true,
                        }
                    )
                    .Value
            )
        );
    }

    [Fact]
    public void Append_returns_TooLarge_if_the_result_exceeds_the_value_size_limit()
    {
        var owner = new OwnerHarness(_replicas, limits: OwnerHarness.Limits with { MaxValueBytes = 3 }).BecomeOwner();
        owner.Run(1, Operation.Put(Make.Bytes("ab"), returnsOld: true));
        var append = Operation.FromUpdate(new Update { Change = UpdateChange.Append }, Make.Bytes("c"));
        Assert.Equal(3, owner.Run(2, append).Number);
        Assert.Equal(Outcome.TooLarge, owner.Run(3, append).Outcome);
    }

    [Fact]
    public void Relative_expiration_is_measured_from_the_time_at_which_the_owner_executes_the_write()
    {
        var owner = CreateOwner(ExpirationMs - 100);
        var getWithExpiry = Operation.Get with { ReturnsExpiry = true };
        var fromNow = new Update { Change = UpdateChange.Keep, Expiry = ExpiryRule.At };
        Assert.Equal(
            Outcome.Applied,
            owner.Run(2, Operation.FromUpdate(fromNow, expiresAt: 250) with { ExpiresFromNow = true }).Outcome
        );
        Assert.Equal(ExpirationMs + 150, owner.Run(3, getWithExpiry).ExpiresAt);
        // ExpiryConditions.Later requires a strictly later expiration. The value has 250 ms left, so a TTL of 250 ms fails and
        // 251 ms succeeds.
        Assert.Equal(
            Outcome.NotMatched,
            owner
                .Run(
                    4,
                    Operation.FromUpdate(fromNow with { ExpiryIf = ExpiryConditions.Later }, expiresAt: 250) with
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
                    Operation.FromUpdate(fromNow with { ExpiryIf = ExpiryConditions.Later }, expiresAt: 251) with
                    {
                        ExpiresFromNow = true,
                    }
                )
                .Outcome
        );
        foreach (var (durationMs, expectedExpiresAt) in new[] { (70L, ExpirationMs - 30), (long.MaxValue, long.MaxValue) })
        {
            // The owner has cached the key's record, so this put converts its time to live on the code path for cached keys.
            owner.Run(
                6 + (ulong)expectedExpiresAt,
                Operation.Put(Make.Bytes("w")) with
                {
                    ExpiresAt = durationMs,
                    ExpiresFromNow = true,
                }
            );
            Assert.Equal(expectedExpiresAt, owner.Run(7 + (ulong)expectedExpiresAt, getWithExpiry).ExpiresAt);
        }
        var blind = new OwnerHarness(new ReplicaSet()).BecomeOwner();
        blind.Proposer.Context.Node.WallMs = 500;
        blind.Run(1, Operation.Put(Make.Bytes("w")) with { ExpiresAt = 70, ExpiresFromNow = true });
        Assert.Equal(570, blind.Run(2, getWithExpiry).ExpiresAt);
        // A duration of 0 means no expiration, even if the expiration is relative.
        blind.Run(3, Operation.Put(Make.Bytes("w")) with { ExpiresFromNow = true });
        Assert.Equal(0, blind.Run(4, getWithExpiry).ExpiresAt);
    }

    [Fact]
    public void Sliding_expiration_ends_at_its_stored_time_under_a_new_owner()
    {
        var owner = CreateOwner(ExpirationMs);
        owner.Run(2, Operation.Put(Make.Bytes("1")).WithExpiryOf(0, leaseMs: 250));
        owner.Proposer.Context.Node.WallMs += 200;
        owner.Run(3, Operation.Increment(1));
        owner.Proposer.Context.Node.WallMs += 200;
        owner.Run(
            4,
            Operation.FromUpdate(new Update { Change = UpdateChange.Append, Expiry = ExpiryRule.Keep }, Make.Bytes("0"))
        );

        var next = new OwnerHarness(_replicas, self: 1).BecomeOwner(above: owner.Ballot);
        next.Proposer.Context.Node.WallMs = ExpirationMs + 649;
        Assert.Equal("20", Make.Text(next.Run(5, Operation.Get).Value));
        next.Proposer.Context.Node.WallMs++;
        Assert.Null(next.Run(6, Operation.Get).Value);
    }

    [Fact]
    public void Lease_duration_is_measured_on_the_monotonic_clock_of_the_current_owner()
    {
        var owner = new OwnerHarness(_replicas) { Key = LockKey }.BecomeOwner(above: _replicas.Stores[0].GetPromised(0));
        var context = owner.Proposer.Context;
        context.Node.WallMs = ExpirationMs;
        var lease = Operation.Put(Make.Bytes("v")) with { ExpiresAt = 250, ExpiresFromNow = true, IsLease = true };
        owner.Run(1, lease);
        context.Node.WallMs = 10 * ExpirationMs;
        owner.Proposer.OnTick(context.NowMs + 249);
        Assert.Equal("v", Make.Text(owner.Run(2, Operation.Get).Value));
        // Renewing the lease restarts its full duration.
        var renew = Operation.FromUpdate(new Update { Change = UpdateChange.Keep, Expiry = ExpiryRule.At }, expiresAt: 250) with
        {
            ExpiresFromNow = true,
            IsLease = true,
        };
        Assert.Equal(Outcome.Applied, owner.Run(3, renew).Outcome);
        owner.Proposer.OnTick(context.NowMs + 249);
        Assert.Equal("v", Make.Text(owner.Run(4, Operation.Get).Value));
        // A new shard owner restarts the lease's full duration.
        var next = new OwnerHarness(_replicas, self: 1) { Key = LockKey }.BecomeOwner(above: _replicas.Stores[0].GetPromised(0));
        next.Proposer.Context.Node.WallMs = 10 * ExpirationMs;
        Assert.Equal("v", Make.Text(next.Run(5, Operation.Get).Value));
        next.Proposer.OnTick(next.Proposer.Context.NowMs + 250);
        Assert.Null(next.Run(6, Operation.Get).Value);
    }

    // Each deletion of a range gives the owner a new ballot.
    [Theory, InlineData(0), InlineData(1)]
    public void Lease_expires_although_its_owner_keeps_taking_new_ballots(int writer)
    {
        var first = new OwnerHarness(_replicas, self: writer) { Key = LockKey }.BecomeOwner(_replicas.Stores[0].GetPromised(0));
        first.Run(1, Operation.Put(Make.Bytes("v")) with { ExpiresAt = 5000, ExpiresFromNow = true, IsLease = true });
        var owner = writer == 0 ? first : new OwnerHarness(_replicas) { Key = LockKey };
        for (var now = 0; now <= 7000; now += 1000)
        {
            owner.Proposer.OnTick(now);
            owner.Proposer.Context.Cell.StepDown();
            owner.BecomeOwner(above: _replicas.Stores[0].GetPromised(0));

            var value = owner.Run((ulong)now + 2, Operation.Get).Value;

            Assert.True(value is not null || now >= 5000, $"The lease expired too early, after {now} ms.");
            Assert.True(value is null || now < 7000, $"The lease has not expired after {now} ms.");
        }
    }

    [Fact]
    public void Lease_expires_even_if_its_key_is_evicted_from_the_cache()
    {
        var lease = Operation.Put(Make.Bytes("v")) with { ExpiresAt = 5000, ExpiresFromNow = true, IsLease = true };
        var owner = new OwnerHarness(_replicas, limits: OwnerHarness.LimitsWithCache(1)) { Key = LockKey }.BecomeOwner();
        var others = Enumerable.Range(0, 4).Select(i => new Key($"other {i}")).ToList();
        owner.Run(1, lease);
        var number = 2ul;
        for (var now = 0; now <= 7000; now += 500)
        {
            owner.Proposer.OnTick(now);
            owner.Proposer.Context.Node.WallMs = ExpirationMs + now;
            foreach (var other in others)
                owner.Submit(number++, Operation.Put(Make.Bytes("w")), other);
            owner.DeliverAll();
            // Each get needs a new Prepare because the other writes evict the key from the cache.
            var value = owner.Run(number++, Operation.Get).Value;
            Assert.True(value is not null || now >= 5000, $"The lease expired too early, after {now} ms.");
            Assert.True(value is null || now < 7000, $"The lease has not expired after {now} ms.");
        }
    }

    // The old owner writes a lease to one replica 9 s after it lost the shard. The new owner finds that lease and must honor its
    // full 10 s duration, even if the key is evicted from the cache.
    [Theory, InlineData(1), InlineData(1000)]
    public void New_owner_honors_the_full_duration_of_an_existing_lease_despite_cache_eviction(int cachedKeys)
    {
        var replicas = new ReplicaSet();
        var old = new OwnerHarness(replicas, self: 3) { Key = LockKey }.BecomeOwner();
        old.Run(1, Operation.Get);
        var next = new OwnerHarness(replicas, self: 0, OwnerHarness.LimitsWithCache(cachedKeys)) { Key = LockKey }.BecomeOwner(
            old.Ballot,
            quorum: [0, 1]
        );
        old.Proposer.Context.Node.WallMs = next.Proposer.Context.Node.WallMs = 1;
        next.Submit(2, Operation.Get, new Key("other"));
        next.Deliver(0, 1);
        next.DropPendingMessages();
        next.Proposer.OnTick(9000);
        old.Submit(3, TakeLock("A"));
        old.Deliver(3);
        next.Proposer.SetReachable([0, 3]); // The only quorum contains the lease.
        next.Submit(Make.Request(3, TakeLock("A"), old.Ballot, attempt: 2, key: LockKey));
        next.Deliver(3, 0);
        next.DeliverAll();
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
                next.DeliverAll();
            }
            next.Proposer.OnTick(nowMs);
            return next.Run(number++, TakeLock("B")).Outcome;
        }
    }

    // Client B keeps retrying to take a lock that client A holds. Each failed retry is stored in the record, which gives the
    // lease a new version. These writes must not extend the lease.
    [Fact]
    public void Lease_expires_on_time_under_a_new_shard_owner_while_another_client_keeps_trying_to_take_it()
    {
        var replicas = new ReplicaSet();
        var old = new OwnerHarness(replicas, self: 3) { Key = LockKey }.BecomeOwner();
        var next = new OwnerHarness(replicas, self: 0, OwnerHarness.LimitsWithCache(0)) { Key = LockKey };
        old.Proposer.Context.Node.WallMs = next.Proposer.Context.Node.WallMs = 1;
        old.Run(1, TakeLock("A"));
        next.BecomeOwner(old.Ballot);
        for (var second = 0ul; second <= 10; second++)
        {
            next.Proposer.OnTick((long)second * 1000);
            var floor = next.Proposer.GetOwner(0).NewestChosen;
            next.Submit(Make.Request(10 + second, TakeLock("B"), old.Ballot, attempt: 2, floor, key: LockKey));
            next.DeliverAll();
            Assert.Equal(second < 10 ? Outcome.NotMatched : Outcome.Applied, next.ReplyTo(10 + second)!.Outcome);
            Assert.Equal(0, next.CachedKeyCount);
        }
    }

    [Fact]
    public void New_shard_owner_waits_one_full_lease_duration_before_expiring_an_existing_lease()
    {
        var owner = new OwnerHarness(_replicas) { Key = LockKey }.BecomeOwner();
        owner.Run(1, Operation.Put(Make.Bytes("v")) with { ExpiresAt = 250, ExpiresFromNow = true, IsLease = true });
        var next = new OwnerHarness(_replicas, self: 1) { Key = LockKey }.BecomeOwner(above: _replicas.Stores[0].GetPromised(0));
        next.Proposer.Context.Node.WallMs = 10 * ExpirationMs;
        next.Proposer.Expire(LockKey);
        next.Flush();
        next.DeliverAll();
        var record = _replicas.Stores[0].Get(0, LockKey).Record;
        Assert.Equal(("v", 10 * ExpirationMs + 250), (Make.Text(record.Value), record.ExpiresAt));
        next.Proposer.OnTick(next.Proposer.Context.NowMs + 250);
        next.Proposer.Expire(LockKey);
        next.Flush();
        next.DeliverAll();
        Assert.Null(_replicas.Stores[0].Get(0, LockKey).Record.Value);
    }

    [Fact]
    public void Operation_rejects_a_lease_longer_than_the_maximum()
    {
        var lease = Operation.Put(Make.Bytes("v")) with { ExpiresAt = 250, ExpiresFromNow = true, IsLease = true };
        Assert.Null(lease.ValidationError);
        Assert.NotNull((lease with { ExpiresAt = Operation.MaxLeaseMs + 1 }).ValidationError);
    }

    [Fact]
    public void Retry_of_a_renewal_returns_the_fencing_token_of_the_acquisition()
    {
        var (owner, key) = (CreateOwner(0), new Key(LockNames.ToKey("job"u8)));
        var renewal = LockOperations.Renew(Make.Bytes("a")) with { ExpiresAt = 10_000, ExpiresFromNow = true };
        var token = Run(2, TakeLock("a"), attempt: 1);
        Assert.Equal(
            [token, token, token],
            [Run(3, renewal, attempt: 1), Run(4, renewal, attempt: 1), Run(3, renewal, attempt: 2)]
        );

        RecordVersion Run(ulong number, Operation operation, int attempt)
        {
            owner.Submit(Make.Request(number, operation, owner.Ballot, attempt, key: key));
            owner.DeliverAll();
            Assert.Equal((Outcome.Applied, attempt), (owner.ReplyTo(number)!.Outcome, owner.ReplyTo(number)!.Attempt));
            return owner.ReplyTo(number)!.VisibleVersion;
        }
    }

    // Creates a shard owner, writes a value that expires at ExpirationMs, and then sets the wall clock to wallMs. If
    // nextOperation is given, it then runs as request 2.
    private OwnerHarness CreateOwner(
        long wallMs,
        string value = "v",
        Operation? nextOperation = null,
        bool retry = false,
        int dropAfterMs = 0
    )
    {
        var limits = OwnerHarness.Limits with { TombstonePurgeDelayMs = dropAfterMs };
        var owner = new OwnerHarness(_replicas, limits: limits).BecomeOwner(above: _replicas.Stores[0].GetPromised(0));
        owner.Run(1, Operation.Put(Make.Bytes(value), returnsOld: true) with { ExpiresAt = ExpirationMs });
        owner.Proposer.Context.Node.WallMs = wallMs;
        if (nextOperation is null)
            return owner;
        if (retry)
            owner.Retry(2, nextOperation);
        else
            owner.Submit(2, nextOperation);
        owner.DeliverAll();
        return owner;
    }

    private static Operation TakeLock(string holder) =>
        LockOperations.Acquire(Make.Bytes(holder)) with
        {
            ExpiresAt = 10_000,
            ExpiresFromNow = true,
        };
}
