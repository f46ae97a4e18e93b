// Tests how a shard owner, a coordinator and a gateway handle requests for a key that a transaction has locked.
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Transactions;
using Firecloud.Protocol.Watch;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public sealed class OwnerLockTests
{
    private const int Holder = 100;

    private static readonly Operation Get = Operation.Get with { ReturnsExpiry = true };

    private readonly OwnerHarness _owner = new OwnerHarness().BecomeOwner();

    [Fact]
    public void Unlocking_a_key_serves_plain_requests_in_arrival_order_and_then_the_oldest_waiting_transaction()
    {
        _owner.Run(1, Lock(Holder));
        Operation[] waiting =
        [
            Lock(50),
            Get,
            Lock(20),
            Make.Put("put"),
            Get,
            Lock(70, waitPriority: TransactionStep.AlwaysWaits),
        ];
        for (var i = 0; i < waiting.Length; i++)
            Assert.Equal(ReplyStatus.Waiting, _owner.Run(2 + (ulong)i, waiting[i]).Status);

        _owner.Run(10, Finish(Holder, "committed"));

        Assert.Equal(["committed", "put", "put"], new ulong[] { 3, 6, 4 }.Select(n => Make.Text(_owner.ReplyTo(n)!.Value)));
        Assert.Equal(Outcome.Conflict, _owner.ReplyTo(2)!.Outcome);
        Assert.Equal(ReplyStatus.Waiting, _owner.ReplyTo(7)!.Status);
        _owner.Run(11, Finish(20, null));
        Assert.Equal(Outcome.Applied, _owner.ReplyTo(7)!.Outcome);
        Assert.Equal(
            (6, 1),
            (
                _owner.Proposer.Context.Node.TransactionCounters.LockWaits,
                _owner.Proposer.Context.Node.TransactionCounters.Conflicts
            )
        );
    }

    [Theory]
    [InlineData(Holder, false), InlineData(Holder + 1, false), InlineData(Holder, true), InlineData(Holder + 1, true)]
    public void Owner_reports_a_conflict_to_a_transaction_that_is_not_older_than_the_lock_holder(int priority, bool isSpeculative)
    {
        _owner.Run(1, Lock(Holder, isSpeculative));

        Assert.Equal(Outcome.Conflict, _owner.Run(2, Lock(priority)).Outcome);
        Assert.Equal(Outcome.Conflict, _owner.Run(3, Lock(Holder + 2, isSpeculative: true, waitPriority: priority)).Outcome);
        Assert.Equal(Outcome.Conflict, _owner.Run(4, TransactionStep.CreatePeek(priority, isSpeculative)).Outcome);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Owner_reports_an_overdue_lock_and_refuses_a_request_as_busy_after_one_second(bool isSpeculative)
    {
        _owner.Run(1, Lock(Holder, isSpeculative));
        _owner.Run(2, BlockedRead(isSpeculative));
        var overdue = _owner.Proposer.Context.LockWaits.Overdue;

        _owner.Proposer.OnTick(249);
        Assert.Empty(overdue);
        _owner.Proposer.OnTick(250);
        Assert.Single(overdue);
        Assert.Equal(ReplyStatus.Waiting, GetStatusAt(999));
        Assert.Equal(ReplyStatus.Busy, GetStatusAt(1000));

        ReplyStatus GetStatusAt(long nowMs)
        {
            _owner.Proposer.OnTick(nowMs);
            _owner.Flush();
            return _owner.ReplyTo(2)!.Status;
        }
    }

    [Theory]
    [InlineData(749, 0), InlineData(750, 1)]
    public void Owner_reports_an_abandoned_lock_to_which_a_younger_transaction_yields(int ageMs, int reported)
    {
        _owner.Run(1, Lock(Holder, isSpeculative: true));
        _owner.Proposer.OnTick(ageMs);

        Assert.Equal(Outcome.Conflict, _owner.Run(2, Lock(Holder + 1, isSpeculative: true)).Outcome);
        Assert.Equal(reported, _owner.Proposer.Context.LockWaits.Overdue.Count);
    }

    [Theory]
    [InlineData(false, true, 50, 250), InlineData(true, true, 50, 250)] // A fast transaction keeps its timeout.
    [InlineData(false, true, 100, 400), InlineData(true, true, 100, 400)]
    [InlineData(false, true, 3000, 6000), InlineData(true, true, 3000, 6000)]
    [InlineData(false, true, 40_000, 30_000), InlineData(true, true, 40_000, 30_000)]
    [InlineData(false, false, 3000, 250), InlineData(true, false, 3000, 250)]
    public void Checks_of_the_holder_renew_all_its_locks_for_up_to_30_seconds(
        bool isSpeculative,
        bool isHolder,
        int lastCheckMs,
        int overdueMs
    )
    {
        var checkedKey = new Key("checked");
        _owner.Submit(1, Lock(Holder, isSpeculative), checkedKey);
        _owner.Run(2, Lock(Holder, isSpeculative));
        var lockVersion = _owner.ReplyTo(1)!.ToResult().Chosen;
        var check = new CheckOperation(isHolder ? lockVersion : Make.Version(1, 1000));
        var context = _owner.Proposer.Context;
        var number = 3ul;
        var nowMs = 0;

        while (context.LockWaits.Overdue.Count == 0)
        {
            _owner.Run(number++, BlockedRead(isSpeculative));
            nowMs += 50;
            _owner.Proposer.OnTick(nowMs);
            if (nowMs <= lastCheckMs)
                _owner.Submit(number++, check, checkedKey);
        }

        Assert.Equal(overdueMs, nowMs);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Owner_refuses_a_request_as_busy_when_too_many_are_waiting(bool isSpeculative)
    {
        var owner = new OwnerHarness(limits: OwnerHarness.Limits with { MaxInFlightCalls = 5 }).BecomeOwner();
        owner.Run(1, Lock(Holder, isSpeculative));

        Assert.Equal(
            [.. Enumerable.Repeat(ReplyStatus.Waiting, 5), ReplyStatus.Busy],
            Enumerable.Range(2, 6).Select(n => owner.Run((ulong)n, BlockedRead(isSpeculative)).Status)
        );
        Assert.Equal(ReplyStatus.Done, owner.Run(10, Finish(Holder, "v")).Status);
        Assert.True(owner.Proposer.Context.LockWaits.IsIdle);
    }

    [Theory, InlineData(320, 10), InlineData(100_000, 32)]
    public void Owner_lets_a_request_wait_for_a_lock_even_if_another_principal_has_reached_the_waiter_limit(
        int limit,
        int admitted
    )
    {
        var owner = new OwnerHarness(limits: OwnerHarness.Limits with { MaxInFlightCalls = limit }).BecomeOwner();
        owner.Run(1, Lock(Holder));
        var next = 2ul;

        Assert.Equal(Math.Min(limit, LockWaitTable.MaxWaitersPerKey), CountWaiting(principalTag: 7, 2000));
        Assert.Equal(admitted, CountWaiting(principalTag: 8, 100));
        owner.Proposer.OnTick(250);
        Assert.Equal(8, Assert.Single(owner.Proposer.Context.LockWaits.Overdue).PrincipalTag);

        int CountWaiting(ushort principalTag, int count)
        {
            owner.Replies.Clear();
            for (var i = 0; i < count; i++)
                owner.Submit(Make.Request(next++, Get, owner.Ballot) with { PrincipalTag = principalTag });
            return owner.Replies.Count(reply => reply.Status == ReplyStatus.Waiting);
        }
    }

    [Theory, InlineData("user", false), InlineData(null, true)]
    public void Owner_accepts_the_principal_tag_of_a_request_only_from_a_member(string? principal, bool isAccepted)
    {
        var peer = new GatewayTable(10).GetOrAdd(7, new Requester("sender", principal, IsTrusted: true), new("sender"), 0);

        var request = new RemoteRequest(peer, Make.Request(1, Get) with { PrincipalTag = 5 }, 0);

        Assert.Equal(isAccepted ? 5 : new Flow("user").PrincipalTag, request.PrincipalTag);
    }

    [Fact]
    public void LockResolver_does_not_starve_one_principal_when_another_has_a_backlog_of_overdue_locks()
    {
        var harness = new GatewayHarness(
            limits: GatewayHarness.Limits with
            {
                MaxPending = 10_000,
                WindowBytes = 1,
                ReserveBytes = 0,
            }
        );
        var resolver = new LockResolver(harness.Gateway, new TransactionCounters(), Rules.Protocol);
        resolver.Resolve([.. Enumerable.Range(1, 5000).Select(attempt => CreateOverdue(slot: 1, attempt, principalTag: 7))]);

        resolver.Resolve([CreateOverdue(slot: 2, attempt: 1, principalTag: 8)]);

        var fenced = new List<Key>();
        while (fenced.Count < 6)
        {
            var sent = Assert.Single(harness.TakeAllRequests());
            fenced.Add(sent.Request.Key);
            harness.ReplyDone(sent);
        }
        Assert.Contains(TransactionKeys.ForSlot(2), fenced);

        static OverdueLock CreateOverdue(UInt128 slot, int attempt, ushort principalTag) =>
            new(new Key($"{slot}/{attempt}"), new(new(slot, (ulong)attempt), Make.Version(1, 1), 1, 250), principalTag);
    }

    [Theory, InlineData(249, 0, 0), InlineData(250, 0, 1), InlineData(249, 30_000, 0), InlineData(250, -30_000, 1)]
    public void Owner_with_a_full_lock_wait_table_starts_resolving_a_blocking_lock_only_if_it_is_overdue(
        int ageMs,
        int wallStepMs,
        int resolved
    )
    {
        var owner = new OwnerHarness(limits: OwnerHarness.Limits with { MaxInFlightCalls = 5 }).BecomeOwner();
        var other = new Key("other");
        owner.Submit(1, Lock(50), other);
        owner.Run(2, Lock(Holder));
        for (var n = 3ul; n < 8; n++)
            owner.Submit(n, Get, other);
        owner.Proposer.Context.Node.NowMs += ageMs;
        owner.Proposer.Context.Node.WallMs += wallStepMs;

        Assert.Equal(ReplyStatus.Busy, owner.Run(10, Get).Status);
        Assert.Equal(resolved, owner.Proposer.Context.LockWaits.Overdue.Count);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Owner_refuses_a_request_as_busy_when_too_many_wait_for_its_key(bool isSpeculative)
    {
        var owner = new OwnerHarness(limits: OwnerHarness.Limits with { MaxInFlightCalls = 10_000 }).BecomeOwner();
        owner.Run(1, Lock(Holder, isSpeculative));

        for (var n = 0ul; n <= LockWaitTable.MaxWaitersPerKey; n++)
            owner.Submit(2 + n, BlockedRead(isSpeculative));

        Assert.Equal([ReplyStatus.Waiting, ReplyStatus.Busy], owner.Replies.TakeLast(2).Select(reply => reply.Status));
    }

    [Fact]
    public void Owner_limits_the_size_of_the_replies_when_many_requests_have_waited_for_a_large_value()
    {
        _owner.Run(1, Lock(Holder));
        for (var n = 2ul; n < 902; n++)
            _owner.Submit(n, Get);

        _owner.Run(1000, Finish(Holder, new string('v', 1 << 20)));

        Assert.Equal(8 << 20, _owner.Replies.Sum(reply => reply.Value?.Length ?? 0));
        Assert.Equal(892, _owner.Replies.Count(reply => reply.Status == ReplyStatus.Busy));
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Owner_redirects_waiting_requests_when_it_loses_the_shard(bool isSpeculative)
    {
        _owner.Run(1, Lock(Holder, isSpeculative));
        _owner.Run(2, Make.Put("v"));

        _owner.Proposer.Context.Cell.StepDown();
        _owner.Flush();

        Assert.Equal(ReplyStatus.Redirect, _owner.ReplyTo(2)!.Status);
    }

    [Fact]
    public void Gateway_does_not_count_a_request_that_waits_for_a_lock_towards_its_in_flight_limits()
    {
        var harness = new GatewayHarness(
            limits: GatewayHarness.Limits with
            {
                WindowBytes = 1,
                ReserveBytes = 0,
                MaxBatches = 1,
            }
        );
        var waiting = harness.Submit(Get);
        var member = Array.FindIndex(harness.Gateway.Outbox, requests => requests.Count > 0);
        var sent = Assert.Single(harness.Gateway.TakeBatch(member, nowMs: 0));
        harness.Submit(Finish(Holder, "v"));
        Assert.Empty(harness.TakeAllRequests());

        harness.Reply((member, sent), ReplyStatus.Waiting);

        var finish = Assert.Single(harness.Gateway.TakeBatch(member, nowMs: 0));
        harness.ReplyDone((member, finish));
        harness.AdvanceTime(TransactionLock.MaxWaitMs + 100);
        Assert.Empty(harness.TakeAllRequests());
        harness.ReplyDone((member, sent));
        Assert.Equal(ResultKind.Done, GatewayHarness.GetResult(waiting).Kind);
    }

    [Fact]
    public void Forwarded_request_that_waits_for_a_lock_frees_in_flight_capacity_and_has_both_replies_relayed()
    {
        var limits = new CoordinatorLimits(
            GatewayHarness.Limits with
            {
                WindowBytes = 1,
                ReserveBytes = 0,
            },
            OwnerHarness.Limits,
            100,
            48 << 10
        );
        var node = new Coordinator(Make.Configuration(), 2, 102, limits, new Random(1)) { IsReady = true };
        node.TryHandle(new AnnouncementBatch(0, [new Announcement(0, Make.Ballot(5), Make.Version(5, 1))]));
        Request[] requests = [.. new ulong[] { 1, 2 }.Select(n => Make.Request(n, Make.Put("v"), mode: RequestMode.Forward))];
        node.TryHandle(
            new RequestBatch(7, 1, requests),
            new ReplyTarget("client"),
            new Requester("client", "user", IsTrusted: true)
        );
        Assert.Equal(Make.Id(1), Assert.Single(Assert.Single(node.Flush().ToCoordinator).Batch.Requests).Id);

        var output = Receive(ReplyStatus.Waiting);

        Assert.Equal(Make.Id(2), Assert.Single(Assert.Single(output.ToCoordinator).Batch.Requests).Id);
        Receive(ReplyStatus.Done);

        List<CoordinatorMessage> Receive(ReplyStatus status)
        {
            node.TryHandle(
                new ReplyBatch(
                    0,
                    [
                        new Reply
                        {
                            Id = Make.Id(1),
                            Attempt = 1,
                            Status = status,
                        },
                    ]
                )
            );
            var flushed = node.Flush();
            Assert.Equal(status, Assert.Single(Assert.Single(flushed.ToGateway).Batch.Replies).Status);
            return flushed;
        }
    }

    [Fact]
    public void Watch_reports_a_committed_transaction_once_with_the_lock_version_and_ignores_an_aborted_one()
    {
        var reader = new ChangedKeyReader(new WatchLimits(1 << 20), Rules.Protocol.Watches);
        var locked = _owner.Run(1, Lock(Holder));
        var finished = _owner.Run(2, Finish(Holder, "committed"));

        var state = Observe(reader, locked, number: 3);

        Assert.Equal(("committed", locked.AssignedVersion), (Make.Text(state?.Value), state?.Version));
        Assert.Null(reader.OnLogEntry(new Change(Make.Key, finished.Chosen), 0));
        var aborted = _owner.Run(4, Lock(50));
        _owner.Run(5, Finish(50, null));
        Assert.Null(Observe(reader, aborted, number: 6));
    }

    [Fact]
    public void Watch_reports_no_value_or_expiration_when_a_transaction_locks_an_absent_key_and_then_aborts()
    {
        var reader = new ChangedKeyReader(new WatchLimits(1 << 20), Rules.Protocol.Watches);
        var locked = _owner.Run(1, Lock(Holder));
        _owner.Run(2, Finish(Holder, null));

        Assert.True(Observe(reader, locked, number: 3) is null or { Exists: false, HasExpired: false });
    }

    [Theory]
    [InlineData(3 << 20, false, 1000, 0), InlineData(3 << 20, true, 1000, 1)]
    [InlineData(3 << 20, false, 30_000, 1), InlineData(100, false, 1000, 1)]
    public void Overdue_lock_is_not_resolved_while_its_large_commit_is_in_flight(int bytes, bool isChosen, int nowMs, int overdue)
    {
        _owner.Run(1, Lock(Holder));
        _owner.Submit(2, Operation.Put(new byte[bytes]), TransactionKeys.ForSlot(Holder));
        _owner.DeliverAll(_ => isChosen);

        _owner.Proposer.OnTick(nowMs);
        _owner.Proposer.Expire(Make.Key);
        _owner.Proposer.SpareCommittingLocks();

        Assert.Equal(overdue, _owner.Proposer.Context.LockWaits.Overdue.Count);
    }

    [Fact]
    public void New_owner_clears_a_transaction_lock_that_only_one_replica_has_stored()
    {
        _owner.Run(1, Make.Put("v"));
        _owner.Submit(2, Lock(Holder));
        _owner.Deliver(3);
        var next = new OwnerHarness(_owner.Replicas, self: 1).BecomeOwner(above: _owner.Ballot);
        next.Run(3, Get);
        var store = _owner.Replicas.Stores[3];
        Assert.NotNull(store.Get(0, Make.Key).Record.Lock);

        next.Proposer.Expire(Make.Key);
        next.Flush();
        next.DeliverAll();

        Assert.Null(store.Get(0, Make.Key).Record.Lock);
    }

    private WatchedState? Observe(ChangedKeyReader reader, Reply write, ulong number)
    {
        Assert.NotNull(reader.OnLogEntry(new Change(Make.Key, write.Chosen), 0));
        reader.StartReads(0);
        return reader.OnReadCompleted(Make.Key, _owner.Run(number, Get).ToResult(), 0);
    }

    // A get does not wait for a lock in memory.
    private static Operation BlockedRead(bool isSpeculative) => isSpeculative ? TransactionStep.WaitingPeek : Get;

    // The priority of a transaction also serves as its ID.
    private static Operation Lock(int priority, bool isSpeculative = false, long? waitPriority = null) =>
        TransactionStep.CreateLock(
            new(new((UInt128)priority, 1), Make.Version(1, 1), priority, 250),
            waitPriority ?? priority,
            isSpeculative
        );

    private static Operation Finish(int priority, string? value) =>
        TransactionStep.CreateFinish(
            new TransactionId((UInt128)priority, 1),
            value is null ? null : new TransactionWrite(Make.Key, default, Make.Bytes(value), ValueKind.String, 0, 0)
        );
}
