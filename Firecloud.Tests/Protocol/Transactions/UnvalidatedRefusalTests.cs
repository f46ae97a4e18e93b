using Firecloud.Client;
using Firecloud.Client.Transactions;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Tests.Collections;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Protocol.Transactions;

/// <summary>Tests that a transaction is refused because of its data only if that data has been validated.</summary>
public sealed class UnvalidatedRefusalTests
{
    private const int LimitBytes = 1000;

    private readonly GroupHarness _harness = new(LimitBytes) { MaxReadBytes = LimitBytes };

    [Theory, InlineData(true), InlineData(false)]
    public void Reads_above_the_memory_limit_are_refused_unless_they_are_stale(bool isStale)
    {
        ReturnLargeValue(isStale);

        Assert.Equal(isStale ? RefusalCode.None : RefusalCode.BadRequest, _harness.Run(Operation.Put([1]))[0].Reason);
    }

    [Theory, InlineData(true), InlineData(false)]
    public void Write_above_the_size_limit_is_refused_unless_it_results_from_a_stale_read(bool isStale)
    {
        ReturnLargeValue(isStale);
        var key = new TransactionKey(GroupHarness.Key, mayWrite: true);
        var transaction = new Transaction(_harness.Context, [key], 5000, 1);

        foreach (var phase in transaction.Run())
        {
            if (phase == Phase.Evaluation)
                key.Run(Operation.Put(key.Read.Value!), int.MaxValue);
            else
                _harness.Send(phase);
        }

        Assert.Equal(isStale ? RefusalCode.None : RefusalCode.BadRequest, transaction.Result!.Value.Reason);
    }

    [Fact]
    public void Group_on_one_key_validates_its_speculative_read_although_it_writes_nothing()
    {
        _harness.Intercept = (_, operation) =>
            operation.Kind switch
            {
                OperationKind.Peek => OperationResult.Applied with { Value = "text"u8.ToArray(), IsSpeculative = true },
                OperationKind.Check => OperationResult.Applied with { Outcome = Outcome.NotMatched },
                _ => null,
            };

        Assert.Equal(1, _harness.Run(Operation.Increment(1))[0].Number);
    }

    [Fact]
    public async Task Refusal_that_an_evaluation_throws_is_final_only_on_validated_reads()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        using var call = new TransactionCall(client.Operations, CancellationToken.None);
        List<bool> validated = [];

        await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            call.RunAsync([new(GroupHarness.Key, true)], Refuse, needsValidatedReads: false)
        );

        Assert.Equal([false, true], validated);

        ValueTask Refuse(Transaction transaction)
        {
            validated.Add(transaction.Attempt!.IsValidated);
            throw new FirecloudRefusedException(RefusalReason.Busy, "The values are too large.");
        }
    }

    // A stale value is returned only to the first attempt.
    private void ReturnLargeValue(bool isStale)
    {
        var locks = 0;
        _harness.Intercept = (_, operation) =>
        {
            if (operation.Kind is not (OperationKind.Lock or OperationKind.Peek))
                return null;
            locks += operation.Kind == OperationKind.Lock ? 1 : 0;
            var value = new byte[isStale && locks > 1 ? 1 : 2 * LimitBytes];
            return OperationResult.Applied with { Value = value, ValueKnown = true, IsSpeculative = true };
        };
    }
}
