// Verifies that users share the Redis protocol server's connection limit fairly, and that logins make progress at the limit.
using Firecloud.Server.Limits;
using Microsoft.AspNetCore.Connections;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class ConnectionLimiterTests
{
    private readonly ConnectionLimiter _limiter = new(new ConnectionQuota(Clients: 4, Unauthenticated: 8, Total: 10, Closing: 0));

    [Fact]
    public void Login_at_the_connection_limit_evicts_the_least_active_connection_of_the_user_with_the_most_connections()
    {
        var busy = LogIn("greedy", (true, false, 1));
        var listening = LogIn("greedy", (false, true, 2));
        var recent = LogIn("greedy", (false, false, 4));
        var old = LogIn("greedy", (false, false, 3));
        Assert.False(_limiter.TryLogIn(Accept(), "greedy", out _));
        foreach (var (user, expected) in new[] { ("a", old), ("b", recent), ("c", listening) })
        {
            Assert.True(_limiter.TryLogIn(Accept(), user, out var evicted));
            Assert.Same(expected, evicted);
        }
        Assert.False(_limiter.TryLogIn(Accept(), "a", out _));
        Assert.Equal("greedy", busy.User);
    }

    [Fact]
    public void Evicted_connection_neither_regains_nor_frees_a_connection_slot()
    {
        for (var i = 0; i < 4; i++)
            LogIn("greedy", (true, false, i));
        Assert.True(_limiter.TryLogIn(Accept(), "admin", out var evicted));
        Assert.False(_limiter.TryLogIn(evicted!, "other", out _));
        _limiter.LogOut(evicted!, 0, out _);
        _limiter.Release(evicted!);
        Assert.Equal(4, _limiter.ClientCount);
    }

    [Fact]
    public void Connection_counts_towards_the_new_user_after_it_logs_in_as_another_user()
    {
        for (var i = 0; i < 4; i++)
            Assert.True(_limiter.TryLogIn(LogIn("first", default), "second", out _));
        Assert.False(_limiter.TryLogIn(Accept(), "second", out _));
        Assert.True(_limiter.TryLogIn(Accept(), "first", out _));
    }

    [Theory]
    [InlineData(8, 1)]
    [InlineData(1000, 125)]
    public void Reconnect_storm_evicts_neither_the_oldest_nor_the_newest_unauthenticated_connections(int limit, int exempt)
    {
        var limiter = new ConnectionLimiter(new ConnectionQuota(Clients: 1, limit, Total: limit + 1, Closing: 0));
        var accepted = new List<ConnectionSlot>();
        var closed = new List<ConnectionSlot?>();
        for (var i = 0; i < 2 * limit; i++)
        {
            accepted.Add(limiter.Acquire(new DefaultConnectionContext(), 0, out var evicted));
            closed.Add(evicted);
        }
        Assert.Equal(accepted.GetRange(exempt, limit), closed.OfType<ConnectionSlot>());
    }

    [Fact]
    public void Authenticated_clients_reduce_the_slots_available_to_unauthenticated_connections()
    {
        for (var i = 0; i < 4; i++)
            LogIn("user", default);
        for (var i = 1; i <= 7; i++)
        {
            _limiter.Acquire(new DefaultConnectionContext(), 0, out var evicted);
            Assert.Equal(i == 7, evicted is not null);
        }
    }

    [Theory]
    [InlineData(128, 256)]
    [InlineData(1024, 2048)]
    public void Unauthenticated_connection_limit_grows_with_memory_from_a_fixed_minimum(long memoryMiB, int expected) =>
        Assert.Equal(expected, ClientOverhead.GetMaxUnauthenticated(memoryMiB << 20));

    [Fact]
    public void Login_timeout_restarts_while_a_connection_waits_for_the_node()
    {
        var waiting = Accept();
        var silent = Accept();
        waiting.IsWaitingForNode = true;
        Assert.Equal([silent], _limiter.CheckLoginTimeouts(startedBeforeMs: 1, nowMs: 20_000));

        waiting.IsWaitingForNode = false;

        Assert.Equal([silent], _limiter.CheckLoginTimeouts(startedBeforeMs: 20_000, nowMs: 30_000));
        Assert.Equal([waiting, silent], _limiter.CheckLoginTimeouts(startedBeforeMs: 20_001, nowMs: 31_000));
    }

    private ConnectionSlot Accept() => _limiter.Acquire(new DefaultConnectionContext(), 0, out _);

    private ConnectionSlot LogIn(string user, (bool, bool, long) activity)
    {
        var slot = Accept();
        slot.GetActivity = () => activity;
        Assert.True(_limiter.TryLogIn(slot, user, out _));
        return slot;
    }
}
