using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

/// <summary>Tests the queue of a distributed lock. Each test starts with a holder and the waiting callers a and b.</summary>
public sealed class DistributedLockQueueTests
{
    private const int LeaseMs = 10_000;

    private static readonly Key LockKey = new(LockNames.ToKey("job"u8));

    private readonly OwnerHarness _owner = new OwnerHarness().BecomeOwner();
    private readonly Dictionary<string, ulong> _lastAttempts = [];
    private ulong _lastNumber;

    public DistributedLockQueueTests()
    {
        Assert.Equal("acquired", Acquire("holder"));
        Assert.Equal("waiting", Acquire("a"));
        Assert.Equal("waiting", Acquire("b"));
    }

    [Fact]
    public void Release_wakes_only_the_first_caller_and_no_other_caller_overtakes_it()
    {
        Release("holder");
        Assert.Equal(["failed", "waiting"], [GetState("a"), GetState("b")]);

        Assert.Equal("waiting", Acquire("holder"));
        Assert.Equal("failed", Acquire("impatient", waitMs: 0));
        Assert.Equal("acquired", Acquire("a"));
        Assert.Equal("waiting", GetState("b"));

        Release("a");
        Assert.Equal(["failed", "waiting"], [GetState("b"), GetState("holder")]);
        Assert.Equal("acquired", Acquire("b"));
    }

    [Fact]
    public void Callers_keep_their_positions_across_polls()
    {
        for (var poll = 1; poll <= 3; poll++)
        {
            Tick(poll * LockOperations.MaxPollMs);
            Assert.Equal(["failed", "failed"], [GetState("a"), GetState("b")]);
            Acquire("b");
            Acquire("a");
        }
        Release("holder");
        Assert.Equal(["failed", "waiting"], [GetState("a"), GetState("b")]);
    }

    [Fact]
    public void Dead_callers_delay_the_next_caller_by_one_poll_and_one_grace_period_in_total()
    {
        Acquire("c");
        Release("holder");
        Tick(LockOperations.MaxPollMs);
        Assert.Equal("waiting", Acquire("c"));
        Tick(LockOperations.MaxPollMs + DistributedLockQueues.GraceMs);
        Assert.Equal("acquired", Acquire("c"));
    }

    [Fact]
    public void Caller_that_withdraws_passes_its_turn_to_the_next_one()
    {
        Release("holder");
        Release("a");
        Assert.Equal("failed", GetState("b"));
        Assert.Equal("acquired", Acquire("b"));
    }

    [Fact]
    public void Caller_leaves_the_queue_when_its_wait_ends()
    {
        Acquire("a", waitMs: 50);
        Tick(50);
        Assert.Equal("failed", GetState("a"));
        Release("holder");
        Assert.Equal("acquired", Acquire("b"));
    }

    [Fact]
    public void Response_is_not_held_back_if_the_lock_was_released_before_the_ballot_was_confirmed()
    {
        Tick(LockOperations.MaxPollMs);
        Submit("a", CreateAcquire("a", int.MaxValue));
        Release("holder");
        Assert.Equal("failed", GetState("a"));
    }

    [Fact]
    public void Owner_that_steps_down_responds_to_all_callers()
    {
        _owner.Proposer.Context.Cell.StepDown();
        _owner.Flush();
        Assert.Equal(["failed", "failed"], [GetState("a"), GetState("b")]);
    }

    [Fact]
    public void Callers_beyond_the_limit_poll()
    {
        for (var count = 2; count < DistributedLockQueues.MaxWaitersPerPrincipal; count++)
        {
            Submit($"{count}", CreateAcquire($"{count}", int.MaxValue));
            _owner.DeliverAll();
        }
        Assert.Equal("failed", Acquire("last"));
        Assert.Equal(DistributedLockQueues.PollDelayMs, _owner.ReplyTo(_lastNumber)!.DelayMs);
    }

    private static Operation CreateAcquire(string name, int waitMs) =>
        LockOperations.Acquire(Make.Bytes(name), waitMs) with
        {
            ExpiresAt = LeaseMs,
            ExpiresFromNow = true,
        };

    private string Acquire(string name, int waitMs = int.MaxValue)
    {
        Submit(name, CreateAcquire(name, waitMs));
        _owner.DeliverAll();
        return GetState(name);
    }

    private void Submit(string name, Operation operation)
    {
        _lastAttempts[name] = ++_lastNumber;
        _owner.Submit(_lastNumber, operation, LockKey);
    }

    private void Release(string name)
    {
        _owner.Submit(++_lastNumber, LockOperations.Release(Make.Bytes(name)), LockKey);
        _owner.DeliverAll();
    }

    private void Tick(long nowMs)
    {
        _owner.Proposer.OnTick(nowMs);
        _owner.Flush();
    }

    private string GetState(string name) =>
        _owner.ReplyTo(_lastAttempts[name]) switch
        {
            { Status: ReplyStatus.Waiting } => "waiting",
            { Status: ReplyStatus.Done, Outcome: Outcome.Applied } => "acquired",
            { Status: ReplyStatus.Done, Outcome: Outcome.NotMatched } => "failed",
            var other => $"{other}",
        };
}
