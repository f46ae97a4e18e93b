// Tests the owner's rules in "Interrupted writes" of docs/internals/protocol.md. Member 0 has two votes, so the members 0 and 1
// form a quorum, and so do the members 1, 2 and 3.
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Coordinators;

public sealed class InterruptedWriteTests
{
    private static readonly Record Chosen = Make.BlindWriteRecord(Make.Version(1, 1), "chosen");
    private static readonly Record Interrupted = Make.BlindWriteRecord(Make.Version(1, 2), "interrupted");
    private static readonly Operation Delete = Operation.Delete(returnsOld: true);
    private static readonly MemberSet WithoutMaster = [1, 2, 3];

    private readonly ReplicaSet _replicas = new();

    [Fact]
    public void Write_that_changes_nothing_stores_nothing_once_every_member_has_responded()
    {
        var owner = TakeOver(self: 0);
        owner.Submit(1, Delete);
        owner.DeliverAll(_ => true, [0, 1, 2]);
        Assert.Null(owner.ReplyTo(1));

        owner.DeliverAll();

        Assert.Equal(Outcome.NotMatched, owner.ReplyTo(1)?.Outcome);
        Assert.All(_replicas.Stores, store => Assert.False(store.Get(0, Make.Key).Record.Exists));
        Assert.Equal([ReplicaOperation.Confirm], owner.Submit(2, Delete).Select(item => item.Operation));
    }

    [Fact]
    public void Write_that_changes_nothing_supersedes_a_record_outside_the_quorum()
    {
        _replicas.StoreAccepted(Interrupted, 3);
        var owner = TakeOver(self: 0);

        Assert.Equal(Outcome.NotMatched, owner.Run(1, Delete).Outcome);

        Assert.Null(_replicas.Stores[3].Get(0, Make.Key).Record.Value);
    }

    [Fact]
    public void Write_that_changes_nothing_is_stored_once_while_a_member_is_unreachable()
    {
        _replicas.StoreAccepted(Interrupted, 0);
        var owner = TakeOverWithoutMaster();
        owner.Submit(1, Delete);
        owner.Deliver(1, 2, 3);
        Assert.Null(owner.ReplyTo(1));

        owner.DeliverAll(_ => true, [1, 2, 3]);

        Assert.Equal(Outcome.NotMatched, owner.ReplyTo(1)?.Outcome);
        Assert.Equal([ReplicaOperation.Confirm], owner.Submit(2, Delete).Select(item => item.Operation));
        Assert.Null(GetAtNextOwner());
    }

    [Fact]
    public void Miss_of_a_get_that_renews_the_expiration_stores_nothing_while_a_member_is_unreachable()
    {
        var owner = TakeOverWithoutMaster();
        var renew = new Update
        {
            Change = UpdateChange.Keep,
            Expiry = ExpiryRule.Renew,
            ReturnsNew = true,
        };

        owner.Submit(1, Operation.FromUpdate(renew));
        owner.DeliverAll(_ => true, [1, 2, 3]);

        Assert.Equal(Outcome.NotMatched, owner.ReplyTo(1)?.Outcome);
        Assert.False(_replicas.Stores[1].Get(0, Make.Key).Record.Exists);
    }

    [Fact]
    public void Write_that_changes_nothing_is_stored_if_a_member_is_late()
    {
        var owner = TakeOver(self: 0);
        owner.Submit(1, Delete);
        owner.DeliverAll(_ => true, [0, 1, 2]);

        owner.Proposer.OnTick(OwnerHarness.Limits.ReadQuorumTimeoutMs);
        owner.Flush();
        owner.DeliverAll(_ => true, [0, 1]);

        Assert.Equal(Outcome.NotMatched, owner.ReplyTo(1)?.Outcome);
        Assert.True(_replicas.Stores[1].Get(0, Make.Key).Record.IsTombstone);
    }

