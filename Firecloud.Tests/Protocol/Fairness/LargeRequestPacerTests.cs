// Tests that one principal's large requests are throttled only while another principal is sending small requests to any member.
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Protocol.Fairness;

public class LargeRequestPacerTests
{
    private const int Large = LargeRequestPacer.MinBytes;
    private const int Small = 600;

    private readonly LargeRequestPacer _pacer = new() { NowMs = 10_000 };
    private readonly Flow _heavy = new("heavy");
    private readonly Flow _light = new("light");

    [Fact]
    public void Pacer_does_not_delay_large_requests_that_compete_only_with_internal_work()
    {
        foreach (var flow in new[] { new Flow("heavy"), Flow.Internal, Flow.Watches })
            _pacer.OnStarted(flow, Small);
        _pacer.OnStarted(_heavy, Large);
        Assert.True(_pacer.MayStart(_heavy, Large));
    }

    [Fact]
    public void Scheduler_pauses_after_each_large_request_for_as_long_as_it_ran_when_another_principal_is_active()
    {
        var scheduler = new RequestScheduler<PendingRequest>(long.MaxValue, 4096, null, _pacer);
        var (first, second) = (Put("a", _heavy, Large), Put("b", _heavy, Large));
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

    [Fact]
    public void Pacer_throttles_large_requests_until_the_activity_report_of_another_member_expires()
    {
        var other = new LargeRequestPacer { NowMs = 500 };
        other.OnStarted(_light, Small);
        _pacer.OnReport(other.TakeReport()!);
        other.NowMs += LargeRequestPacer.ReportIntervalMs + 1;
        other.TakeReport();
        other.NowMs += LargeRequestPacer.ReportIntervalMs;
        Assert.Null(other.TakeReport());
        _pacer.OnStarted(_heavy, Large);
        Assert.False(_pacer.MayStart(_heavy, Large));
        Assert.True(_pacer.MayStart(_light, Large));
        _pacer.NowMs += 1000;
        Assert.True(_pacer.MayStart(_heavy, Large));
    }

    private static PendingCall Put(string key, Flow flow, int bytes) =>
        new(new Key(key), Operation.Put(new byte[bytes]), 5000) { Flow = flow };
}
