// Tests the distributed locks of the client: mutual exclusion, increasing fencing tokens, and timely notification of a lost lock.
using System.Diagnostics;
using Firecloud.Client;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class LockTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private static readonly LockOptions Once = new() { Wait = TimeSpan.Zero };

    private readonly FirecloudClient _client = fixture.Remote;

    [Fact]
    public async Task One_has_it_at_a_time_and_later_tokens_are_higher()
    {
        var (holders, tokens) = (0, new List<string>());
        await Task.WhenAll(
            Enumerable
                .Range(0, 8)
                .Select(async i =>
                {
                    for (var k = 0; k < 5; k++)
                    {
                        await using var held = await (i % 2 == 0 ? _client : fixture.Local).LockAsync("one at a time");
                        Assert.Equal(1, Interlocked.Increment(ref holders));
                        Assert.True(held.IsHeld);
                        tokens.Add(held.Token);
                        await Task.Yield();
                        Interlocked.Decrement(ref holders);
                    }
                })
        );
        Assert.Equal(40, tokens.Count);
        Assert.Equal(tokens.Order(StringComparer.Ordinal), tokens);
    }

    [Fact]
    public async Task It_is_renewed_while_it_is_held_and_free_when_given_back()
    {
        var options = new LockOptions { Lease = TimeSpan.FromSeconds(1) };
        var held = await _client.LockAsync("renewed", options);
        for (var i = 0; i < 12; i++)
        {
            Assert.Null((await fixture.Local.TryLockAsync("renewed", Once)).Result);
            await Task.Delay(200);
        }
        Assert.True(held.IsHeld);
        await held.DisposeAsync();
        Assert.False(held.IsHeld);
        Assert.False(held.Lost.IsCancellationRequested, "Releasing a lock must not signal the Lost token.");
        await using var next = (await fixture.Local.TryLockAsync("renewed", Once)).Result;
        Assert.NotNull(next);
    }

    [Fact]
    public async Task A_holder_whose_lock_is_removed_is_told()
    {
        await using var held = await _client.LockAsync(
            "removed",
            new LockOptions { Lease = TimeSpan.FromSeconds(1), Watch = false }
        );
        await _client.DeleteAsync("removed");
        await Assert.ThrowsAsync<TaskCanceledException>(() => Task.Delay(TimeSpan.FromSeconds(10), held.Lost));
        Assert.False(held.IsHeld);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_holder_is_told_long_before_its_next_renewal(bool isLocal)
    {
        var (client, hour) = (isLocal ? fixture.Local : _client, new LockOptions { Lease = TimeSpan.FromHours(1) });
        await using var kept = await client.LockAsync($"{isLocal}", hour);
        await using var replaced = await client.LockAsync($"{isLocal} replaced", hour);
        await using var deleted = await client.LockAsync($"{isLocal} deleted", hour);
        // This delete usually completes before the lock has started to watch its key.
        await _client.DeleteAsync($"{isLocal} deleted");
        await Assert.ThrowsAsync<TaskCanceledException>(() => Task.Delay(TimeSpan.FromSeconds(20), deleted.Lost));
        await _client.PutAsync($"{isLocal} replaced", "another");
        await Assert.ThrowsAsync<TaskCanceledException>(() => Task.Delay(TimeSpan.FromSeconds(20), replaced.Lost));
        Assert.Equal((false, false, true), (deleted.IsHeld, replaced.IsHeld, kept.IsHeld));
    }

    [Fact]
    public async Task A_holder_that_reaches_nobody_is_told_in_time_and_may_give_it_back_there()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.NameOf(0));
        for (var i = 0; i < 3; i++)
        {
            var held = await client.LockAsync($"disconnected {i}", new LockOptions { Lease = TimeSpan.FromSeconds(1) });
            var clock = Stopwatch.StartNew();
            await cluster.CrashAsync(0);
            var ended = new TaskCompletionSource();
            held.Lost.Register(() =>
                _ = held.DisposeAsync().AsTask().ContinueWith(_ => ended.SetResult(), TaskScheduler.Default)
            );
            await ended.Task.WaitAsync(TimeSpan.FromSeconds(10));
            Assert.False(held.IsHeld);
            Assert.InRange(clock.Elapsed, TimeSpan.Zero, TimeSpan.FromSeconds(6));
            cluster.StartNode(0);
        }
    }

    [Fact]
    public async Task Waiting_goes_on_through_an_outage_and_what_was_had_is_not_lost_by_cancelling()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1]);
        await using var client = await FirecloudClient.ConnectAsync(
            [cluster.NameOf(0)],
            new FirecloudClientOptions { OperationTimeout = TimeSpan.FromMilliseconds(300) }
        );
        await cluster.CrashAsync(0);
        var waiting = client.LockAsync("outage");
        await Task.Delay(1000);
        Assert.False(waiting.IsCompleted, "LockAsync must keep waiting while the node is down.");
        cluster.StartNode(0);
        await using (await waiting)
        {
            // LockAsync succeeded after the outage, and the lock is released immediately.
        }
        for (var i = 0; i < 30; i++)
        {
            using var stop = new CancellationTokenSource(TimeSpan.FromMicroseconds(100 * i));
            try
            {
                await using var held = await client.LockAsync("cancelled", cancellationToken: stop.Token);
            }
            catch (OperationCanceledException)
            {
                // The call was cancelled before it returned the lock, so the lock must be free afterwards.
            }
        }
        await using var free = await client.LockAsync("cancelled", new LockOptions { Wait = TimeSpan.FromSeconds(20) });
        Assert.True(free.IsHeld);
    }

    [Fact]
    public async Task Waiting_ends_when_its_time_is_up_or_it_is_cancelled()
    {
        await using var held = await _client.LockAsync("waiting");
        var e = await Assert.ThrowsAsync<FirecloudException>(() =>
            _client.LockAsync("waiting", new LockOptions { Wait = TimeSpan.FromMilliseconds(50) })
        );
        Assert.Contains("0.05 s", e.Message, StringComparison.Ordinal);
        using var stop = new CancellationTokenSource(50);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() =>
            _client.LockAsync("waiting", cancellationToken: stop.Token)
        );
        Assert.Throws<ArgumentOutOfRangeException>(() => new LockOptions { Lease = TimeSpan.FromMilliseconds(10) });
    }
}
