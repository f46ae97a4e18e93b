// Tests that a single-key transaction produces the same results and final state as running its operations one at a time on the
// shard owner.
using CsCheck;
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class KeyTransactionTests
{
    private const long Now = 1_000_000;

    [Fact]
    public void It_leaves_and_answers_what_its_operations_do_one_by_one() =>
        Gen.Select(Gen.Int[0, 3], Operations.Array[0, 8])
            .Sample(
                (start, operations) =>
                {
                    var (one, all) = (Owner(start), Owner(start));
                    var answers = operations.Select((operation, i) => one.Run((ulong)(10 + i), operation)).ToList();

                    var transaction = new KeyTransaction(Read(all, 100));
                    var results = operations.Select(o => transaction.Run(o, int.MaxValue, Now)).ToList();
                    if (transaction.Write is { } write)
                    {
                        Assert.Null(write.Wrong);
                        Assert.Equal(Outcome.Applied, all.Run(101, write).Outcome);
                    }
                    Assert.Equal(answers.Select(Shown), results.Select(Shown));
                    Assert.Equal(Shown(Read(one, 102)), Shown(Read(all, 102)));
                },
                iter: 5000,
                print: t => $"{t.Item1}: {string.Join("; ", t.Item2.Select(o => $"{o} {o.Update} {Make.Text(o.Value)}"))}"
            );

    [Fact]
    public void Another_write_between_makes_it_begin_anew_with_what_is_there()
    {
        var owner = Owner(1);
        var add = Operation.Increment(1);
        var transaction = new KeyTransaction(Read(owner, 10));
        transaction.Run(add, 100, Now);
        owner.Run(11, Make.Put("41"));
        var refused = owner.Run(12, transaction.Write!);
        Assert.Equal((Outcome.NotMatched, "41"), (refused.Outcome, Make.Text(refused.Value)));

        transaction = new KeyTransaction(Result(refused));
        Assert.Equal(42, transaction.Run(add, 100, Now).Number);
        Assert.Equal(Outcome.Applied, owner.Run(13, transaction.Write!).Outcome);
        Assert.Equal("42", Make.Text(Read(owner, 14).Value));
    }

    [Fact]
    public void Where_nothing_changes_nothing_is_written()
    {
        var owner = Owner(0);
        var transaction = new KeyTransaction(Read(owner, 10));
        transaction.Run(Operation.Get, 100, Now);
        Assert.Null(transaction.Write);
        transaction.Run(Make.Put("v"), 100, Now);
        Assert.NotNull(transaction.Write);
        transaction.Run(Operation.Delete(), 100, Now);
        Assert.Null(transaction.Write);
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
        Gen.Select(Gen.Int[0, 7], Gen.Int[1, 4], Gen.Int[0, 3], Gen.Int[0, 15], Gen.Int[0, 15])
            .Select((change, condition, rule, expiryIf, flags) => Update(change, condition, rule, expiryIf, flags))
    );

    private static Operation Update(int which, int condition, int rule, int expiryIf, int flags)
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
        var change = changes[which];
        var expiry =
            rule == 0 ? ExpiryRule.Keep
            : rule == 1 ? ExpiryRule.None
            : ExpiryRule.At;
        var value =
            change is UpdateChange.Keep or UpdateChange.Delete ? null
            : HashEdit.Is(change) ? HashValue.Of([(Make.Bytes("f"), Make.Bytes($"{flags}"))])
            : Make.Bytes($"{flags}");
        return Operation.Of(
            new Update
            {
                If = (UpdateCondition)condition,
                Change = change,
                Expiry = expiry,
                ExpiryIf = flags % 4 == 0 ? (ExpiryConditions)expiryIf : ExpiryConditions.None,
                ReturnsNew = flags % 2 == 0,
                SparesHashes = flags > 11,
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

    private static OwnerBench Owner(int start)
    {
        var owner = new OwnerBench().Own();
        owner.Proposer.Context.WallMs = Now;
        if (start > 0)
            owner.Run(1, Make.Put("5") with { ExpiresAt = start == 2 ? Now + 500 : 0 });
        if (start == 3)
            owner.Run(2, Operation.Of(new Update { Change = UpdateChange.Delete }));
        return owner;
    }

    private static OperationResult Read(OwnerBench owner, ulong number) =>
        Result(owner.Run(number, Operation.Get with { ReturnsExpiry = true }));

    private static OperationResult Result(Reply reply) =>
        new(ResultKind.Done)
        {
            Outcome = reply.Outcome,
            Value = reply.Value,
            ValueKnown = reply.ValueKnown,
            Version = reply.Visible,
            Number = reply.Number,
            ExpiresAt = reply.ExpiresAt,
        };

    private static string Shown(Reply reply) => Shown(Result(reply));

    private static string Shown(OperationResult result) =>
        $"{result.Outcome} {result.ValueKnown} {Make.Text(result.Value)} {result.Number} {result.ExpiresAt}";
}
