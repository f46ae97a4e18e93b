using Firecloud.Protocol.Streaming;
using Xunit;

namespace Firecloud.Tests.Protocol.Streaming;

public sealed class BulkWindowTests
{
    private readonly BulkWindow _window = new();
    private long _nowMs;

    [Theory]
    [InlineData(2, 1, 40, 0.75)]
    [InlineData(100, 1, 30, 0.9)]
    [InlineData(1000, 1, 30, 0.9)]
    [InlineData(100, 80, 110, 0.5)]
    public void Window_fills_an_idle_link_with_a_short_queue(int mbitPerSecond, int roundTripMs, int maxQueueMs, double minShare)
    {
        var link = new SlowLink(mbitPerSecond) { DelayMs = roundTripMs };
        Assert.InRange(Transfer(link, 60_000), minShare, 1);
        Assert.InRange(link.LongestQueueMs, 0, maxQueueMs);
    }

    [Theory, InlineData(50), InlineData(500)]
    public void Window_keeps_a_small_share_beside_other_traffic_and_forgets_its_queue_afterwards(int otherQueueMs)
    {
        var link = new SlowLink(100) { DelayMs = 1 };
        Transfer(link, 1000);

        link.DelayMs = otherQueueMs;
        Assert.InRange(Transfer(link, 120_000), 0.1, 0.45);

        link.DelayMs = 1;
        Transfer(link, 3000);
        link.LongestQueueMs = 0;
        Assert.InRange(Transfer(link, 10_000), 0.9, 1);
        Assert.InRange(link.LongestQueueMs, 0, 30);
    }

    [Fact]
    public void Window_does_not_grow_while_the_transfer_sends_little()
    {
        for (var i = 0; i < 100; i++)
            _window.OnResponse(_window.GetAllowance(0), bytes: 100, nowMs: 0);
        Assert.InRange(_window.GetAllowance(0).Bytes, BulkWindow.MinBytes, 4 << 10);
    }

    [Fact]
    public void Timeout_follows_slow_responses_up_to_a_limit_and_returns_to_its_minimum()
    {
        _window.OnWaited(1000);
        Assert.Equal(2500, _window.GetTimeoutMs(500));
        _window.OnWaited(60_000);
        Assert.Equal(4000, _window.GetTimeoutMs(500));
        Transfer(new SlowLink(100), 3000);
        Assert.InRange(_window.GetTimeoutMs(500), 500, 600);
    }

    // Returns the share of the link's time that the transfer has used.
    private double Transfer(SlowLink link, int durationMs)
    {
        var startMs = _nowMs;
        var earlierBytes = link.SentBytes;
        while (_nowMs < startMs + durationMs)
        {
            var allowance = _window.GetAllowance(_nowMs);
            _nowMs = link.Send(_nowMs, allowance.Bytes);
            _window.OnResponse(allowance, allowance.Bytes, _nowMs);
        }
        return link.GetTransferMs(link.SentBytes - earlierBytes) / (_nowMs - startMs);
    }
}
