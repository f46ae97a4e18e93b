using Firecloud.Client;
using Firecloud.Server.Web;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Web;

public sealed class HttpMemoryTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    private readonly FakeTimeProvider _time = new();
    private readonly HttpMemory _memory;

    public HttpMemoryTests() => _memory = new HttpMemory(100, Timeout, _time);

    [Fact]
    public async Task User_waits_at_half_of_the_memory_while_other_users_proceed()
    {
        await _memory.AcquireAsync("ann", 50, default);
        var waiting = _memory.AcquireAsync("ann", 10, default);
        Assert.True(_memory.AcquireAsync("bob", 10, default).IsCompletedSuccessfully);
        Assert.True(_memory.AcquireAsync("bob", 10, default).IsCompletedSuccessfully);
        Assert.True(_memory.AcquireAsync("eve", 500, default).IsCompletedSuccessfully);
        Assert.False(waiting.IsCompleted);
        _memory.Release("ann", 50);
        await waiting;
        Assert.Equal(530, _memory.UsedBytes);
    }

    [Fact]
    public async Task Waiting_request_holds_nothing_after_it_is_aborted_or_times_out()
    {
        using var abort = new CancellationTokenSource();
        await _memory.AcquireAsync("ann", 50, default);
        var (aborted, late) = (_memory.AcquireAsync("ann", 10, abort.Token), _memory.AcquireAsync("ann", 10, default));
        await abort.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => aborted);
        _time.Advance(Timeout);
        Assert.Equal(RefusalReason.Busy, (await Assert.ThrowsAsync<FirecloudRefusedException>(() => late)).Reason);
        _memory.Release("ann", 50);
        Assert.Equal(0, _memory.UsedBytes);
    }
}
