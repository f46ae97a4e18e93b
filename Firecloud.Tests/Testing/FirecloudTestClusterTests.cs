using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Testing;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Testing;

public sealed class FirecloudTestClusterTests(TestClusterFixture fixture) : IClassFixture<TestClusterFixture>, IAsyncLifetime
{
    private static readonly TimeSpan WaitTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan Day = TimeSpan.FromDays(1);

    private readonly FirecloudTestCluster _cluster = fixture.Cluster;
    private readonly FirecloudClient _application = fixture.Application;

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _cluster.HealAsync();

    [Fact]
    public async Task Clusters_are_independent_when_they_run_at_the_same_time()
    {
        await using var other = await FirecloudTestCluster.StartAsync();
        await _application.PutAsync("independent", "1", Expiry.After(Day));
        Assert.Null(await other.Client.GetAsync("independent"));
        other.Clock.Advance(2 * Day);
        other.LoseQuorum();
        Assert.Equal("1", (await _cluster.Client.GetAsync("independent"))?.Text);

        await other.DisposeAsync();
        await Assert.ThrowsAsync<ObjectDisposedException>(() => other.HealAsync());
        await Assert.ThrowsAsync<ObjectDisposedException>(() => other.RestartNodeAsync(0));
        await Assert.ThrowsAsync<ObjectDisposedException>(() => other.Client.GetAsync("independent"));
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task MakeWriteOutcomesUnknown_counts_a_transaction_as_one_write(bool applied)
    {
        string[] keys = [$"first {applied}", $"second {applied}"];
        _cluster.MakeWriteOutcomesUnknown(applied, count: 1);

        var result = await _application.Transactions.RunAsync(
            [.. keys.Select(key => new TransactionKey(new Key(key), mayWrite: true))],
            transaction =>
            {
                Assert.All(transaction.Keys, key => key.Run(Operation.Put([1]), maxValueBytes: 1));
                return ValueTask.CompletedTask;
            },
            WaitTimeout,
            flow: null,
            CancellationToken.None
        );

        Assert.Equal(ResultKind.Unknown, result.Kind);
        foreach (var key in keys)
            Assert.Equal(applied, await _application.GetAsync(key) is not null);
    }

    [Fact]
    public async Task Cluster_rejects_arguments_that_are_out_of_range()
    {
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => FirecloudTestCluster.StartAsync(0));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => FirecloudTestCluster.StartAsync(9));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => _cluster.StopNodeAsync(1));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => _cluster.RestartNodeAsync(-1));
        Assert.Throws<ArgumentOutOfRangeException>(() => _cluster.MakeWriteOutcomesUnknown(applied: true, count: 0));
        Assert.Throws<ArgumentOutOfRangeException>(() => _cluster.Clock.Advance(-Day));
        Assert.Throws<ArgumentOutOfRangeException>(() => _cluster.Clock.Advance(TimeSpan.MaxValue));
    }

    [Fact]
    public async Task Advancing_the_clock_expires_keys_only_when_their_absolute_relative_or_sliding_expiry_is_due()
    {
        StoreKey[] keys = ["absolute", "relative", "sliding", "renewed"];
        await _application.PutAsync(keys[0], "1", Expiry.At(_cluster.Clock.GetUtcNow() + 10 * Day));
        await _application.PutAsync(keys[1], "1", Expiry.After(10 * Day));
        await _application.PutAsync(keys[2], "1", Expiry.Sliding(10 * Day));
        await _application.PutAsync(keys[3], "1", Expiry.Sliding(10 * Day));

        _cluster.Clock.Advance(9 * Day);
        Assert.All(await _application.GetManyAsync(keys), Assert.NotNull);
        await _application.GetAndRenewAsync(keys[3]);
        _cluster.Clock.Advance(Day);
        Assert.Equal([null, null, null, "1"], (await _application.GetManyAsync(keys)).Select(entry => entry?.Text));
        Assert.Empty(await _application.KeysAsync("sliding").ToListAsync());
        _cluster.Clock.Advance(9 * Day);
        Assert.Null(await _application.GetAsync(keys[3]));
    }

    [Fact]
    public async Task Advancing_the_clock_ends_a_lock_lease_and_the_holder_detects_the_loss()
    {
        var options = new LockOptions { Lease = TimeSpan.FromHours(1), Watch = false };
        await using var first = await _cluster.Client.LockAsync("lease", options);
        Assert.Null(await _application.TryLockAsync("lease"));

        _cluster.Clock.Advance(options.Lease);
        Assert.False(first.IsHeld);
        await UntilCancelledAsync(first.Lost);
        await using var second = await _application.TryLockAsync("lease", options with { Watch = true });
        Assert.NotNull(second);

        // A client on the system clock does not see the test clock advance. It detects the lost lock by watching the lock's key.
        _cluster.Clock.Advance(options.Lease);
        await UntilCancelledAsync(second.Lost);
    }

    [Fact]
    public async Task Clock_fires_only_the_timers_that_are_due_when_it_advances()
    {
        using var ticks = new SemaphoreSlim(0);
        using var periodic = _cluster.Clock.CreateTimer(_ => ticks.Release(), null, Day, Day);
        var later = Task.Delay(3 * Day, _cluster.Clock);
        for (var day = 0; day < 2; day++)
        {
            _cluster.Clock.Advance(Day);
            Assert.True(await ticks.WaitAsync(WaitTimeout));
        }
        periodic.Dispose();
        Assert.False(periodic.Change(Day, Day));
        Assert.False(later.IsCompleted);
        _cluster.Clock.Advance(Day);
        await later.WaitAsync(WaitTimeout);
        await Task.Delay(TimeSpan.FromMilliseconds(1), _cluster.Clock).WaitAsync(WaitTimeout);
        Assert.Equal(0, ticks.CurrentCount);
    }

    [Fact]
    public async Task LoseQuorum_refuses_the_operations_of_every_client_until_the_cluster_is_healed()
    {
        await _application.PutAsync("quorum", "before");
        _cluster.LoseQuorum();
        await using var late = FirecloudClient.Create(_cluster.ConnectionString);
        foreach (var client in new[] { _cluster.Client, _application, late })
        {
            await AssertNoQuorumAsync(client.PutAsync("quorum", "during"));
            await AssertNoQuorumAsync(client.GetAsync("quorum"));
            await AssertNoQuorumAsync(client.TryLockAsync("quorum"));
        }
        await AssertNoQuorumAsync(_application.CountAsync(KeyRange.All));
        await AssertNoQuorumAsync(_application.DeletePrefixAsync("quorum"));
        await _cluster.HealAsync();
        Assert.Equal(1, await _application.CountAsync(KeyRange.Prefix("quorum")));
        Assert.Equal("before", (await _application.GetAsync("quorum"))?.Text);
    }

    [Theory]
    [InlineData(true, "2", 3)]
    [InlineData(false, null, 1)]
    public async Task Write_with_an_injected_unknown_outcome_is_applied_only_if_requested(bool applied, string? stored, long next)
    {
        var key = $"unknown:{applied}";
        _cluster.MakeWriteOutcomesUnknown(applied);
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => _application.IncrementAsync(key));
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => _cluster.Client.IncrementAsync(key));
        Assert.Equal(stored, (await _application.GetAsync(key))?.Text);
        await _cluster.HealAsync();
        Assert.Equal(next, await _application.IncrementAsync(key));
    }

    [Fact]
    public async Task Single_node_keeps_its_data_and_its_clients_when_it_restarts()
    {
        await _application.PutAsync("restart", "1");
        await _cluster.RestartNodeAsync(0);
        Assert.Equal(2, await _application.IncrementAsync("restart"));
        Assert.Equal(3, await _cluster.Client.IncrementAsync("restart"));
    }

    [Fact]
    public async Task Heal_reconnects_the_client_when_an_operation_has_timed_out_during_the_outage()
    {
        await using var cluster = await FirecloudTestCluster.StartAsync();
        await cluster.StopNodeAsync(0);
        var client = cluster.Client.WithTimeout(TimeSpan.FromMilliseconds(100));
        await Polling.UntilAsync(async () =>
            await client.GetAsync("k").AsResult() is Refused<Entry?> { Reason: RefusalReason.Unavailable }
        );
        await cluster.HealAsync();
        Assert.Equal(1, await cluster.Client.IncrementAsync("k"));
    }

    [Fact]
    public async Task Three_node_cluster_keeps_its_data_and_uses_the_test_clock_despite_node_stops_and_injected_failures()
    {
        await using var cluster = await FirecloudTestCluster.StartAsync(nodeCount: 3);
        var client = cluster.Client;
        StoreKey[] keys = [.. Enumerable.Range(0, 12).Select(i => (StoreKey)$"key:{i}")];
        cluster.MakeWriteOutcomesUnknown(applied: true, count: keys.Length);
        var expiry = Expiry.Sliding(9 * Day);
        foreach (var key in keys)
            await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => client.IncrementAsync(key, 1, expiry));
        cluster.LoseQuorum();
        await AssertNoQuorumAsync(client.GetAsync(keys[0]));
        await cluster.HealAsync();

        cluster.Clock.Advance(8 * Day);
        await cluster.StopNodeAsync(0);
        foreach (var key in keys)
            Assert.Equal(2, await client.IncrementAsync(key));
        await cluster.StopNodeAsync(1);
        await AssertNoQuorumAsync(client.GetAsync(keys[0]));

        await cluster.HealAsync();
        cluster.Clock.Advance(8 * Day); // The increments have restarted the sliding expiration.
        Assert.All(await client.GetManyAsync(keys), entry => Assert.Equal("2", entry?.Text));
        cluster.Clock.Advance(Day);
        Assert.All(await client.GetManyAsync(keys), Assert.Null);
    }

    private static async Task AssertNoQuorumAsync(Task operation) =>
        Assert.Equal(RefusalReason.NoQuorum, (await Assert.ThrowsAsync<FirecloudRefusedException>(() => operation)).Reason);

    private static Task<TaskCanceledException> UntilCancelledAsync(CancellationToken token) =>
        Assert.ThrowsAsync<TaskCanceledException>(() => Task.Delay(WaitTimeout, token));
}
