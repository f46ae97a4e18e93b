// Tests FairSemaphore with each of the per-principal quota rules that Firecloud uses.
using System.Net;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Fairness;
using Firecloud.Server.Limits;
using Firecloud.Server.Web;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Actors;

public sealed class FairSemaphoreTests
{
    private static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(5);

    private readonly FakeTimeProvider _time = new();

    [Fact]
    public async Task Semaphore_skips_abandoned_waiters_and_serves_the_principal_that_holds_the_least()
    {
        var limiter = new FairSemaphore(3, _time, (amount, _, free) => amount <= free);
        for (var i = 0; i < limiter.Capacity; i++)
            Assert.True(await AcquireAsync(limiter, "greedy", 1));
        Assert.False(await limiter.TryAcquireAsync(new Flow("greedy"), 1, TimeSpan.Zero, default));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => AcquireAsync(limiter, "greedy", 1, new(true)));
        var (queued, modest) = (AcquireAsync(limiter, "greedy", 1), AcquireAsync(limiter, "modest", 1));
        limiter.Release("greedy", 1);
        Assert.Same(modest, await Task.WhenAny(queued, modest));
        limiter.Release("modest", 1);
        Assert.True(await queued);
    }

    [Fact]
    public async Task Principals_alternate_when_they_hold_equal_amounts()
    {
        var limiter = new FairSemaphore(1, _time, (amount, _, free) => amount <= free);
        Assert.True(limiter.TryAcquire("eve", limiter.Capacity));
        var (first, second) = (AcquireAsync(limiter, "ann", 1), AcquireAsync(limiter, "ann", 1));
        var other = AcquireAsync(limiter, "bob", 1);
        limiter.Release("eve", 1);
        Assert.Same(first, await Task.WhenAny(first, second, other));
        limiter.Release("ann", 1);
        Assert.Same(other, await Task.WhenAny(second, other));
    }

    [Fact]
    public async Task Large_request_is_served_before_smaller_ones_that_came_later()
    {
        var pool = MemoryReservation.CreatePool(100, _time);
        Assert.True(pool.TryAcquire("ann", 50));
        var (large, small) = (AcquireAsync(pool, "ann", 50), AcquireAsync(pool, "ann", 1));
        pool.Release("ann", 50);
        Assert.Equal(50, pool.Used);
        Assert.True(await large);
        Assert.False(small.IsCompleted);
    }

    [Fact]
    public async Task Http_user_waits_when_it_holds_half_of_the_memory_while_other_users_proceed()
    {
        var memory = RequestAccount.CreateMemory(100, _time);
        Assert.True(await AcquireAsync(memory, "ann", 50));
        var waiting = AcquireAsync(memory, "ann", 10);
        Assert.True(AcquireAsync(memory, "bob", 10).IsCompletedSuccessfully);
        Assert.True(AcquireAsync(memory, "bob", 10).IsCompletedSuccessfully);
        Assert.True(AcquireAsync(memory, "eve", 500).IsCompletedSuccessfully);
        Assert.False(waiting.IsCompleted);
        memory.Release("ann", 50);
        Assert.True(await waiting);
        Assert.Equal(530, memory.Used);
    }

    [Fact]
    public async Task Waiter_holds_nothing_after_it_is_aborted_or_times_out()
    {
        using var abort = new CancellationTokenSource();
        var memory = RequestAccount.CreateMemory(100, _time);
        Assert.True(await AcquireAsync(memory, "ann", 50));
        var (aborted, late) = (AcquireAsync(memory, "ann", 10, abort.Token), AcquireAsync(memory, "ann", 10));
        await abort.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => aborted);
        _time.Advance(MaxWait);
        Assert.False(await late);
        memory.Release("ann", 50);
        Assert.Equal(0, memory.Used);
    }

    [Fact]
    public async Task Http_request_receives_503_when_its_wait_for_memory_times_out()
    {
        var (memory, context) = (RequestAccount.CreateMemory(100, _time), new DefaultHttpContext());
        Assert.True(memory.TryAcquire("ann", 50));
        context.Items[typeof(Principal)] = new Principal("ann", AccessLevel.Read, []);
        context.Features.Set(new HttpConnection(new DefaultConnectionContext { RemoteEndPoint = new IPEndPoint(1, 1) }));
        context.Request.Method = HttpMethods.Get;
        RequestDelegate read = c => RequestAccount.Of(c).ReserveResponseAsync(1);
        await RequestAccount.RunAsync(context, read, new HttpConnections(8, 1000), CreateBudget(memory));
        Assert.Equal(StatusCodes.Status503ServiceUnavailable, context.Response.StatusCode);
        Assert.Equal(50, memory.Used);
    }

    [Fact]
    public async Task Memory_reservation_blocks_only_its_own_principal_and_is_revoked_when_its_client_stalls()
    {
        var pool = MemoryReservation.CreatePool(100, _time);
        var held = new ClientAccount(CreateBudget(pool), IPAddress.Loopback, "greedy").Reservation;
        Assert.True(await held.TryAddAsync(50));
        var waiting = AcquireAsync(pool, "greedy", 50);
        Assert.True(await AcquireAsync(pool, "other", 50));
        Assert.False(waiting.IsCompleted);
        held.BeginWaitForClient();
        _time.Advance(TimeSpan.FromSeconds(1));
        Assert.True(await waiting);
        held.Release();
        var late = AcquireAsync(pool, "greedy", 50);
        _time.Advance(MaxWait);
        Assert.False(await late);
    }

    [Fact]
    public async Task Reservation_is_returned_to_its_original_principal_after_a_login()
    {
        var pool = MemoryReservation.CreatePool(100, _time);
        var account = new ClientAccount(CreateBudget(pool), IPAddress.Loopback, "ann");
        Assert.True(await account.Reservation.TryReplaceAsync(1000));
        account.ChangeUser("bob");
        Assert.True(await account.Reservation.TryReplaceAsync(10));
        Assert.Equal(10, pool.Used);
        Assert.True(pool.TryAcquire("ann", 50));
    }

    private ClientBudget CreateBudget(FairSemaphore pool) =>
        new(new FairWorkQueue(new(), _time), new MemoryLimit(0), pool, TimeSpan.Zero, _time);

    private static Task<bool> AcquireAsync(
        FairSemaphore pool,
        string principal,
        long amount,
        CancellationToken token = default
    ) => pool.TryAcquireAsync(new Flow(principal), amount, MaxWait, token);
}
