using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

/// <summary>Tests which writes a shard owner admits to the reserves of full stores.</summary>
public sealed class ReserveGuardTests
{
    private static readonly Operation Flagged = Operation.Put(new byte[10_000]) with { FreesSpace = true };
    private static readonly Operation Lock = TransactionStep.CreateLock(new(new(1, 1), Make.Version(1, 1), 1, 500), 1);
    private static readonly Operation Invalidate = Flagged with { Value = [2] };
    private static readonly Operation Acquire = LockOperations.Acquire([1]) with { ExpiresAt = 60_000, ExpiresFromNow = true };

    private readonly OwnerHarness _owner = new OwnerHarness().BecomeOwner();

    public ReserveGuardTests() => _owner.Run(1, Make.Put("v"));

    [Fact]
    public void Spent_budget_admits_only_reads_and_the_deletes_of_stored_keys()
    {
        SetBudget(default);
        var expire = Operation.FromUpdate(new Update { Change = UpdateChange.Keep, Expiry = ExpiryRule.At }, null, long.MaxValue);

        Assert.Equal(ReplyStatus.DiskFull, Run(2, Flagged));
        Assert.Equal(ReplyStatus.DiskFull, Run(3, expire));
        Assert.Equal(ReplyStatus.DiskFull, Run(4, Lock));
        Assert.Equal(ReplyStatus.DiskFull, Run(5, Operation.Delete(returnsOld: true)));
        Assert.Equal(ReplyStatus.DiskFull, Run(6, Operation.Delete(), new Key("absent")));
        Assert.Equal(ReplyStatus.DiskFull, Run(7, Make.Put("v"), TransactionKeys.ForBackupList(0, shards: 1)));
        Assert.Equal(ReplyStatus.Done, Run(8, Operation.Get));
        Assert.Equal(ReplyStatus.Done, Run(9, Operation.Put(CommitRecord.Empty), TransactionKeys.ForSlot(1)));
        Assert.Equal(ReplyStatus.Done, Run(10, Operation.Delete()));
    }

    [Fact]
    public void Retry_receives_its_earlier_result_but_stores_nothing_without_a_budget()
    {
        var floor = _owner.ReplyTo(1)!.Chosen;
        SetBudget(default);
        _owner.Replies.Clear();

        _owner.Retry(1, Make.Put("v"));
        _owner.Retry(2, Make.Put("w"), floor);
        _owner.Retry(3, Operation.Fence, floor);
        _owner.DeliverAll();

        Assert.Equal(ReplyStatus.Done, _owner.ReplyTo(1)!.Status);
        Assert.Equal(ReplyStatus.DiskFull, _owner.ReplyTo(2)!.Status);
        Assert.Equal(ReplyStatus.DiskFull, _owner.ReplyTo(3)!.Status);
    }

    [Fact]
    public void Values_cannot_use_the_share_of_the_locks()
    {
        SetBudget(new ReserveBudget(0, 1 << 20));

        Assert.Equal(ReplyStatus.DiskFull, Run(2, Flagged));
        Assert.Equal(ReplyStatus.Done, Run(3, Lock));
    }

    [Theory]
    [InlineData(8, "growth invalidation acquisition renewal removal")]
    [InlineData(4, "invalidation acquisition renewal removal")]
    [InlineData(3, "acquisition renewal removal")]
    [InlineData(2, "renewal removal")]
    [InlineData(0, "")]
    public void Each_tier_leaves_a_part_of_the_budget_to_the_higher_ones(long valueMebibytes, string admitted)
    {
        Run(2, Acquire, LockKey("held"));
        Run(3, Flagged);
        SetBudget(new ReserveBudget(valueMebibytes << 20, (valueMebibytes + 4) << 20));
        (string Name, Operation Operation, Key Key)[] writes =
        [
            ("growth", Flagged, Make.Key),
            ("invalidation", Invalidate, new Key("absent")),
            ("acquisition", Acquire, LockKey("free")),
            ("renewal", LockOperations.Renew([1]) with { ExpiresAt = 60_000, ExpiresFromNow = true }, LockKey("held")),
            ("removal", Flagged with { Value = new byte[9000] }, Make.Key),
        ];

        var done = writes.Where((write, i) => Run(4 + (ulong)i, write.Operation, write.Key) == ReplyStatus.Done);

        Assert.Equal(admitted, string.Join(' ', done.Select(write => write.Name)));
    }

