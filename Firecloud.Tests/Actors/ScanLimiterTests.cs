using Firecloud.Actors.Node;
using Firecloud.Protocol.Fairness;
using Xunit;

namespace Firecloud.Tests.Actors;

public sealed class ScanLimiterTests
{
    [Fact]
    public async Task Limiter_skips_abandoned_scans_and_lets_principals_take_turns()
    {
        var (limiter, greedy, forever) = (new ScanLimiter(), new Flow("greedy"), Timeout.InfiniteTimeSpan);
        for (var i = 0; i < ScanLimiter.MaxRunning; i++)
            Assert.True(await limiter.TryEnterAsync(greedy, forever, default));
        Assert.False(await limiter.TryEnterAsync(greedy, TimeSpan.Zero, default));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => limiter.TryEnterAsync(greedy, forever, new(true)));
        var queued = limiter.TryEnterAsync(greedy, forever, default);
        var modest = limiter.TryEnterAsync(new Flow("modest"), forever, default);
        limiter.Exit();
        Assert.Same(modest, await Task.WhenAny(queued, modest));
        limiter.Exit();
        Assert.True(await queued);
    }
}
