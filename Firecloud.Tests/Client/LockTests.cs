// Tests the distributed locks of the client: mutual exclusion, increasing fencing tokens, and timely notification of a lost lock.
using Firecloud.Client;
using Firecloud.Testing;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class LockTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private static readonly LockOptions NoWait = new() { Wait = TimeSpan.Zero };

    private readonly FirecloudClient _client = fixture.Remote;

    [Fact]
    public async Task Lock_has_one_holder_at_a_time_and_issues_increasing_fencing_tokens()
    {
        var (holders, tokens) = (0, new List<string>());
        await Task.WhenAll(
            Enumerable
                .Range(0, 8)
                .Select(async i =>
                {
                    for (var k = 0; k < 5; k++)
                    {
                        await using var lockHandle = await (i % 2 == 0 ? _client : fixture.Local).LockAsync("one at a time");
                        Assert.Equal(1, Interlocked.Increment(ref holders));
                        Assert.True(lockHandle.IsHeld);
                        tokens.Add(lockHandle.FencingToken);
                        await Task.Yield();
                        Interlocked.Decrement(ref holders);
                    }
                })
        );
        Assert.Equal(40, tokens.Count);
        Assert.Equal(tokens.Order(StringComparer.Ordinal), tokens);
    }

    // The requests of one client arrive in the order of the calls, and the failed TryLockAsync shows that they have arrived.
    [Fact]
    public async Task Waiting_callers_of_all_clients_acquire_the_lock_in_arrival_order_and_skip_a_cancelled_one()
    {
        var first = await _client.LockAsync("ordered");
        using var cancellation = new CancellationTokenSource();
        var order = new List<int>();
        var callers = new List<Task>();
        for (var i = 0; i < 12; i++)
        {
            var client = i % 2 == 0 ? _client : fixture.Local;
            callers.Add(TakeTurnAsync(client, i, i == 3 ? cancellation.Token : CancellationToken.None));
            Assert.Null(await client.TryLockAsync("ordered"));
        }
        await cancellation.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => callers[3]);
        await first.DisposeAsync();
        await Task.WhenAll(callers.Where(caller => !caller.IsCanceled));
        Assert.Equal([0, 1, 2, 4, 5, 6, 7, 8, 9, 10, 11], order);

        async Task TakeTurnAsync(FirecloudClient client, int caller, CancellationToken cancellationToken)
        {
            await using var lockHandle = await client.LockAsync("ordered", cancellationToken);
            order.Add(caller);
        }
    }

    [Fact]
    public async Task Lock_is_renewed_while_held_and_becomes_available_after_release()
    {
        await using var cluster = await FirecloudTestCluster.StartAsync();
        var options = new LockOptions { Lease = TimeSpan.FromHours(1) };
        var lockHandle = await cluster.Client.LockAsync("renewed", options);
        for (var i = 0; i < 6; i++)
        {
            // Each step is under half the lease, because the holder may not have received its last renewal response yet.
            cluster.Clock.Advance(options.Lease * 0.4);
            var renewedUntil = cluster.Clock.GetUtcNow() + (options.Lease * 0.9);
            await Polling.UntilAsync(async () =>
                (await cluster.Client.GetAsync(StoreKey.ForLock("renewed")))?.ExpiresAt > renewedUntil
            );
            Assert.Null(await cluster.Client.TryLockAsync("renewed", NoWait));
        }
        Assert.True(lockHandle.IsHeld);
        await lockHandle.DisposeAsync();
        Assert.False(lockHandle.IsHeld);
        Assert.False(lockHandle.Lost.IsCancellationRequested, "Releasing a lock must not signal the Lost token.");
        await using var next = await cluster.Client.TryLockAsync("renewed", NoWait);
        Assert.NotNull(next);
    }

    [Fact]
    public async Task Lock_signals_Lost_when_a_renewal_finds_that_the_key_was_deleted()
    {
        await using var lockHandle = await _client.LockAsync(
            "removed",
            new LockOptions { Lease = TimeSpan.FromSeconds(1), Watch = false }
        );
        await _client.DeleteAsync(StoreKey.ForLock("removed"));
        await Assert.ThrowsAsync<TaskCanceledException>(() => Task.Delay(Polling.Timeout, lockHandle.Lost));
        Assert.False(lockHandle.IsHeld);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Lock_detects_a_deleted_or_overwritten_key_without_waiting_for_the_next_renewal(bool isLocal)
    {
        var (client, longLease) = (isLocal ? fixture.Local : _client, new LockOptions { Lease = TimeSpan.FromHours(1) });
        await using var untouched = await client.LockAsync($"{isLocal}", longLease);
        await using var replaced = await client.LockAsync($"{isLocal} replaced", longLease);
        await using var deleted = await client.LockAsync($"{isLocal} deleted", longLease);
        // The holder must detect the loss of its lock, even though this delete usually completes before it starts watching.
        await _client.DeleteAsync(StoreKey.ForLock($"{isLocal} deleted"));
        await Assert.ThrowsAsync<TaskCanceledException>(() => Task.Delay(Polling.Timeout, deleted.Lost));
        await _client.PutAsync(StoreKey.ForLock($"{isLocal} replaced"), "another");
        await Assert.ThrowsAsync<TaskCanceledException>(() => Task.Delay(Polling.Timeout, replaced.Lost));
        Assert.Equal((false, false, true), (deleted.IsHeld, replaced.IsHeld, untouched.IsHeld));
    }

    [Fact]
    public async Task Lock_can_be_disposed_from_its_Lost_callback_when_no_node_is_reachable()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        for (var i = 0; i < 3; i++)
        {
            var lockHandle = await client.LockAsync($"disconnected {i}", new LockOptions { Lease = TimeSpan.FromSeconds(1) });
            await cluster.CrashAsync(0);
            var disposed = new TaskCompletionSource();
            lockHandle.Lost.Register(() =>
                _ = lockHandle.DisposeAsync().AsTask().ContinueWith(_ => disposed.SetResult(), TaskScheduler.Default)
            );
            await disposed.Task.WaitAsync(Polling.Timeout);
            Assert.False(lockHandle.IsHeld);
            cluster.StartNode(0);
        }
    }

    [Fact]
    public async Task LockAsync_eventually_acquires_the_lock_after_an_outage_or_cancelled_attempts()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        await cluster.CrashAsync(0);
        var hurried = client.WithTimeout(TimeSpan.FromMilliseconds(300));
        var waiting = hurried.LockAsync("outage", new LockOptions { Wait = Timeout.InfiniteTimeSpan });
        await Task.Delay(1000);
        Assert.False(waiting.IsCompleted, "LockAsync must keep waiting while the node is down.");
        cluster.StartNode(0);
        await using (await waiting)
        {
            // The block is empty because the test only needs to acquire and release the lock.
        }
        for (var i = 0; i < 30; i++)
        {
            using var cancellation = new CancellationTokenSource(TimeSpan.FromMicroseconds(100 * i));
            try
            {
                await using var lockHandle = await client.LockAsync("cancelled", cancellationToken: cancellation.Token);
            }
            catch (OperationCanceledException)
            {
                // Cancellation is expected. The test later checks that no cancelled call still holds the lock.
            }
        }
        await using var finalLock = await client.LockAsync("cancelled", new LockOptions { Wait = TimeSpan.FromSeconds(20) });
        Assert.True(finalLock.IsHeld);
    }

    [Fact]
    public async Task LockAsync_throws_when_the_wait_times_out_or_is_cancelled()
    {
        await using var lockHandle = await _client.LockAsync("waiting");
        var e = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            _client.LockAsync("waiting", new LockOptions { Wait = TimeSpan.FromMilliseconds(50) })
        );
        Assert.Contains("0.05 s", e.Message, StringComparison.Ordinal);
        using var cancellation = new CancellationTokenSource(50);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() =>
            _client.LockAsync("waiting", cancellationToken: cancellation.Token)
        );
        Assert.Throws<ArgumentOutOfRangeException>(() => new LockOptions { Lease = TimeSpan.FromMilliseconds(10) });
    }
}
