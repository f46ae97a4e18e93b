// Tests how a coordinator ensures that a retried request is executed at most once. See at-most-once execution in
// docs/internals/protocol.md.
using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public class OwnerRetryTests
{
    // The list of a contended key is not extended, so four writes evict an entry.
    private static readonly ProposerLimits ShortDedupLists = OwnerHarness.Limits with { MaxDedupEntries = 0 };

    private readonly ReplicaSet _replicas = new();

    [Fact]
    public void Shard_owner_rejects_a_new_write_that_does_not_carry_the_current_ballot()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        foreach (var requestBallot in new[] { Ballot.None, Make.Ballot(7), owner.Ballot with { Boot = 5 } })
        {
            Assert.Empty(owner.Submit(Make.Request(1, Make.Put("v"), requestBallot)));
            Assert.Equal((ReplyStatus.BallotMismatch, owner.Ballot), (owner.ReplyTo(1)!.Status, owner.ReplyTo(1)!.Ballot));
        }
        Assert.Single(owner.Submit(1, Make.Put("v")));
    }

    [Fact]
    public void Retries_at_a_new_owner_do_not_evict_each_other()
    {
        var crashed = new OwnerHarness(_replicas, self: 1).BecomeOwner();
        var floor = crashed.Run(1, Operation.Increment(1)).Chosen;
        crashed.Run(2, Operation.Increment(1));
        var limits = ShortDedupLists with { BlindWriteDelayMs = 2000 };
        var owner = new OwnerHarness(_replicas, limits: limits).BecomeOwner(above: crashed.Ballot);

        // Request 2 was applied before the crash, and request 3 is retried again after its entry has been evicted.
        foreach (var number in new ulong[] { 3, 4, 5, 6, 7, 8, 9, 10, 2, 3 })
        {
            owner.Submit(Make.Request(number, Operation.Increment(1), crashed.Ballot, attempt: 2, floor: floor));
            owner.DeliverAll();
            Assert.Equal((ReplyStatus.Done, (long)number), (owner.ReplyTo(number)!.Status, owner.ReplyTo(number)!.Number));
        }
    }

    [Fact]
    public void Shard_owner_serves_a_get_regardless_of_the_ballot_in_the_request()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        owner.Submit(Make.Request(1, Operation.Get, Make.Ballot(7)));
        owner.DeliverAll();
        Assert.Equal(ReplyStatus.Done, owner.ReplyTo(1)!.Status);
    }

    [Fact]
    public void Shard_owner_raises_its_ballot_when_a_retried_request_carries_a_higher_ballot()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        owner.Submit(Make.Request(1, Make.Put("v"), Make.Ballot(20, 3), attempt: 2));
        owner.DeliverAll();
        Assert.Equal(ReplyStatus.Done, owner.ReplyTo(1)!.Status);
        Assert.True(owner.ReplyTo(1)!.Ballot > Make.Ballot(20, 3));
    }

    [Fact]
    public void Owner_keeps_its_ballot_for_a_retry_that_carries_the_same_ballot()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        owner.Submit(Make.Request(1, Make.Put("v"), owner.Ballot, attempt: 2));
        owner.DeliverAll();
        Assert.Equal((ReplyStatus.Done, owner.Ballot), (owner.ReplyTo(1)!.Status, owner.ReplyTo(1)!.Ballot));
    }

    [Fact]
    public void Owner_acquires_a_higher_ballot_for_a_retry_that_may_have_overtaken_its_first_attempt()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        owner.Submit(
            Make.Request(1, Make.Put("v"), owner.Ballot with { Boot = 5 }, attempt: 2, mode: RequestMode.RequireHigherBallot)
        );
        owner.DeliverAll();
        Assert.Equal(ReplyStatus.Done, owner.ReplyTo(1)!.Status);
        Assert.True(owner.ReplyTo(1)!.Ballot.Round > owner.Ballot.Round);
    }

    // The network can deliver a first attempt after its retry. The owner must then check the first attempt for duplicates too, or
    // the operation could be applied twice. Mutation tests cover this rule with the mutant IgnoreOvertakenFirstAttempt.
    [Fact]
    public void Owner_deduplicates_a_first_attempt_that_arrives_after_its_retry()
    {
        var owner = new OwnerHarness(_replicas, limits: ShortDedupLists).BecomeOwner();
        var floor = owner.Run(1, Operation.Increment(1)).VisibleVersion;
        owner.Submit(Make.Request(2, Operation.Increment(1), owner.Ballot, 2, floor, RequestMode.RequireHigherBallot));
        owner.DeliverAll();
        Assert.Equal(
            (ReplyStatus.Done, 2L, owner.Ballot),
            (owner.ReplyTo(2)!.Status, owner.ReplyTo(2)!.Number, owner.ReplyTo(2)!.Ballot)
        );
        owner.Submit(Make.Request(2, Operation.Increment(1), owner.Ballot, 1, floor, RequestMode.RequireHigherBallot));
        owner.DeliverAll();
        Assert.Equal((ReplyStatus.Done, 2L, 1), (owner.ReplyTo(2)!.Status, owner.ReplyTo(2)!.Number, owner.ReplyTo(2)!.Attempt));
        for (var i = 3ul; i <= 6; i++)
            owner.Run(i, Operation.Increment(1));
        owner.Submit(Make.Request(2, Operation.Increment(1), owner.Ballot, 1, floor, RequestMode.RequireHigherBallot));
        Assert.Equal(ReplyStatus.Unknown, owner.ReplyTo(2)!.Status);
        Assert.Equal(7, owner.Run(7, Operation.Increment(1)).Number);
    }

    [Fact]
    public void Shard_owner_takes_a_higher_ballot_when_its_table_of_reordered_retries_overflows()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        for (var i = 0; i <= ReorderedAttempts.MaxCount; i++)
            Retry(1); // Repeated retries of the same request count only once towards the limit.
        for (var i = 2; i <= ReorderedAttempts.MaxCount; i++)
            Retry(i);
        Retry(10_000, Operation.Get); // A get does not count towards the limit.
        Assert.Equal(owner.Ballot, owner.Replies[^1].Ballot);
        Retry(ReorderedAttempts.MaxCount + 1);
        Assert.True(owner.Replies[^1].Ballot > owner.Ballot);

        void Retry(int number, Operation? operation = null)
        {
            owner.Submit(
                Make.Request(
                    (ulong)number,
                    operation ?? Operation.Increment(1),
                    owner.Ballot,
                    2,
                    mode: RequestMode.RequireHigherBallot,
                    key: new Key($"k{number}")
                )
            );
            owner.DeliverAll();
        }
    }

    [Fact]
    public void Owner_assigns_a_version_above_the_highest_version_known_to_the_gateway()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        var floor = Make.Version(30, 5, node: 2);
        owner.Submit(Make.Request(1, Make.Put("v"), owner.Ballot, floor: floor));
        var ballot = owner.ReplyTo(1)!.Ballot;
        Assert.True(ballot > floor.Ballot);
        owner.Submit(Make.Request(1, Make.Put("v"), ballot, floor: floor));
        owner.DeliverAll();
        Assert.True(owner.ReplyTo(1)!.VisibleVersion > floor);
    }

    [Fact]
    public void Owner_replies_NotReady_to_a_request_from_a_future_epoch()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        owner.Submit(Make.Request(1, Make.Put("v"), new Ballot(2, 1, 0, 1), attempt: 2));
        Assert.Equal(ReplyStatus.NotReady, owner.ReplyTo(1)!.Status);
        owner.Submit(Make.Request(2, Make.Put("v"), owner.Ballot, floor: new RecordVersion(new Ballot(2, 1, 0, 1), 1)));
        Assert.Equal(ReplyStatus.NotReady, owner.ReplyTo(2)!.Status);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Retry_of_a_lock_request_returns_the_lock_of_its_first_attempt(bool isSpeculative)
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        var acquire = TransactionStep.CreateLock(new(new(1, 1), Make.Version(1, 1), 1, 250), 1, isSpeculative);
        var version = owner.Run(1, acquire).AssignedVersion;
        owner.Retry(1, acquire);
        owner.DeliverAll();
        var reply = owner.ReplyTo(1)!;
        Assert.Equal(
            (2, Outcome.Applied, version, isSpeculative),
            (reply.Attempt, reply.Outcome, reply.AssignedVersion, reply.IsSpeculative)
        );
    }

    [Fact]
    public void Retried_write_always_reads_the_stored_record_before_writing()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        Assert.Equal(ReplicaOperation.Prepare, Assert.Single(owner.Retry(1, Make.Put("v"))).Operation);
        Assert.Equal(ReplicaOperation.Accept, Assert.Single(owner.Submit(2, Make.Put("w"), new Key("other"))).Operation);
    }

    // Shortly after a takeover, gateways retry the requests that the previous owner did not complete. A blind put does not read
    // the record first, so it would erase the deduplication entries that those retries need.
    [Fact]
    public void New_owner_reads_before_every_write_for_a_configured_period_after_a_takeover()
    {
        var first = new OwnerHarness(_replicas).BecomeOwner();
        first.Run(1, Make.Put("v"));
        var second = new OwnerHarness(_replicas, self: 1, OwnerHarness.Limits with { BlindWriteDelayMs = 2000 });
        second.Proposer.OnTick(50_000);
        second.BecomeOwner(above: first.Ballot);
        Assert.Equal(ReplicaOperation.Prepare, Assert.Single(second.Submit(2, Make.Put("w"))).Operation);
        second.DeliverAll();
        second.Retry(1, Make.Put("v"));
        second.DeliverAll();
        Assert.Equal(ReplyStatus.Done, second.ReplyTo(1)!.Status);
        second.Proposer.OnTick(52_000);
        Assert.Equal(ReplicaOperation.Accept, Assert.Single(second.Submit(3, Make.Put("x"), new Key("other"))).Operation);
    }

    [Fact]
    public void Put_skips_the_Prepare_phase_when_the_shard_has_had_no_previous_owner()
    {
        var owner = new OwnerHarness(_replicas, limits: OwnerHarness.Limits with { BlindWriteDelayMs = 2000 }).BecomeOwner();
        Assert.Equal(ReplicaOperation.Accept, Assert.Single(owner.Submit(1, Make.Put("v"))).Operation);
    }

    [Fact]
    public void Retry_of_an_applied_write_returns_the_recorded_result_and_is_not_applied_again()
    {
        var first = new OwnerHarness(_replicas).BecomeOwner();
        var done = first.Run(1, Operation.Increment(5));
        var second = new OwnerHarness(_replicas, self: 1).BecomeOwner(above: first.Ballot);
        second.Retry(1, Operation.Increment(5));
        second.DeliverAll();
        var reply = second.ReplyTo(1)!;
        Assert.Equal(
            (ReplyStatus.Done, Outcome.Applied, 5, true),
            (reply.Status, reply.Outcome, (int)reply.Number, reply.IsOutcomeRecorded)
        );
        Assert.Equal(done.VisibleVersion, reply.VisibleVersion);
        Assert.Equal(5, second.Run(2, Operation.Increment(0)).Number);
    }

    [Fact]
    public void Retry_of_an_applied_write_completes_only_after_a_quorum_has_accepted_the_write()
    {
        var first = new OwnerHarness(_replicas).BecomeOwner();
        first.Submit(1, Operation.Increment(5));
        foreach (var i in new[] { 0, 1, 2, 3 })
            first.DeliverOnly(i, item => item.Operation == ReplicaOperation.Prepare);
        first.DeliverOnly(1, _ => true);
        Assert.Null(first.ReplyTo(1));
        var second = new OwnerHarness(_replicas, self: 1).BecomeOwner(above: first.Ballot);
        second.Retry(1, Operation.Increment(5));
        second.Deliver(0, 1);
        foreach (var i in new[] { 0, 1, 2, 3 })
            second.DeliverOnly(i, item => item.Operation == ReplicaOperation.Confirm);
        Assert.Null(second.ReplyTo(1));
        second.DeliverAll();
        Assert.Equal((ReplyStatus.Done, 5L), (second.ReplyTo(1)!.Status, second.ReplyTo(1)!.Number));
        Assert.Equal("5", Make.Text(_replicas.Stores[3].Get(0, Make.Key).Record.Value));
    }

    // After a client fails over, two independent gateways can send attempts of the same request. Each gateway needs its own
    // reply.
    [Fact]
    public void Owner_replies_to_every_attempt_of_an_in_flight_write_once_the_write_is_chosen()
    {
        var owner = new OwnerHarness(_replicas, limits: ShortDedupLists).BecomeOwner();
        var increment = Operation.Increment(1);
        owner.Submit(Make.Request(1, increment, owner.Ballot, attempt: 2));
        foreach (var i in new[] { 0, 1, 2, 3 })
            owner.DeliverOnly(i, item => item.Operation == ReplicaOperation.Prepare);
        for (var i = 2ul; i <= 6; i++)
            // These puts evict the request ID from the deduplication list of the latest record.
            owner.Submit(i, Make.Put("v"));
        foreach (var attempt in new[] { 2, 3 })
            owner.Submit(Make.Request(1, increment, owner.Ballot, attempt));
        Assert.DoesNotContain(owner.Replies, r => r.Status == ReplyStatus.Done);
        owner.DeliverAll();
        var replies = owner.Replies.Where(r => r.Id == Make.Id(1) && r.Status == ReplyStatus.Done).ToList();
        Assert.Equal([2, 2, 3], replies.Select(r => r.Attempt).Order());
        Assert.All(replies, r => Assert.Equal((1L, true), (r.Number, r.IsOutcomeRecorded)));
    }

    [Fact]
    public void Retried_put_can_return_the_value_that_it_replaced_only_until_the_key_is_written_again()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        owner.Run(1, Make.Put("a"));
        var put = Operation.Put(Make.Bytes("b"), returnsOld: true);
        owner.Run(2, put);
        owner.Retry(2, put);
        owner.DeliverAll();
        Assert.Equal((true, "a"), (owner.ReplyTo(2)!.ValueKnown, Make.Text(owner.ReplyTo(2)!.Value)));
        owner.Run(3, Operation.CompareAndSet(Make.Bytes("b"), Make.Bytes("c")));
        owner.Retry(2, put);
        owner.DeliverAll();
        var late = owner.ReplyTo(2)!;
        Assert.Equal((ReplyStatus.Done, Outcome.Applied, false, null), (late.Status, late.Outcome, late.ValueKnown, late.Value));
    }

    [Fact]
    public void Retry_is_executed_if_the_deduplication_list_proves_that_it_was_not_applied()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        var floor = owner.Run(1, Make.Put("v")).VisibleVersion;
        owner.Retry(2, Operation.CompareAndSet(Make.Bytes("v"), Make.Bytes("w")), floor);
        owner.DeliverAll();
        Assert.Equal((ReplyStatus.Done, Outcome.Applied), (owner.ReplyTo(2)!.Status, owner.ReplyTo(2)!.Outcome));
    }

    [Fact]
    public void Retry_is_executed_if_the_deduplication_watermark_precedes_its_first_attempt_ballot()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        owner.Run(1, Make.Put("1"));
        owner.Submit(Make.Request(2, Operation.Increment(1), Make.Ballot(9), 2, RecordVersion.None, RequestMode.MustOwn));
        owner.DeliverAll();
        Assert.Equal((ReplyStatus.Done, 2L), (owner.ReplyTo(2)!.Status, owner.ReplyTo(2)!.Number));
    }

    // Another client's put replaced the record without reading it, which erased the deduplication list. The owner therefore
    // cannot tell whether the first attempt was applied. Mutation tests cover this rule with the mutant
    // RetryIgnoresDedupWatermark.
    [Fact]
    public void Retry_returns_Unknown_if_its_deduplication_entry_may_have_been_erased()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        owner.Run(1, Make.Put("v"));
        Assert.Empty(owner.Retry(2, Operation.Increment(1)));
        Assert.Equal(ReplyStatus.Unknown, owner.ReplyTo(2)!.Status);
    }

    [Fact]
    public void Retry_returns_Unknown_after_four_other_writes_evict_its_deduplication_entry()
    {
        var owner = new OwnerHarness(_replicas, limits: ShortDedupLists).BecomeOwner();
        owner.Run(1, Operation.Increment(1));
        for (var i = 2ul; i <= 4; i++)
            owner.Run(i, Operation.Increment(1));
        owner.Retry(1, Operation.Increment(1));
        owner.DeliverAll();
        Assert.Equal((ReplyStatus.Done, 1L), (owner.ReplyTo(1)!.Status, owner.ReplyTo(1)!.Number));
        owner.Run(5, Operation.Increment(1));
        owner.Retry(1, Operation.Increment(1));
        owner.DeliverAll();
        Assert.Equal(ReplyStatus.Unknown, owner.ReplyTo(1)!.Status);
    }

    // When a retried compare-and-set fails, the owner stores the failure in the record. This prevents a delayed first attempt
    // from succeeding afterwards. Mutation tests cover this rule with the mutant RetryDoesNotRecordFailedCondition.
    [Fact]
    public void Retried_compare_and_set_that_failed_returns_the_same_failure_on_the_next_attempt()
    {
        var owner = new OwnerHarness(_replicas).BecomeOwner();
        var floor = owner.Run(1, Make.Put("v")).VisibleVersion;
        var compareAndSet = Operation.CompareAndSet(Make.Bytes("x"), Make.Bytes("y"));
        var sent = Assert.Single(owner.Retry(2, compareAndSet, floor));
        Assert.Equal((ReplicaOperation.Accept, "v"), (sent.Operation, Make.Text(sent.Record!.Value)));
        owner.DeliverAll();
        var failed = owner.ReplyTo(2)!;
        Assert.Equal(
            (Outcome.NotMatched, true, "v", floor),
            (failed.Outcome, failed.IsOutcomeRecorded, Make.Text(failed.Value), failed.VisibleVersion)
        );
        // Request 3 stores "x", the value that request 2 expected. Another retry of request 2 must still return the original
        // failure.
        owner.Run(3, Operation.CompareAndSet(Make.Bytes("v"), Make.Bytes("x")));
        var next = new OwnerHarness(_replicas, self: 1).BecomeOwner(above: owner.Ballot);
        next.Retry(2, compareAndSet, floor);
        next.DeliverAll();
        Assert.Equal((Outcome.NotMatched, true), (next.ReplyTo(2)!.Outcome, next.ReplyTo(2)!.IsOutcomeRecorded));
    }

    [Fact]
    public void Replicas_reject_a_delayed_first_attempt_after_promising_the_ballot_of_the_retry()
    {
        var first = new OwnerHarness(_replicas).BecomeOwner();
        first.Submit(1, Operation.CompareAndSet((byte[]?)null, Make.Bytes("mine")));
        foreach (var i in new[] { 0, 1, 2, 3 })
            first.DeliverOnly(i, item => item.Operation == ReplicaOperation.Prepare);
        var second = new OwnerHarness(_replicas, self: 1).BecomeOwner(above: first.Ballot);
        second.Submit(Make.Request(1, Operation.CompareAndSet((byte[]?)null, Make.Bytes("mine")), first.Ballot, attempt: 2));
        second.DeliverAll();
        Assert.Equal(Outcome.Applied, second.ReplyTo(1)!.Outcome);
        first.DeliverAll();
        Assert.Equal(ReplyStatus.Deposed, first.ReplyTo(1)!.Status);
        Assert.Single(_replicas.Stores[2].Get(0, Make.Key).Record.RecentRequests);
    }

    [Fact]
    public void Coordinator_redirects_a_request_to_a_reachable_shard_owner_that_has_a_higher_priority()
    {
        var owner = new OwnerHarness(_replicas, self: 1);
        owner.Proposer.ObserveBallot(0, Make.Ballot(5, node: 0));
        owner.Submit(Make.Request(1, Make.Put("v")));
        Assert.Equal((ReplyStatus.Redirect, Make.Ballot(5, node: 0)), (owner.ReplyTo(1)!.Status, owner.ReplyTo(1)!.Ballot));
        owner.Submit(Make.Request(2, Make.Put("v"), mode: RequestMode.MustOwn));
        Assert.Equal((ReplyStatus.BallotMismatch, 6ul), (owner.ReplyTo(2)!.Status, owner.ReplyTo(2)!.Ballot.Round));
        owner.Proposer.ObserveBallot(0, Make.Ballot(7, node: 0));
        owner.Proposer.SetReachable([1, 2, 3]);
        owner.Submit(Make.Request(3, Make.Put("v")));
        Assert.Equal((ReplyStatus.BallotMismatch, 8ul), (owner.ReplyTo(3)!.Status, owner.ReplyTo(3)!.Ballot.Round));
    }

    [Fact]
    public void Coordinator_takes_over_a_shard_when_it_has_a_higher_priority_than_the_current_owner()
    {
        var owner = new OwnerHarness(_replicas, self: 0);
        owner.Proposer.ObserveBallot(0, Make.Ballot(5, node: 3));
        owner.Submit(Make.Request(1, Make.Put("v")));
        Assert.Equal(
            (ReplyStatus.BallotMismatch, 6ul, 0),
            (owner.ReplyTo(1)!.Status, owner.ReplyTo(1)!.Ballot.Round, owner.ReplyTo(1)!.Ballot.Node)
        );
    }
}
