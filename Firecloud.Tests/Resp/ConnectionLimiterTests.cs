// Verifies that users share the Redis protocol server's connection limit fairly.
using Firecloud.Server.Limits;
using Microsoft.AspNetCore.Connections;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class ConnectionLimiterTests
{
    private readonly ConnectionLimiter _limiter = new(new ConnectionQuota(4, 8, 0));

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

    private ConnectionSlot Accept() => _limiter.Acquire(new DefaultConnectionContext(), 0, out _);

    private ConnectionSlot LogIn(string user, (bool, bool, long) activity)
    {
        var slot = Accept();
        slot.GetActivity = () => activity;
        Assert.True(_limiter.TryLogIn(slot, user, out _));
        return slot;
    }
}