    [Fact]
    public void Write_cannot_add_more_live_data_than_the_remaining_budget_of_its_tier()
    {
        SetBudget(new ReserveBudget(5000, 5000));

        Assert.Equal(ReplyStatus.DiskFull, Run(2, Flagged));
    }

    [Fact]
    public void Named_lock_does_not_wait_for_a_burst_of_other_writes()
    {
        SetBudget(new ReserveBudget(15_000, 15_000));

        Assert.Equal([ReplyStatus.Done, ReplyStatus.Busy], [Run(2, Flagged), Run(3, Flagged)]);
        Assert.Equal(ReplyStatus.Done, Run(4, Acquire, LockKey("free")));
    }

    [Fact]
    public void Burst_waits_for_the_next_report_after_half_of_the_budget()
    {
        SetBudget(new ReserveBudget(40_000, 40_000));

        Assert.Equal([ReplyStatus.Done, ReplyStatus.Done, ReplyStatus.Busy], [Run(2, Flagged), Run(3, Flagged), Run(4, Flagged)]);
        _owner.Proposer.OnTick(_owner.Proposer.Context.NowMs + 500);
        Assert.Equal(ReplyStatus.Done, Run(4, Flagged));
    }

    [Fact]
    public void Delete_is_refused_instead_of_blocking_its_key_when_no_quorum_can_write()
    {
        SetBudget(ReserveBudget.ReadOnly);

        Assert.Equal(ReplyStatus.DiskFull, Run(2, Operation.Delete()));
        Assert.Equal(ReplyStatus.Done, Run(3, Operation.Get));
    }

    [Theory]
    [InlineData(null, false, true)]
    [InlineData(null, true, false)]
    [InlineData("client", false, false)]
    public void Only_a_member_creates_a_commit_slot_without_a_budget(string? principal, bool isForwarded, bool isAdmitted)
    {
        SetBudget(default);
        var request = Make.Request(2, Operation.Put(CommitRecord.Empty), _owner.Ballot, key: TransactionKeys.ForSlot(1));

        Assert.Equal(isAdmitted ? ReplyStatus.Done : ReplyStatus.DiskFull, RunRemotely(request, principal, isForwarded));
    }

    [Fact]
    public void Client_can_remove_its_lock_but_cannot_store_a_value_with_it_without_a_budget()
    {
        Run(2, Lock);
        SetBudget(default);
        var id = Lock.Step!.Lock!.Id;
        var write = TransactionStep.CreateFinish(id, new(Make.Key, default, [1], ValueKind.String, 0, 0));

        Assert.Equal(ReplyStatus.DiskFull, RunRemotely(Make.Request(3, write, _owner.Ballot), "client"));
        Assert.Equal(
            ReplyStatus.Done,
            RunRemotely(Make.Request(4, TransactionStep.CreateFinish(id, null), _owner.Ballot), "client")
        );
    }

    private static Key LockKey(string name) => new(LockNames.ToKey(Make.Bytes(name)));

    private ReplyStatus RunRemotely(Request request, string? principal, bool isForwarded = false)
    {
        var gatewayId = isForwarded ? request.Id.Client + 1 : request.Id.Client;
        var gateway = new GatewayPeer(gatewayId, new Requester(null, principal, IsTrusted: true), new ReplyTarget(this), 0);
        _owner.Proposer.Submit(request, new RemoteRequest(gateway, request, 0));
        _owner.Flush();
        _owner.DeliverAll();
        return _owner.Replies[^1].Status;
    }

    // The last two members form no quorum, so their budgets do not count.
    private void SetBudget(ReserveBudget budget)
    {
        _owner.Proposer.Context.Reachability.DiskFullMembers = [0, 1];
        _owner.Proposer.Context.Reserve.Budgets = [budget, budget, ReserveBudget.Unlimited, ReserveBudget.Unlimited];
    }

    private ReplyStatus Run(ulong number, Operation operation, Key? key = null)
    {
        _owner.Submit(number, operation, key);
        _owner.DeliverAll();
        return _owner.ReplyTo(number)!.Status;
    }
}
