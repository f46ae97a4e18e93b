using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.Testing;
using Firecloud.Tests.Client;
using Xunit;
using static Firecloud.Client.TxnOperation;

namespace Firecloud.Tests.Testing;

/// <summary>Tests transactions together with the clock and the injected failures of a test cluster.</summary>
public sealed class TestClusterTransactionTests(TestClusterFixture fixture) : IClassFixture<TestClusterFixture>, IAsyncLifetime
{
    private readonly string _a = $"a{Guid.NewGuid()}";
    private readonly string _b = $"b{Guid.NewGuid()}";

    private FirecloudTestCluster Cluster => fixture.Cluster;

    private FirecloudClient Client => Cluster.Client;

    private Txn IncrementBoth => new Txn().Then(Increment(_a), Increment(_b));

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => Cluster.HealAsync();

    [Fact]
    public async Task Transaction_is_refused_and_writes_nothing_when_there_is_no_quorum()
    {
        Cluster.LoseQuorum();
        Task[] calls =
        [
            Client.ExecuteAsync(IncrementBoth),
            Client.SnapshotAsync([_a, _b]),
            Client.TransactAsync(tx => tx.GetAsync(_a)),
        ];
        foreach (var call in calls)
            Assert.Equal(RefusalReason.NoQuorum, (await Assert.ThrowsAsync<FirecloudRefusedException>(() => call)).Reason);
        await Cluster.HealAsync();
        Assert.Equal(",", await ReadAsync());
    }

    [Theory, InlineData(true, "1,1", "2,2"), InlineData(false, ",", "1,1")]
    public async Task Transaction_counts_as_one_write_when_unknown_outcomes_are_injected(
        bool applied,
        string afterFailure,
        string afterRetry
    )
    {
        Cluster.MakeWriteOutcomesUnknown(applied, count: 1);
        Assert.Equal(",", await ReadAsync());
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => Client.ExecuteAsync(IncrementBoth));
        Assert.Equal(afterFailure, await ReadAsync());
        await Client.ExecuteAsync(IncrementBoth);
        Assert.Equal(afterRetry, await ReadAsync());
    }

    [Theory, InlineData(true, 2000), InlineData(false, 0)]
    public async Task Write_to_a_large_hash_counts_as_one_write_when_unknown_outcomes_are_injected(bool applied, int count)
    {
        var fields = ClientTreeTests.CreateFields(2000);
        Cluster.MakeWriteOutcomesUnknown(applied, count: 1);
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => Client.HashSetAsync(_a, fields));
        Assert.Equal(count, (await fixture.Application.HashGetAllAsync(_a)).Count);
        Assert.Equal(2000 - count, await Client.HashSetAsync(_a, fields));
    }

    [Fact]
    public async Task Advancing_the_clock_expires_written_keys_but_does_not_time_out_a_transaction()
    {
        await Client.TransactAsync(async tx =>
        {
            Cluster.Clock.Advance(TimeSpan.FromHours(1));
            tx.Put(_a, $"{await tx.GetAsync(_a)}1", Expiry.After(TimeSpan.FromMinutes(10)));
            tx.Put(_b, "2");
        });
        Assert.Equal("1,2", await ReadAsync());
        Cluster.Clock.Advance(TimeSpan.FromMinutes(11));
        Assert.Equal(",2", await ReadAsync());
    }

    [Fact]
    public async Task Lock_condition_holds_across_renewals_and_fails_after_an_expiration_or_a_new_acquisition()
    {
        var token = await SendAsync(LockOperations.Acquire([1]));
        for (var i = 0; i < 2; i++)
        {
            Cluster.Clock.Advance(TimeSpan.FromSeconds(40));
            Assert.Equal(token, await SendAsync(LockOperations.Renew([1])));
            await AssertHeldAsync(token, true);
        }
        Cluster.Clock.Advance(TimeSpan.FromSeconds(61));
        await AssertHeldAsync(token, false);
        var next = await SendAsync(LockOperations.Acquire([1]));
        Assert.Equal(next, await SendAsync(LockOperations.Renew([1])));
        Assert.True(string.CompareOrdinal(next, token) > 0);
        await AssertHeldAsync(token, false);
        await AssertHeldAsync(next, true);
        Assert.Equal(",3", await ReadAsync());

        async Task<string> SendAsync(Operation operation)
        {
            var result = await Client.RunAsync(
                StoreKey.ForLock(_a),
                operation with
                {
                    ExpiresAt = 60_000,
                    ExpiresFromNow = true,
                },
                null,
                default
            );
            Assert.Equal(Outcome.Applied, result.Outcome);
            return result.Version.ToToken();
        }

        async Task AssertHeldAsync(string fencingToken, bool isHeld)
        {
            Assert.Equal(
                isHeld,
                (await Client.ExecuteAsync(new Txn().If(TxnCondition.LockHeld(_a, fencingToken)).Then(Increment(_b)))).Succeeded
            );
            Assert.Equal(isHeld, await Client.TransactAsync(tx => tx.IsLockHeldAsync(_a, fencingToken)));
        }
    }

    private async Task<string> ReadAsync() => string.Join(',', await Client.SnapshotAsync([_a, _b]));
}
