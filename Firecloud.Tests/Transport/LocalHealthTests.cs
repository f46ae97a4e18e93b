// Tests, in virtual time, how the transport measures local scheduling delays and how the router extends its timeouts in response.
// All times are in microseconds.
using Firecloud.Actors.Coordinator;
using Firecloud.Common.Timing;
using Firecloud.Transport.Routing;
using Xunit;

namespace Firecloud.Tests.Transport;

public class LocalHealthTests
{
    private static readonly RouteSettings Settings = new(IntervalUs: 25_000, LinkTimeoutUs: 100_000, HoldDownUs: 1_000_000);

    private readonly LocalHealth _health = new(0);
    private readonly Router _local = new(0, 3, Settings, 1, new Random(1), 0);
    private long _nowUs;

    [Fact]
    public void LocalHealth_ignores_ordinary_scheduling_delays()
    {
        for (var i = 0; i < 100; i++)
            Assert.Equal(0, RunTimer(lateUs: 50_000));
        Assert.Equal(1, _health.Multiplier);
    }

    [Fact]
    public void LocalHealth_reports_a_single_pause_without_stretching_the_timeouts()
    {
        Assert.Equal(8_000_000, RunTimer(lateUs: 8_000_000));
        Assert.Equal(60_000, RunTimer(lateUs: 60_000));
        Assert.Equal(1, _health.Multiplier);
    }

    [Theory]
    [InlineData(70_000, 1)]
    [InlineData(110_000, 3)]
    [InlineData(310_000, 10)]
    [InlineData(600_000, LocalHealth.MaxMultiplier)]
    public void LocalHealth_stretches_the_timeouts_after_repeated_pauses_and_then_recovers(long pauseUs, int expected)
    {
        for (var i = 0; i < 10; i++)
            RunTimer(pauseUs);
        Assert.Equal(expected, _health.Multiplier);
        for (var endUs = _nowUs + 15_000_000; _nowUs < endUs; )
            RunTimer(lateUs: 0);
        Assert.Equal(1, _health.Multiplier);
    }

    [Fact]
    public void LocalHealth_stretches_the_timeouts_during_a_sustained_request_backlog()
    {
        var detector = new OverloadDetector();
        int MultiplierAt(long nowMs, bool hasBacklog)
        {
            _health.IsOverloaded = detector.Update(hasBacklog, nowMs);
            return _health.Multiplier;
        }

        Assert.Equal(
            [1, 1, 1, 1],
            [MultiplierAt(0, true), MultiplierAt(99, true), MultiplierAt(100, false), MultiplierAt(110, true)]
        );
        Assert.Equal(LocalHealth.OverloadMultiplier, MultiplierAt(210, true));
        Assert.Equal(1, _health.PauseMultiplier);
        Assert.Equal(LocalHealth.OverloadMultiplier, MultiplierAt(2209, false));
        Assert.Equal(1, MultiplierAt(2210, false));
    }

    [Fact]
    public void LocalHealth_counts_a_stall_of_the_receive_thread_as_one_pause()
    {
        Assert.Equal(400_000, StallReceiver());
        Assert.Equal(1, _health.Multiplier);
        Assert.Equal(400_000, StallReceiver());
        Assert.Equal(14, _health.Multiplier);

        long StallReceiver() => Enumerable.Range(0, 17).Sum(run => RunTimer(lateUs: 0, isReceiverStalled: run < 16));
    }

    [Theory]
    [InlineData(1, 1, 100_000)]
    [InlineData(8, 1, 800_000)]
    [InlineData(2, 8, 800_000)]
    public void Router_scales_the_link_timeout_by_the_local_or_peer_health_multiplier(int local, int reported, long timeoutUs)
    {
        _local.LocalMultiplier = local;
        ReceiveProbe(member: 1, reported, nowUs: 0);
        _local.OnTimer(timeoutUs - 1);
        Assert.True(_local.Table.IsDirectLinkUp(1));
        Assert.Equal((reported, 1), (_local.HighestMultiplier, _local.GetReportedMultiplier(2)));
        _local.OnTimer(timeoutUs);
        Assert.False(_local.Table.IsDirectLinkUp(1));
        // The timeout multiplier that the failed member reported expires, so it no longer delays the detection of other failures.
        _local.OnTimer(2 * timeoutUs);
        Assert.Equal(1, _local.HighestMultiplier);
    }

    [Fact]
    public void Router_keeps_links_up_after_a_process_pause_when_the_receive_thread_resumes_before_the_timer_thread()
    {
        ReceiveProbe(member: 1, multiplier: 1, nowUs: 0);
        ReceiveProbe(member: 2, multiplier: 1, nowUs: 1_000_000);
        _local.OnTimer(1_000_000, pauseUs: 975_000);
        Assert.Equal(0b110u, _local.Table.InboundLinks);
        // The pause does not delay the detection of a later failure.
        _local.OnTimer(1_100_000);
        Assert.Equal(0u, _local.Table.InboundLinks);
    }

    private long RunTimer(long lateUs, bool isReceiverStalled = false) =>
        _health.OnTimer(_nowUs += 25_000 + lateUs, lateUs, isReceiverStalled);

    private void ReceiveProbe(int member, int multiplier, long nowUs)
    {
        var sender = new Router(member, 3, Settings, 1, new Random(1), nowUs) { LocalMultiplier = multiplier };
        sender.OnTimer(nowUs);
        var probe = new byte[ProbePayload.MaxSize];
        Assert.True(_local.OnProbe(member, probe.AsSpan(0, sender.WriteProbe(probe, nowUs)), nowUs));
    }
}
