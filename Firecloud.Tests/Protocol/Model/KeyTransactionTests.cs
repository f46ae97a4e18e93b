// Tests that a single-key transaction produces the same results and final state as running its operations one at a time on the
// shard owner.
using CsCheck;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Model;

public class KeyTransactionTests
{
    private const long Now = 1_000_000;

    [Fact]
    public void Transaction_is_equivalent_to_running_its_operations_sequentially() =>
        Gen.Select(Gen.Int[0, 4], Operations.Array[0, 8])
            .Sample(
                (initialState, operations) =>
                {
                    var (sequential, transactional) = (CreateOwner(initialState), CreateOwner(initialState));
                    var replies = operations.Select((operation, i) => sequential.Run((ulong)(10 + i), operation)).ToList();

                    var transaction = new KeyTransaction(Read(transactional, 100));
                    var results = operations.Select(o => transaction.Run(o, int.MaxValue, Now)).ToList();
                    if (transaction.CommitOperation is { } write)
                    {
                        Assert.Null(write.ValidationError);
                        Assert.Equal(Outcome.Applied, transactional.Run(101, write).Outcome);
                    }
                    Assert.Equal(replies.Select(Format), results.Select(Format));
                    Assert.Equal(Format(Read(sequential, 102)), Format(Read(transactional, 102)));
                },
                iter: 5000,
                print: t => $"{t.Item1}: {string.Join("; ", t.Item2.Select(o => $"{o} {o.Update} {Make.Text(o.Value)}"))}"
            );

    [Fact]
    public void Transaction_fails_after_a_concurrent_write_and_can_restart_from_the_returned_value()
    {
        var owner = CreateOwner(1);
        var add = Operation.Increment(1);
        var transaction = new KeyTransaction(Read(owner, 10));
        transaction.Run(add, 100, Now);
        owner.Run(11, Make.Put("41"));
        var conflict = owner.Run(12, transaction.CommitOperation!);
        Assert.Equal((Outcome.NotMatched, "41"), (conflict.Outcome, Make.Text(conflict.Value)));

        transaction = new KeyTransaction(conflict.ToResult());
        Assert.Equal(42, transaction.Run(add, 100, Now).Number);
        Assert.Equal(Outcome.Applied, owner.Run(13, transaction.CommitOperation!).Outcome);
        Assert.Equal("42", Make.Text(Read(owner, 14).Value));
    }

    [Fact]
    public void Transaction_writes_nothing_if_the_key_ends_unchanged()
    {
        var owner = CreateOwner(0);
        var transaction = new KeyTransaction(Read(owner, 10));
        transaction.Run(Operation.Get, 100, Now);
        Assert.Null(transaction.CommitOperation);
        transaction.Run(Make.Put("v"), 100, Now);
        Assert.NotNull(transaction.CommitOperation);
        transaction.Run(Operation.Delete(), 100, Now);
        Assert.Null(transaction.CommitOperation);
    }

    [Fact]
    public void Expiration_between_the_bounds_of_the_cluster_time_has_not_passed()
    {
        var owner = CreateOwner(0);
        owner.Proposer.Context.Node.ClockUncertaintyMs = 60_000;
        var read = owner.Run(10, TransactionStep.WaitingPeek).ToResult();
        var transaction = new KeyTransaction(read);

        transaction.Run(Make.Put("v") with { ExpiresAt = Now + 1000 }, 100, read.OwnerWallMs);
        var peek = transaction.Run(TransactionStep.WaitingPeek, 100, read.OwnerWallMs);

        Assert.Equal("v", Make.Text(peek.Value));
        Assert.Equal(1000, peek.ExpiresAt - peek.OwnerEarliestMs);
    }

    private static readonly Gen<Operation> Operations = Gen.OneOf(
        Gen.Const(Operation.Get with { ReturnsExpiry = true }),
        Gen.Select(Gen.Int[0, 20], Gen.Bool)
            .Select(
                (n, old) => Operation.Put(Make.Bytes($"{n}"), old) with { ExpiresAt = n % 3 * 1000, ExpiresFromNow = n % 2 == 0 }
            ),
        Gen.Bool.Select(old => Operation.Delete(old)),
        Gen.Int[0, 9]
            .Select(n => Operation.CompareAndSet(n < 3 ? null : Make.Bytes($"{n}"), n % 2 == 0 ? null : Make.Bytes("7"))),
        Gen.Int[-5, 5].Select(n => Operation.Increment(n)),
        Gen.Byte.Array[1].Array[1, 3].Select(names => CollectionEdit.Add(names)),
        Gen.Bool.Select(old => CollectionEdit.Remove(ValueKind.Set, new CollectionQuery().Take(0, 1)) with { ReturnsOld = old }),
        Gen.Select(Gen.Int[0, 7], Gen.Int[1, 4], Gen.Int[0, 3], Gen.Int[0, 15], Gen.Int[0, 15])
            .Select((change, condition, rule, expiryIf, flags) => Update(change, condition, rule, expiryIf, flags))
    );

    private static Operation Update(int changeIndex, int condition, int rule, int expiryIf, int flags)
    {
        var changes = new[]
        {
            UpdateChange.Keep,
            UpdateChange.Set,
            UpdateChange.Append,
            UpdateChange.SetRange,
            UpdateChange.Delete,
            UpdateChange.AddDecimal,
            UpdateChange.HashSet,
            UpdateChange.HashRemove,
        };
        var change = changes[changeIndex];
        var expiry =
            rule == 0 ? ExpiryRule.Keep
            : rule == 1 ? ExpiryRule.None
            : ExpiryRule.At;
        var value =
            change is UpdateChange.Keep or UpdateChange.Delete ? null
            : HashEdit.IsHashChange(change) ? HashValue.Encode([(Make.Bytes("f"), Make.Bytes($"{flags}"))])
            : Make.Bytes($"{flags}");
        return Operation.FromUpdate(
            new Update
            {
                If = (UpdateCondition)condition,
                Change = change,
                Expiry = expiry,
                ExpiryIf = flags % 4 == 0 ? (ExpiryConditions)expiryIf : ExpiryConditions.None,
                ReturnsNew = flags % 2 == 0,
                RequiresString = flags > 11,
            },
            value,
            expiry == ExpiryRule.At ? Now + (1000 * (1 + flags)) : 0
        ) with
        {
            Expected = condition == (int)UpdateCondition.ValueEquals ? Make.Bytes($"{flags}") : null,
            ReturnsOld = flags % 3 == 0,
            ReturnsExpiry = true,
        };
    }

    private static OwnerHarness CreateOwner(int initialState)
    {
        var owner = new OwnerHarness().BecomeOwner();
        owner.Proposer.Context.Node.WallMs = Now;
        if (initialState > 0)
            owner.Run(1, Make.Put("5") with { ExpiresAt = initialState == 2 ? Now + 500 : 0 });
        if (initialState == 4)
            owner.Run(2, Operation.Put(HashValue.Encode([([1], [2])])) with { ValueKind = ValueKind.Hash });
        if (initialState == 3)
            owner.Run(2, Operation.FromUpdate(new Update { Change = UpdateChange.Delete }));
        return owner;
    }

    private static OperationResult Read(OwnerHarness owner, ulong number) =>
        owner.Run(number, Operation.Get with { ReturnsExpiry = true }).ToResult();

    private static string Format(Reply reply) => Format(reply.ToResult());

    private static string Format(OperationResult result) =>
        $"{result.Outcome} {result.ValueKnown} {result.ValueKind} {Make.Text(result.Value)} {result.Number} {result.ExpiresAt}";
}
