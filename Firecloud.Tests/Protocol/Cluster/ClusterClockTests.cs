using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Xunit;

namespace Firecloud.Tests.Protocol.Cluster;

public sealed class ClusterClockTests
{
    private const long NowMs = 5000;
    private const long WallMs = 1_800_000_000_000;
    private const long DayMs = 86_400_000;

    private readonly ClusterClock _clock = new(maxSkewMs: 500, Rules.Protocol);

    [Theory, InlineData(DayMs), InlineData(30_000), InlineData(-30_000)]
    public void Clock_ignores_a_local_step_before_and_after_the_next_heartbeat(long stepMs)
    {
        Sample(0, 0, 0, 0);
        Assert.Equal((0, 0), Read(stepMs));
        Sample(stepMs, 0, 0, 0);
        Assert.Equal((0, 0), Read(stepMs));
        Assert.Equal(stepMs, _clock.GetSkewMs(NowMs, WallMs + stepMs));
    }

    [Fact]
    public void Clock_uses_the_local_wall_clock_within_the_permitted_skew()
    {
        Sample(500, 0, 0, 0);
        Assert.Equal((500, 500), Read(500));
        Assert.Equal((0, 0), Read(501));
    }

    [Theory, InlineData(DayMs), InlineData(-DayMs)]
    public void Cluster_time_steps_when_a_majority_of_the_wall_clocks_step(long stepMs)
    {
        Sample(0, 0, 0, 0);
        Sample(0, stepMs, stepMs, 0);
        Assert.Equal((0, 0), Read(0));
        Sample(0, stepMs, stepMs, stepMs);
        Assert.Equal((stepMs, stepMs), Read(0));
    }

    [Fact]
    public void Clock_keeps_its_time_while_no_majority_is_reachable()
    {
        Sample(0, 0, 0, 0);
        Sample(DayMs, DayMs, null, null);
        Assert.Equal((0, 0), Read(DayMs));
    }

    [Theory, InlineData(DayMs, 0), InlineData(0, DayMs)]
    public void Cluster_time_spans_all_wall_clocks_until_a_majority_first_agrees(long localMs, long otherMs)
    {
        Sample(localMs, otherMs, null, null);
        Assert.Equal((0, DayMs), Read(localMs));
        Sample(localMs, otherMs, 0, null);
        Assert.Equal((0, DayMs), Read(localMs));
        Sample(localMs, otherMs, 0, 0);
        Assert.Equal((0, 0), Read(localMs));
    }

    [Fact]
    public void Clock_of_a_single_node_follows_every_step_immediately()
    {
        Sample(0);
        Assert.Equal((DayMs, DayMs), Read(DayMs));
    }

    [Fact]
    public void Clock_does_not_mistake_delayed_responses_for_skew()
    {
        Sample(0, 0, 0, 0);
        for (var member = 1; member < 4; member++)
            _clock.OnSample(member, WallMs - 3000, sentMs: NowMs - 3001, receivedMs: NowMs);
        _clock.Update(MemberSet.FirstN(4), MemberSet.FirstN(4));
        Assert.Equal(0, _clock.GetSkewMs(NowMs, WallMs));
    }

    // Each argument is the error of a member's clock, or null if the member is unreachable. Member 0 is the local one.
    private void Sample(params long?[] errorsMs)
    {
        var reachable = MemberSet.Empty;
        for (var member = 0; member < errorsMs.Length; member++)
        {
            if (errorsMs[member] is not { } errorMs)
                continue;
            _clock.OnSample(member, WallMs + errorMs, NowMs, NowMs);
            reachable = reachable.With(member);
        }
        _clock.Update(MemberSet.FirstN(errorsMs.Length), reachable);
    }

    private (long, long) Read(long localErrorMs)
    {
        var time = _clock.Read(NowMs, WallMs + localErrorMs);
        return (time.EarliestMs - WallMs, time.LatestMs - WallMs);
    }
}