    [Fact]
    public void Write_that_changes_nothing_is_refused_if_full_stores_cannot_take_its_record()
    {
        var owner = TakeOverWithoutMaster();
        owner.Proposer.Context.Reachability.DiskFullMembers = WithoutMaster;
        owner.Proposer.Context.Reserve.Budgets = new ReserveBudget[Votes.MaxMembers];

        owner.Submit(1, Delete);
        owner.DeliverAll(_ => true, [1, 2, 3]);

        Assert.Equal(ReplyStatus.DiskFull, owner.ReplyTo(1)?.Status);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Check_stores_a_record_only_if_it_stands_for_a_write_and_passes_afterwards(bool settlesKey)
    {
        var owner = TakeOverWithoutMaster();
        owner.Submit(1, TransactionStep.CreatePeek(1));
        owner.DeliverAll(_ => true, [1, 2, 3]);
        var check = new CheckOperation(owner.ReplyTo(1)!.AssignedVersion, settlesKey);

        owner.Submit(2, check);
        owner.Submit(3, check);
        owner.DeliverAll(_ => true, [1, 2, 3]);

        Assert.Equal((Outcome.Applied, Outcome.Applied), (owner.ReplyTo(2)?.Outcome, owner.ReplyTo(3)?.Outcome));
        Assert.Equal(settlesKey, _replicas.Stores[1].Get(0, Make.Key).Record.Exists);
    }

    [Fact]
    public void Owner_asks_for_an_agreement_only_when_every_member_has_promised_its_ballot()
    {
        var owner = TakeOver(self: 0, OwnerHarness.Limits with { ExaminationsBeforeAgreement = 1 });
        owner.Submit(1, Delete);
        owner.DeliverAll(_ => true, [0, 1, 2]);
        Assert.Null(owner.Proposer.Context.Agreement.TakeRequest());

        owner.DeliverAll();

        Assert.NotNull(owner.Proposer.Context.Agreement.TakeRequest());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Agreement_settles_all_keys_until_the_ballot_changes(bool changesBallot)
    {
        var owner = TakeOver(self: 0, OwnerHarness.Limits with { ExaminationsBeforeAgreement = 1 });
        owner.Run(1, Delete);
        var agreement = owner.Proposer.Context.Agreement;
        var request = agreement.TakeRequest()!;
        if (changesBallot)
        {
            owner.Proposer.Context.Cell.StepDown();
            owner.BecomeOwner();
        }
        agreement.OnResponse(new AgreementResponse(request.Id));

        owner.Submit(2, Delete, new Key("other"));
        owner.DeliverAll(_ => true, [0, 1]);

        Assert.Equal(changesBallot, owner.ReplyTo(2) is null);
    }

    [Fact]
    public void Prepare_prefers_the_quorum_that_lacks_an_unchosen_record()
    {
        _replicas.StoreAccepted(Chosen, 0, 1, 2, 3);
        _replicas.StoreAccepted(Interrupted, 0);

        Assert.Equal("chosen", GetAtNextOwner());

        Assert.All(_replicas.Stores, store => Assert.Equal("chosen", Make.Text(store.Get(0, Make.Key).Record.Value)));
    }

    [Fact]
    public void Prepare_waits_for_a_member_that_a_returning_owner_has_not_found_yet()
    {
        _replicas.StoreAccepted(Interrupted, 0);
        var owner = new OwnerHarness(_replicas);
        owner.Proposer.SetReachable([0]);
        owner.Proposer.SetReachable([0, 2, 3]);
        owner.BecomeOwner(above: Make.Ballot(2), quorum: [0, 2, 3]);
        owner.Submit(1, Operation.Get);
        owner.DeliverAll(_ => true, [0, 2, 3]);
        Assert.Null(owner.ReplyTo(1));

        owner.DeliverAll();

        Assert.Equal((ReplyStatus.Done, null), (owner.ReplyTo(1)!.Status, owner.ReplyTo(1)!.Value));
    }

    [Fact]
    public void Prepare_does_not_wait_for_a_failed_member_if_a_returning_owner_has_only_fallen_behind()
    {
        _replicas.StoreAccepted(Chosen, 0, 2, 3);
        var owner = new OwnerHarness(_replicas, self: 1);
        owner.Proposer.SetReachable([1]);
        owner.Proposer.SetReachable(WithoutMaster);
        owner.BecomeOwner(above: Make.Ballot(2), quorum: [1, 2, 3]);

        owner.Submit(1, Operation.Get);
        owner.DeliverAll(_ => true, [1, 2, 3]);

        Assert.Equal("chosen", Make.Text(owner.ReplyTo(1)?.Value));
    }

    [Fact]
    public void Prepare_keeps_a_record_that_every_quorum_contains()
    {
        _replicas.StoreAccepted(Chosen, 0, 1, 2, 3);
        _replicas.StoreAccepted(Interrupted, 0);
        _replicas.StoreUnaccepted(Interrupted, 3);

        Assert.Equal("interrupted", GetAtNextOwner());
    }

    [Fact]
    public void Prepare_adopts_an_unchosen_record_if_the_other_quorum_does_not_respond_in_time()
    {
        _replicas.StoreAccepted(Interrupted, 0);
        var owner = TakeOver(self: 0);
        owner.Submit(1, Operation.Get);
        owner.DeliverAll(_ => true, [0, 1, 2]);
        Assert.Null(owner.ReplyTo(1));

        owner.Proposer.OnTick(OwnerHarness.Limits.RetransmitAfterMs);
        owner.Flush();
        owner.DeliverAll(_ => true, [0, 1]);

        Assert.Equal("interrupted", Make.Text(owner.ReplyTo(1)?.Value));
    }

    [Fact]
    public void Preferred_member_replaces_a_failed_owner_without_a_request()
    {
        AssertTakeoverAfterDelay(self: 1, takesOver: true);
        AssertTakeoverAfterDelay(self: 2, takesOver: false);
    }

    private void AssertTakeoverAfterDelay(int self, bool takesOver)
    {
        var member = new OwnerHarness(_replicas, self);
        member.Proposer.ObserveBallot(0, Make.Ballot(1));
        member.Proposer.SetReachable(WithoutMaster);
        member.Proposer.OnTick(0);
        member.Proposer.OnTick(OwnerHarness.Limits.TakeoverDelayMs - 1);
        Assert.False(member.Proposer.Owns(0));

        member.Proposer.OnTick(OwnerHarness.Limits.TakeoverDelayMs);

        Assert.Equal(takesOver, member.Proposer.Owns(0));
    }

    [Fact]
    public void Write_that_has_waited_for_a_takeover_is_returned_to_its_gateway()
    {
        var owner = new OwnerHarness(_replicas) { ResendsWrites = false };
        owner.Retry(1, Make.Put("abandoned"));
        Assert.Null(owner.ReplyTo(1));

        owner.DeliverAll();

        Assert.Equal(ReplyStatus.BallotMismatch, owner.ReplyTo(1)?.Status);
        Assert.Null(GetAtNextOwner());
    }

    [Theory]
    [InlineData(0, 99, false)]
    [InlineData(0, 100, true)]
    [InlineData(2000, 100, false)]
    public void New_owner_returns_a_write_that_has_waited_long_for_its_key(int ownerAgeMs, int waitMs, bool isReturned)
    {
        var owner = TakeOver(self: 0, OwnerHarness.ProductionLimits);
        owner.Proposer.OnTick(ownerAgeMs);
        owner.Submit(1, Operation.Increment(1));
        owner.Submit(2, Operation.Get);
        owner.Proposer.Context.Node.NowMs += waitMs;

        owner.DeliverAll();

        Assert.Equal(isReturned ? ReplyStatus.BallotMismatch : ReplyStatus.Done, owner.ReplyTo(1)?.Status);
        Assert.Equal(isReturned ? null : "1", Make.Text(owner.ReplyTo(2)!.Value));
    }

    private OwnerHarness TakeOver(int self, ProposerLimits? limits = null) =>
        new OwnerHarness(_replicas, self, limits).BecomeOwner(
            above: Make.Ballot(_replicas.Stores.Max(s => s.GetPromised(0).Round) + 1)
        );

    private OwnerHarness TakeOverWithoutMaster()
    {
        var owner = new OwnerHarness(_replicas, self: 1);
        owner.Proposer.SetReachable(WithoutMaster);
        return owner.BecomeOwner(above: Make.Ballot(1), quorum: [1, 2, 3]);
    }

    private string? GetAtNextOwner() => Make.Text(TakeOver(self: 0).Run(100, Operation.Get).Value);
}
