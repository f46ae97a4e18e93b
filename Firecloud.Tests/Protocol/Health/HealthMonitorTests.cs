using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Protocol.Health;

public sealed class HealthMonitorTests
{
    private const int TickMs = 200;
    private static readonly Votes Votes = new([2, 1, 1, 1]);
    private static readonly HealthSample Healthy = new() { SyncMs = 3 };
    private static readonly HealthSample SlowSyncs = new() { SyncMs = 200 };

    private readonly HealthMonitor _monitor = new(new HealthLimits(SlowMarginMs: 20, MaxClockSkewMs: 500));
    private MemberDelays _others = new(DiskMs: 3, PauseMs: 0, RoundTripMs: 2);
    private long _roundTripMs = 2;
    private long _nowMs;

    [Fact]
    public void Monitor_names_the_cause_of_a_lasting_problem()
    {
        Assert.Equal(HealthProblem.ClockSkew, Run(Healthy with { ClockSkewMs = -30_000 }, 4000));
        Assert.Equal("The node's clock is 30 s behind the other members' clocks.", _monitor.Description);
        _roundTripMs = 200;
        Assert.Equal(HealthProblem.SlowNetwork, Run(Healthy, 4000));
        Assert.Equal(HealthProblem.SlowDisk, Run(Healthy with { ReadMs = 100 }, 4000));
        Assert.Equal(HealthProblem.SlowProcessor, Run(SlowSyncs with { PauseMs = 80 }, 4000));
        Assert.Equal(HealthProblem.StalledDisk, Run(SlowSyncs with { IsDiskStalled = true }, TickMs));
    }

    [Fact]
    public void Disk_that_returns_from_a_stall_counts_only_as_slow()
    {
        Run(Healthy with { IsDiskStalled = true }, 3000);
        Assert.Equal(HealthProblem.SlowDisk, Run(Healthy, TickMs));
        Assert.Equal(HealthProblem.SlowDisk, Run(Healthy, HealthMonitor.MinRecoveryMs - 1000));
        Assert.Equal(HealthProblem.None, Run(Healthy, 2000));
    }

    [Fact]
    public void Monitor_ignores_short_problems()
    {
        for (var i = 0; i < 10; i++)
        {
            Assert.Equal(HealthProblem.None, Run(SlowSyncs with { PauseMs = 1000 }, 1600));
            Assert.Equal(HealthProblem.None, Run(Healthy, 1600));
        }
    }

    [Fact]
    public void Monitor_ignores_delays_that_the_other_members_share()
    {
        _others = new MemberDelays(DiskMs: 100, PauseMs: 100, RoundTripMs: 100);
        _roundTripMs = 300;
        Assert.Equal(HealthProblem.None, Run(new HealthSample { SyncMs = 300, PauseMs = 300 }, 10_000));
    }

    [Fact]
    public void Monitor_ignores_the_pauses_of_a_busy_process()
    {
        _roundTripMs = 200;
        Assert.Equal(HealthProblem.None, Run(Healthy with { PauseMs = 200, IsBusy = true }, 10_000));
    }

    [Fact]
    public void Monitor_ignores_round_trips_while_queued_data_delays_them()
    {
        Run(Healthy, 2000);
        _roundTripMs = 500;
        Assert.Equal(HealthProblem.None, Run(Healthy with { SendDelayMs = 400 }, 10_000));
        Assert.Equal(2, _monitor.Delays.RoundTripMs);
        Assert.Equal(HealthProblem.SlowNetwork, Run(Healthy with { SendDelayMs = 100 }, 5000));
    }

    [Fact]
    public void Monitor_doubles_the_recovery_time_after_each_relapse()
    {
        foreach (var recoveryMs in (int[])[5000, 10_000, 20_000])
        {
            Assert.Equal(HealthProblem.SlowDisk, Run(SlowSyncs, 4000));
            Assert.Equal(HealthProblem.SlowDisk, Run(Healthy, recoveryMs));
            Assert.Equal(HealthProblem.None, Run(Healthy, 1000));
        }
    }

    [Fact]
    public void Monitor_keeps_reporting_a_slow_disk_whose_reads_have_become_rare()
    {
        var slowRead = Healthy with { ReadMs = 100 };
        Run(slowRead, 4000);
        for (var i = 0; i < 5; i++)
        {
            Assert.Equal(HealthProblem.SlowDisk, Run(Healthy, 4000));
            Run(slowRead, TickMs);
        }
    }

    [Fact]
    public void Slow_members_are_demoted_worst_first_and_only_while_the_others_form_a_quorum()
    {
        var slowMaster = default(MemberProblems).With(0, HealthProblem.SlowDisk).With(3, HealthProblem.ClockSkew);
        Assert.Equal([0], slowMaster.SelectDemoted([0, 1, 2, 3], Votes));
        Assert.Equal([], slowMaster.SelectDemoted([0, 1, 2], Votes));
        Assert.Equal([1], slowMaster.With(1, HealthProblem.StalledDisk).SelectDemoted([0, 1, 2, 3], Votes));
    }

    [Fact]
    public void Watchdog_reports_an_operation_that_does_not_return_but_not_a_pause_of_the_process()
    {
        var watchdog = new OperationWatchdog();
        Assert.Null(watchdog.TakeLongestMs(0, TickMs));
        watchdog.OnStarted(0);
        Assert.Equal(60_000, watchdog.TakeLongestMs(60_000, TickMs));
        for (var blockedMs = 0; blockedMs < OperationWatchdog.StallAfterMs; blockedMs += TickMs)
        {
            Assert.False(watchdog.IsStalled);
            watchdog.TakeLongestMs(60_000 + blockedMs, TickMs);
        }
        Assert.True(watchdog.IsStalled);
        watchdog.OnEnded(70_000);
        Assert.False(watchdog.IsStalled);
    }

    private HealthProblem Run(HealthSample sample, int durationMs)
    {
        for (var endMs = _nowMs + durationMs; _nowMs < endMs; _nowMs += TickMs)
        {
            for (var member = 1; member < 4; member++)
                _monitor.OnHeartbeatResponse(member, _others, _roundTripMs);
            _monitor.Update(sample, [1, 2, 3], Votes, _nowMs);
        }
        return _monitor.Problem;
    }
}
