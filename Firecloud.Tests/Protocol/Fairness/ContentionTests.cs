using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Protocol.Fairness;

/// <summary>Tests that heavy work is throttled only while it delays another user of any member, or the node itself.</summary>
public class ContentionTests
{
    private const int Large = LargeRequestPacer.MinBytes;
    private const int Small = 600;

    private readonly Contention _contention = new();
    private readonly LargeRequestPacer _pacer;
    private readonly Flow _heavy = new("heavy");
    private readonly Flow _light = new("light");

    public ContentionTests() => _pacer = new(_contention) { NowMs = 10_000 };

    [Theory, InlineData(500, 4), InlineData(100, 20), InlineData(20, 100), InlineData(1, 100)]
    public void Heavy_work_yields_in_proportion_to_the_rate_of_another_user(int intervalMs, int expectedPercent)
    {
        var yieldingMs = 0;
        for (var nowMs = 0; nowMs < 10_000; nowMs++)
        {
            _contention.OnRequest(_heavy, nowMs);
            if (nowMs % intervalMs == 0)
                _contention.OnRequest(_light, nowMs);
            yieldingMs += _contention.MustYield(_heavy, nowMs) ? 1 : 0;
        }
        Assert.Equal(expectedPercent, yieldingMs / 100);
    }

    [Fact]
    public void Heavy_work_yields_after_the_node_timer_has_been_late_twice_in_a_row()
    {
        long[] samples = [50, 0, 50, 50];
        var yields = samples.Select(lateMs =>
        {
            _contention.OnTimerSample(lateMs, nowMs: 0);
            return _contention.MustYield(_heavy, nowMs: 0);
        });
        Assert.Equal([false, false, false, true], yields);
        Assert.False(_contention.MustYield(_heavy, nowMs: 5000));
    }

    [Fact]
    public void Pacer_does_not_delay_large_requests_that_compete_only_with_internal_work()
    {
        foreach (var flow in new[] { new Flow("heavy"), Flow.Internal, Flow.Watches })
            _pacer.OnStarted(flow, Small);
        _pacer.OnStarted(_heavy, Large);
        Assert.True(_pacer.MayStart(_heavy, Large));
    }

    [Fact]
    public void Scheduler_pauses_after_each_large_request_for_as_long_as_it_ran_when_another_principal_is_busy()
    {
        var scheduler = new RequestScheduler<PendingRequest>(long.MaxValue, 4096, null, _pacer);
        var (first, second) = (Put("a", _heavy, Large), Put("b", _heavy, Large));
        for (var i = 0; i < 10; i++, _pacer.NowMs++)
            Assert.True(scheduler.TryStart(Put("c", _light, 1)));
        Assert.True(scheduler.TryStart(first));
        Assert.False(scheduler.TryStart(second));
        scheduler.Enqueue(second);
        Assert.True(scheduler.TryStart(Put("d", _light, 1)));
        _pacer.NowMs += 30;
        scheduler.Release(first);
        _pacer.NowMs += 29;
        Assert.False(scheduler.TryStartNext(out _));
        _pacer.NowMs += 1;
        Assert.True(scheduler.TryStartNext(out var started));
        Assert.Same(second, started);
    }

    [Theory, InlineData(5, 20), InlineData(300, 900)]
    public void Slow_request_makes_other_users_yield_for_longer(int durationMs, int protectedMs)
    {
        var scheduler = new RequestScheduler<PendingRequest>(long.MaxValue, 4096, null, _pacer) { NowMs = _pacer.NowMs };
        var request = Put("a", _light, 1);
        var endMs = _pacer.NowMs + protectedMs;
        Assert.True(scheduler.TryStart(request));

        _pacer.NowMs += durationMs;
        scheduler.Release(request);

        Assert.Equal((true, false), (_contention.MustYield(_heavy, endMs - 1), _contention.MustYield(_heavy, endMs)));
    }

    [Fact]
    public void Pacer_throttles_large_requests_until_the_activity_report_of_another_member_expires()
    {
        var other = new Contention();
        other.OnRequest(_light, 500);
        Assert.Null(other.TakeReport(500));
        for (var nowMs = 700; nowMs <= 750; nowMs += 5)
            other.OnRequest(_light, nowMs);
        _contention.OnReport(other.TakeReport(750)!, _pacer.NowMs);
        Assert.Null(other.TakeReport(1000));
        _pacer.OnStarted(_heavy, Large);
        Assert.False(_pacer.MayStart(_heavy, Large));
        Assert.True(_pacer.MayStart(_light, Large));
        _pacer.NowMs += 1000;
        Assert.True(_pacer.MayStart(_heavy, Large));
    }

    private static PendingCall Put(string key, Flow flow, int bytes) =>
        new(new Key(key), Operation.Put(new byte[bytes]), 5000) { Flow = flow };
}
